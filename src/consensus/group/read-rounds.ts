import { assert } from "../../base/assert.ts";

/**
 * After this time without an answer a round counts as lost, and another one begins (etcd: 500 ms).
 */
export const ROUND_MS = 500;
/**
 * Read rounds may overlap if one round takes at least this long. On a faster network they run one
 * at a time, which batches more reads.
 */
const DISTANT_MS = 10;
/**
 * The number of overlapping read rounds that may begin within the duration of one round. On
 * average, a read then waits 1/16 of that duration for its round to begin.
 */
const OVERLAPPING_ROUNDS = 8;
/** Read rounds stop overlapping when this many are unanswered, because the leader may be gone. */
const UNANSWERED_MAX = 2 * OVERLAPPING_ROUNDS;
/**
 * The weight of a slower read round in the estimate of a round's duration. A faster round replaces
 * the estimate at once. So a busy event loop is not mistaken for a distant leader.
 */
const RISE_WEIGHT = 1 / 8;
const CONTEXT_BYTES = 8;
const TWO_32 = 2 ** 32;
const NO_ROUND = 0;

/** What metrics and the log read of the rounds. */
export type RoundFigures = Pick<ReadRounds, "slowRounds" | "lastSlow" | "lostRounds" | "ledMs">;

/** A round that was answered. */
interface Confirmed {
  readonly index: number;
  readonly round: number;
}

/**
 * Batches linearizable reads into rounds that share one read index. A read that arrives during a
 * round waits for the next, because the current round's index may miss writes that the read has to
 * see. The answer for a round also confirms all earlier rounds.
 *
 * Between distant members, the next round begins before the current one is answered. The clock
 * decides only when a round begins, never whether a read is safe.
 */
export class ReadRounds {
  /** The context of the round in flight: four bytes of salt, then the round's number. */
  readonly #context: DataView;
  #next = 1;
  /** True if a read waits for the next round. */
  #isWanted = false;
  /** The newest round, until it is answered. */
  #inFlight = NO_ROUND;
  /** An estimate of the shortest time that a round takes, in ms. */
  #roundMs = 0;
  /** The last round that reads have asked for. */
  #requested = NO_ROUND;
  /** Answers to this round and earlier ones are ignored. */
  #settled = NO_ROUND;
  #startedMs = Number.NEGATIVE_INFINITY;
  /** Start times of the rounds that may still be answered. */
  readonly #beganMs = new Map<number, number>();
  /** The latest time at which leadership was confirmed, monotonic ms; −Infinity if never. */
  ledMs = Number.NEGATIVE_INFINITY;
  /** Rounds that were answered and wait for apply, by index ascending. */
  readonly #confirmed: Confirmed[] = [];
  /** Rounds so far that had no answer in time. */
  slowRounds = 0;
  /** The number of the last such round. */
  lastSlow = NO_ROUND;
  /** Rounds so far that were in flight when the leader changed. */
  lostRounds = 0;

  /** `salt`: 32 random bits that tell this member's rounds from those of others. */
  constructor(salt: number) {
    this.#context = new DataView(new ArrayBuffer(CONTEXT_BYTES));
    this.#context.setUint32(0, salt);
  }

  /**
   * Asks for a read index: returns the number of the next round, the same one until that begins.
   */
  request(): number {
    const round = this.#join();
    // No assertion: a plain error fails only the call that has asked.
    if (round <= this.#inFlight)
      throw new Error("read rounds: a read joins a round that has begun");
    return round;
  }

  #join(): number {
    this.#isWanted = true;
    this.#requested = this.#next;
    return this.#next;
  }

  /** How long after the start of a round the next may overlap it, in ms; null if none may. */
  get gapMs(): number | null {
    const mayOverlap = this.#roundMs >= DISTANT_MS && this.#beganMs.size < UNANSWERED_MAX;
    return mayOverlap ? Math.floor(this.#roundMs / OVERLAPPING_ROUNDS) : null;
  }

  /** Begins a round if one is due, and returns the context for `RawNode.readIndex`; else null. */
  begin(nowMs: number): Uint8Array | null {
    const isInFlight = this.#inFlight !== NO_ROUND;
    const isGapOver = nowMs >= this.#startedMs + (this.gapMs ?? ROUND_MS);
    if (isInFlight && nowMs - this.#startedMs >= ROUND_MS) {
      this.slowRounds += 1;
      this.lastSlow = this.#inFlight;
    } else if (!this.#isWanted || (isInFlight && !isGapOver)) return null;
    this.#inFlight = this.#next;
    this.#next += 1;
    this.#isWanted = false;
    this.#startedMs = nowMs;
    this.#beganMs.set(this.#inFlight, nowMs);
    this.#context.setUint32(4, this.#inFlight % TWO_32);
    // A copy: the Raft core keeps it while it asks the others.
    return new Uint8Array(this.#context.buffer).slice();
  }

  /**
   * Records the read index of a round. An answer counts even after the next round has begun:
   * between distant members, all answers are that late.
   */
  confirm(context: Uint8Array, index: number, nowMs: number): void {
    const round = this.#roundOf(context);
    if (round <= this.#settled) return;
    // `#roundOf` maps any context to a round that has begun, so a peer cannot cause this.
    assert(this.#beganMs.has(round), "read rounds: a round is confirmed after it was settled");
    this.#settled = round;
    this.ledMs = this.#beganMs.get(round)!;
    const tookMs = nowMs - this.ledMs;
    this.#roundMs = Math.min(tookMs, this.#roundMs + (tookMs - this.#roundMs) * RISE_WEIGHT);
    for (const began of this.#beganMs.keys()) if (began <= round) this.#beganMs.delete(began);
    this.#confirmed.push({ index, round });
    if (round === this.#inFlight || round >= this.#requested) this.#inFlight = NO_ROUND;
  }

  /** Everything up to `index` is applied: reports the last round that can be answered now. */
  applied(index: number, onReadable: (round: number) => void): void {
    const confirmed = this.#confirmed;
    let done = 0;
    while (done < confirmed.length && confirmed[done]!.index <= index) done += 1;
    if (done === 0) return;
    const { round, index: readIndex } = confirmed[done - 1]!;
    // This holds for any index that a leader sends. The order of those indexes is not asserted.
    assert(readIndex <= index, "read rounds: the state is read before it has the read index");
    confirmed.splice(0, done);
    onReadable(round);
  }

  /** Begins another round at once if one is in flight, because its messages may have been lost. */
  retry(): void {
    this.#isWanted ||= this.#inFlight !== NO_ROUND;
    this.#inFlight = NO_ROUND;
  }

  /**
   * The round in flight is begun again at once with the new leader. It counts as lost if this
   * member `hadLeader`, so that one election counts once.
   */
  leaderChanged(hadLeader: boolean): void {
    if (this.#inFlight !== NO_ROUND && hadLeader) this.lostRounds += 1;
    this.retry();
    this.#settled = this.#next - 1;
    this.#beganMs.clear();
    this.ledMs = Number.NEGATIVE_INFINITY;
  }

  /** The round that a context names; NO_ROUND when another member made it. */
  #roundOf(context: Uint8Array): number {
    if (context.length !== CONTEXT_BYTES) return NO_ROUND;
    const { buffer, byteOffset } = context;
    const given = new DataView(buffer, byteOffset, CONTEXT_BYTES);
    if (given.getUint32(0) !== this.#context.getUint32(0)) return NO_ROUND;
    const last = this.#next - 1;
    return Math.max(NO_ROUND, last - ((last - given.getUint32(4)) >>> 0));
  }
}
