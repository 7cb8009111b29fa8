import type { Prng } from "../../../src/base/prng.ts";
import {
  RAFT_VARIANTS,
  type RaftSwitches,
  type RaftVariant,
} from "../../../src/consensus/raft-variants.ts";
import { ReadOnlyOption } from "../../../src/raft/config.ts";

/** Port for messages between members. */
export const PEER_PORT = 2380;
/** Port for requests of clients. */
export const CLIENT_PORT = 2379;
/** A message with this limit, or a lower one, may hold only one entry. */
export const TINY_MESSAGE_BYTES = 60;

/** Settings of all members in a run. They are valid, but sometimes unusual. */
export interface Tuning {
  /** The variant of the server that `switches` are from; null if they are drawn at random. */
  readonly variant: RaftVariant | null;
  readonly switches: RaftSwitches;
  /** False if each committed entry waits for the member's own disk, as in a federation. */
  readonly appliesUnsynced: boolean;
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly inflightMessagesMax: number;
  readonly bytesPerMessageMax: number;
  /** Number of applied entries between two snapshots. */
  readonly snapshotEntries: number;
  /** Number of entries that are kept before a snapshot, for followers that are slightly behind. */
  readonly keptEntries: number;
  /** Longest time to apply a batch, in ms. */
  readonly applyMs: number;
  /** How long a member collects input before it processes it, in ms. */
  readonly iterationMs: number;
  /**
   * True to collect entries while the disk is busy and write them together; false to write each
   * batch separately.
   */
  readonly gathersWrites: boolean;
  /** True to write no new commit index together with entries, as Skein's members often do not. */
  readonly commitLags: boolean;
  /** True to call also the methods of the core that etcd's library lacks. */
  readonly hasDriverCalls: boolean;
}

function pick<T>(prng: Prng, choices: readonly T[]): T {
  return choices[prng.below(choices.length)]!;
}

/** Each variant of the server has one turn, and the usual one has three more. */
const VARIANT_TURNS = [
  ...Object.keys(RAFT_VARIANTS),
  "member",
  "member",
  "member",
] as RaftVariant[];

/** Half of the seeds run a variant of the server. The others run the library with any options. */
function variantOf(seed: number): RaftVariant | null {
  return seed % 4 < 2 ? null : VARIANT_TURNS[Math.floor(seed / 4) % VARIANT_TURNS.length]!;
}

/** Draws the settings for a run. */
export function drawTuning(prng: Prng, seed: number): Tuning {
  const variant = variantOf(seed);
  const checkQuorum = prng.chance(0.7);
  const isLeaseBased = checkQuorum && prng.chance(0.3);
  const asyncStorageWrites = prng.chance(0.5);
  const bytesPerMessageMax = pick(prng, [0, TINY_MESSAGE_BYTES, 1024, Number.POSITIVE_INFINITY]);
  // With tiny messages, a large window would only cause hundreds of them again and again, without
  // testing anything more.
  const windows = bytesPerMessageMax <= TINY_MESSAGE_BYTES ? [1, 4, 16] : [1, 4, 64, 512];
  const electionTicks = pick(prng, [5, 8, 10]);
  const heartbeatTicks = electionTicks < 8 ? 1 : pick(prng, [1, 2]);
  const preVote = prng.chance(0.6);
  const inflightMessagesMax = pick(prng, windows);
  const hasOwnOptions = seed % 2 === 0 && seed % 3 !== 0;
  const drawn: RaftSwitches = {
    heartbeatTicks,
    asyncStorageWrites,
    preVote,
    checkQuorum,
    readOnly: isLeaseBased ? ReadOnlyOption.leaseBased : ReadOnlyOption.safe,
    stepDownOnRemoval: prng.chance(0.5),
    disableProposalForwarding: prng.chance(0.2),
    answersOldLeaders: true,
    pacesRepetitions: hasOwnOptions,
    sharesReadRounds: hasOwnOptions,
  };
  const switches = variant === null ? drawn : RAFT_VARIANTS[variant];
  return {
    variant,
    switches,
    tickMs: 100,
    electionTicks,
    inflightMessagesMax,
    bytesPerMessageMax,
    snapshotEntries: pick(prng, [10, 40, 100, 300]),
    keptEntries: pick(prng, [0, 5, 50]),
    // With asynchronous writes, slow applying delays nothing else, so it may take longer.
    applyMs: pick(prng, switches.asyncStorageWrites ? [0, 5, 20, 60] : [0, 0, 20]),
    iterationMs: pick(prng, [0, 2, 5, 10]),
    gathersWrites: prng.chance(0.3),
    commitLags: prng.chance(0.3),
    hasDriverCalls: variant !== null || seed % 2 === 0,
    appliesUnsynced: variant === null || prng.chance(0.8),
  };
}
