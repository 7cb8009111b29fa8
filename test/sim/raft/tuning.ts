import type { Prng } from "../../../src/base/prng.ts";
import { ReadOnlyOption } from "../../../src/raft/config.ts";

/** Port for messages between members. */
export const PEER_PORT = 2380;
/** Port for requests of clients. */
export const CLIENT_PORT = 2379;
/** A message with this limit, or a lower one, may hold only one entry. */
export const TINY_MESSAGE_BYTES = 60;

/** Settings of all members in a run. They are valid, but sometimes unusual. */
export interface Tuning {
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  readonly asyncStorageWrites: boolean;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  readonly readOnly: ReadOnlyOption;
  readonly inflightMessagesMax: number;
  readonly bytesPerMessageMax: number;
  readonly stepDownOnRemoval: boolean;
  readonly disableProposalForwarding: boolean;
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
  readonly pacesRepetitions: boolean;
  readonly sharesReadRounds: boolean;
}

function pick<T>(prng: Prng, choices: readonly T[]): T {
  return choices[prng.below(choices.length)]!;
}

/** Draws the settings for a run. */
export function drawTuning(prng: Prng, seed: number): Tuning {
  const checkQuorum = prng.chance(0.7);
  const isLeaseBased = checkQuorum && prng.chance(0.3);
  const asyncStorageWrites = prng.chance(0.5);
  const bytesPerMessageMax = pick(prng, [0, TINY_MESSAGE_BYTES, 1024, Number.POSITIVE_INFINITY]);
  // With tiny messages, a large window would only cause hundreds of them again and again, without
  // testing anything more.
  const windows = bytesPerMessageMax <= TINY_MESSAGE_BYTES ? [1, 4, 16] : [1, 4, 64, 512];
  const electionTicks = pick(prng, [5, 8, 10]);
  return {
    tickMs: 100,
    electionTicks,
    heartbeatTicks: electionTicks < 8 ? 1 : pick(prng, [1, 2]),
    asyncStorageWrites,
    preVote: prng.chance(0.6),
    checkQuorum,
    readOnly: isLeaseBased ? ReadOnlyOption.leaseBased : ReadOnlyOption.safe,
    inflightMessagesMax: pick(prng, windows),
    bytesPerMessageMax,
    stepDownOnRemoval: prng.chance(0.5),
    disableProposalForwarding: prng.chance(0.2),
    snapshotEntries: pick(prng, [10, 40, 100, 300]),
    keptEntries: pick(prng, [0, 5, 50]),
    // With asynchronous writes, slow applying delays nothing else, so it may take longer.
    applyMs: pick(prng, asyncStorageWrites ? [0, 5, 20, 60] : [0, 0, 20]),
    iterationMs: pick(prng, [0, 2, 5, 10]),
    gathersWrites: prng.chance(0.3),
    commitLags: prng.chance(0.3),
    hasDriverCalls: seed % 2 === 0,
    // Two thirds of the runs with driver calls. Shards make such calls without this option.
    pacesRepetitions: seed % 2 === 0 && seed % 3 !== 0,
    sharesReadRounds: seed % 2 === 0 && seed % 3 !== 0,
  };
}
