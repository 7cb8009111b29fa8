import { assert } from "../../base/assert.ts";
import { majorityIndex } from "../quorum/committed-index.ts";
import { sortIds } from "../quorum/majority.ts";
import { jointVote, majorityVote, VoteResult } from "../quorum/vote-result.ts";
import { EMPTY_CONFIG, type TrackerConfig } from "./config.ts";
import type { Progress } from "./progress.ts";

/** Up to this many members, comparing their ids one by one is faster than hashing a bigint. */
const SCANNED_PEERS_MAX = 7;

/** The progress of all members, this one included, by id. */
export type ProgressMap = ReadonlyMap<bigint, Progress>;

/** Limits for the messages in flight to each peer. */
export interface InflightLimits {
  readonly inflightMax: number;
  /** Payload bytes; 0 means no limit. */
  readonly inflightBytesMax: number;
}

/** The result of an election so far; learners are not counted. */
export interface VoteTally {
  readonly granted: number;
  readonly rejected: number;
  readonly result: VoteResult;
}

/**
 * The current configuration, with the progress of every member and the votes of the current
 * election. What a leader needs for each message is computed without allocating memory.
 */
export class ProgressTracker {
  readonly limits: InflightLimits;
  #config: TrackerConfig = EMPTY_CONFIG;
  #progress: ProgressMap = new Map<bigint, Progress>();
  #peers: readonly Progress[] = [];
  #voterIds: readonly bigint[] = [];
  #voters: readonly Progress[] = [];
  /** Progress of the voters in each half, looked up once per configuration. */
  #incoming: readonly Progress[] = [];
  #outgoing: readonly Progress[] = [];
  /** Memory for sorting the acknowledged indexes. */
  #acked = new Float64Array(0);
  readonly #votes = new Map<bigint, boolean>();

  constructor(limits: InflightLimits) {
    this.limits = limits;
  }

  get config(): TrackerConfig {
    return this.#config;
  }

  /** The progress by id; `peers` has the same in order. */
  get progressMap(): ProgressMap {
    return this.#progress;
  }

  /**
   * The progress of all members, this one included, ascending by id: the order of all broadcasts.
   */
  get peers(): readonly Progress[] {
    return this.#peers;
  }

  /** The voters of both halves, ascending. */
  get voterIds(): readonly bigint[] {
    return this.#voterIds;
  }

  /** The progress of the voters of both halves, ascending by id. */
  get voters(): readonly Progress[] {
    return this.#voters;
  }

  /** The progress of member `id`; undefined when it is not a member. */
  progress(id: bigint): Progress | undefined {
    const peers = this.#peers;
    if (peers.length > SCANNED_PEERS_MAX) return this.#progress.get(id);
    for (let at = 0; at < peers.length; at += 1) if (peers[at]!.id === id) return peers[at];
    return undefined;
  }

  /** Switches to a configuration; `progress` must have all its members. */
  switchTo(config: TrackerConfig, progress: ProgressMap): void {
    const of = (id: bigint): Progress => {
      const found = progress.get(id);
      assert(found !== undefined, `no progress for ${id}`);
      return found;
    };
    this.#config = config;
    this.#progress = progress;
    this.#peers = sortIds(progress.keys()).map(of);
    this.#voterIds = config.voters.ids();
    this.#voters = this.#voterIds.map(of);
    this.#incoming = config.voters.incoming.ids.map(of);
    this.#outgoing = config.voters.outgoing.ids.map(of);
    this.#acked = new Float64Array(Math.max(this.#incoming.length, this.#outgoing.length));
  }

  /** True when there is a single voter. */
  get isSingleton(): boolean {
    return this.#incoming.length === 1 && this.#outgoing.length === 0;
  }

  /** True when member `id` is the only voter. A leader that was removed is not. */
  decidesAlone(id: bigint): boolean {
    return this.isSingleton && this.#incoming[0]!.id === id;
  }

  /** The highest index that is durable at a majority of both halves. */
  committed(): number {
    const incoming = this.#matched(this.#incoming);
    const outgoing = this.#matched(this.#outgoing);
    return incoming < outgoing ? incoming : outgoing;
  }

  /** True when a quorum was heard from since the last check. */
  quorumActive(): boolean {
    const incoming = majorityVote(this.#incoming.length, countActive(this.#incoming), 0);
    const outgoing = majorityVote(this.#outgoing.length, countActive(this.#outgoing), 0);
    return jointVote(incoming, outgoing) === VoteResult.won;
  }

  /** The votes of the current election, for inspection. */
  get votes(): ReadonlyMap<bigint, boolean> {
    return this.#votes;
  }

  /** Begins a new election: nobody has voted. */
  resetVotes(): void {
    this.#votes.clear();
  }

  /** Records a vote. Only the first one of a member counts. */
  recordVote(id: bigint, granted: boolean): void {
    if (!this.#votes.has(id)) this.#votes.set(id, granted);
  }

  /** Counts the votes and computes the result so far. */
  tallyVotes(): VoteTally {
    let granted = 0;
    let rejected = 0;
    for (const { id, isLearner } of this.#peers) {
      const vote = this.#votes.get(id);
      if (isLearner || vote === undefined) continue;
      if (vote) granted += 1;
      else rejected += 1;
    }
    return { granted, rejected, result: this.#config.voters.voteResult(this.#votes) };
  }

  #matched(half: readonly Progress[]): number {
    const acked = this.#acked;
    for (let at = 0; at < half.length; at += 1) acked[at] = half[at]!.match;
    return majorityIndex(acked, half.length);
  }
}

function countActive(half: readonly Progress[]): number {
  let active = 0;
  for (const { recentActive } of half) if (recentActive) active += 1;
  return active;
}

/** One line per peer, `1: StateProbe match=0 next=1`, ascending, each with its end of line. */
export function describeProgressMap(progress: ProgressMap): string {
  return sortIds(progress.keys())
    .map((id) => `${id}: ${progress.get(id)}\n`)
    .join("");
}
