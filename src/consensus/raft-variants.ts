// The one definition of the Raft options that Skein runs with. The server, the suite `raft-sim` and
// the model checker all read it, so that they verify the Raft that is shipped.
import type { RaftConfig } from "../raft/config.ts";
import { RawNode } from "../raft/raw-node.ts";

type SwitchName = {
  [Name in keyof RaftConfig]-?: RaftConfig[Name] extends boolean | undefined ? Name : never;
}[keyof RaftConfig];

/** The options that select the Raft core's behaviour. The other options are sizes and seams. */
export type RaftSwitches = Pick<RaftConfig, SwitchName | "readOnly" | "heartbeatTicks">;

const COMMON = {
  asyncStorageWrites: true,
  checkQuorum: true,
  preVote: true,
  heartbeatTicks: 1,
} satisfies RaftSwitches;
const MEMBER = {
  ...COMMON,
  applyUnstableEntries: true,
  pacesRepetitions: true,
  sharesReadRounds: true,
} satisfies RaftSwitches;

/** Every set of switches that a program of Skein can run with. */
export const RAFT_VARIANTS = {
  /**
   * A member's group. That includes the clusters of a federation and the control group of shards,
   * whose driver holds each committed entry back until its own disk has it (`DurableLog.mayApply`).
   */
  member: MEMBER,
  /** A member with `--pre-vote=false`. */
  memberWithoutPreVote: { ...MEMBER, preVote: false },
  /** A group of `MultiRaft`, such as a shard. */
  multiRaft: { ...COMMON, stepDownOnRemoval: true },
} as const satisfies Record<string, RaftSwitches>;

/** The name of a set of switches in `RAFT_VARIANTS`. */
export type RaftVariant = keyof typeof RAFT_VARIANTS;

/** Creates a Raft core with the switches of `variant`. The compiler refuses any further switch. */
export function newRawNode(
  variant: RaftVariant,
  config: Omit<RaftConfig, keyof RaftSwitches>,
): RawNode {
  // The types of the two parts have no option in common, so neither overwrites the other.
  const whole: RaftConfig = { ...config, ...RAFT_VARIANTS[variant] };
  return new RawNode(whole);
}
