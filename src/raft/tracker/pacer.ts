// Decides when a leader may send a peer what it has sent before. See `RaftConfig.pacesRepetitions`.

/** Entries wait at most so many election timeouts, because a commit may need this peer. */
const ENTRIES_TIMEOUTS_MAX = 1;
/** Snapshots wait at most so many election timeouts. Each attempt may carry the whole state. */
const SNAPSHOT_TIMEOUTS_MAX = 8;

/** A pause that doubles each time that it begins. */
class Backoff {
  ticksLeft = 0;
  #nextTicks = 1;
  readonly #ticksMax: number;

  constructor(ticksMax: number) {
    this.#ticksMax = ticksMax;
  }

  begin(): void {
    this.ticksLeft = this.#nextTicks;
    this.#nextTicks = Math.min(2 * this.#nextTicks, this.#ticksMax);
  }

  tick(): void {
    if (this.ticksLeft > 0) this.ticksLeft -= 1;
  }

  /** Returns to the shortest pause. */
  reset(): void {
    this.ticksLeft = Math.min(this.ticksLeft, 1);
    this.#nextTicks = 1;
  }
}

/** Paces the repetitions to one peer in one term. It never holds back a first sending. */
export class Pacer {
  readonly #entries: Backoff;
  readonly #snapshots: Backoff;
  /** The last entry of the latest append that had entries. */
  #sentIndex = 0;
  #hasResumed = false;
  #hasMatched = false;

  constructor(electionTicks: number) {
    this.#entries = new Backoff(ENTRIES_TIMEOUTS_MAX * electionTicks);
    this.#snapshots = new Backoff(SNAPSHOT_TIMEOUTS_MAX * electionTicks);
  }

  /** Call at each tick of the leader. */
  tick(): void {
    this.#entries.tick();
    this.#snapshots.tick();
    this.#hasResumed = false;
  }

  /** Whether a heartbeat's answer may resume replication. It returns true once in each tick. */
  takeResume(): boolean {
    const isFirst = !this.#hasResumed;
    this.#hasResumed = true;
    return isFirst;
  }

  /** True if entries from index `first` on would be a repetition that has to wait. */
  holdsEntries(first: number): boolean {
    return first <= this.#sentIndex && this.#entries.ticksLeft > 0;
  }

  /** Call when `count` entries from index `first` on are sent. */
  sentEntries(first: number, count: number): void {
    if (count === 0) return;
    if (first <= this.#sentIndex) this.#entries.begin();
    this.#sentIndex = first + count - 1;
  }

  /** True if the next snapshot has to wait. */
  get holdsSnapshot(): boolean {
    return this.#snapshots.ticksLeft > 0;
  }

  /** Call when the transfer of a snapshot has ended, with any result. */
  snapshotEnded(): void {
    this.#snapshots.begin();
  }

  /** Call when the peer has acknowledged further entries. */
  advanced(): void {
    this.#entries.reset();
    this.#snapshots.reset();
    // A new leader's search for the matching entry must not delay its first commit.
    if (!this.#hasMatched) this.#entries.ticksLeft = 0;
    this.#hasMatched = true;
  }
}
