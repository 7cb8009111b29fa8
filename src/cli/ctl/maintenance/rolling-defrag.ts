// The order and the waits of `defrag --cluster`. An etcd member serves nothing while it is
// defragmented, so two such members at a time could stop the cluster.

import type { Io } from "../io.ts";

/** A member that is not back after this long needs a person. */
export const RECOVERY_MS_MAX = 600_000;
/** The time to read a warning. */
const WARNING_MS = 10_000;
const POLL_MS = 200;
/** A longer wait is announced. */
const QUIET_MS = 3000;

/** A member's place in the log. */
export interface Position {
  readonly isLeader: boolean;
  readonly committed: number;
  readonly applied: number;
}

/** One member. No method rejects. */
export interface DefragTarget {
  readonly name: string;
  /** Null if the member does not answer. */
  position(): Promise<Position | null>;
  /** Unlike the health check, this ignores alarms. */
  servesReads(): Promise<boolean>;
  /** Prints the outcome. After a failure, the member may still be at work. */
  defragment(): Promise<boolean>;
}

type Output = Pick<Io, "err" | "nowMs" | "sleep">;

/** Defragments each member once, the leader last. True if all serve and have succeeded. */
export async function defragmentInTurn(all: readonly DefragTarget[], io: Output): Promise<boolean> {
  let isComplete = await allServe(all, io);
  for (let left = [...all]; left.length > 0;) {
    // Leadership can move at any time, so the members are asked before each turn.
    const positions = await Promise.all(left.map((each) => each.position()));
    const silent = left.filter((_, at) => positions[at] === null);
    const next = left.find((_, at) => positions[at]?.isLeader === false) ?? left[0]!;
    if (silent.length > 0) {
      for (const { name } of silent) {
        io.err(`Failed to defragment etcd member[${name}]. It does not answer.\n`);
      }
      left = left.filter((each) => !silent.includes(each));
      isComplete = false;
      continue;
    }
    left = left.filter((each) => each !== next);
    // Without a quorum, a member serves no reads before its turn either.
    const wasServing = await next.servesReads();
    if (!(await next.defragment())) isComplete = false;
    if (!(await recovers(next, wasServing ? left : null, io))) {
      io.err(`${next.name} has not recovered, so no further member is defragmented. Run doctor.\n`);
      return false;
    }
  }
  return isComplete;
}

/** Warns and gives time to stop. A refusal would leave a full cluster without its remedy. */
async function allServe(all: readonly DefragTarget[], io: Output): Promise<boolean> {
  const serving = await Promise.all(all.map((each) => each.servesReads()));
  const names = all.filter((_, at) => !serving[at]).map(({ name }) => name);
  if (names.length === 0) return true;
  io.err(
    `Warning: no reads are served by ${names.join(", ")}. The cluster may stall while another ` +
      `member is defragmented. Continuing in ${WARNING_MS / 1000} s; press Ctrl-C to stop.\n`,
  );
  await io.sleep(WARNING_MS);
  return false;
}

/**
 * Waits until `member` serves reads and has caught up with `others`. If `others` is null, it waits
 * only until the member answers.
 */
async function recovers(member: DefragTarget, others: readonly DefragTarget[] | null, io: Output) {
  const positions = await Promise.all((others ?? []).map((each) => each.position()));
  const goal = Math.max(0, ...positions.map((position) => position?.committed ?? 0));
  const startMs = io.nowMs();
  for (let isAnnounced = false; io.nowMs() - startMs < RECOVERY_MS_MAX; await io.sleep(POLL_MS)) {
    const applied = (await member.position())?.applied ?? -1;
    if (applied >= goal && (others === null || (await member.servesReads()))) return true;
    if (isAnnounced || io.nowMs() - startMs < QUIET_MS) continue;
    isAnnounced = true;
    io.err(`Waiting until ${member.name} serves reads and has caught up.\n`);
  }
  return false;
}
