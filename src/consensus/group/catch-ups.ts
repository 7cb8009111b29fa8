import type { Raft } from "../../raft/core/raft.ts";
import type { RaftLogger } from "../../raft/logger.ts";
import { ProgressState } from "../../raft/tracker/progress.ts";
import type { Entry } from "../../raft/types.ts";
import type { LogStorage } from "../state-machine.ts";
import type { TransferThrottleOptions } from "../../platform/sched/transfer-throttle.ts";
import { ReadAhead } from "./read-ahead.ts";
import type { RecentLog } from "./recent-log.ts";

/** Payload of applied entries that are kept in memory for slow followers. */
const KEPT_BYTES_MAX = 32 * 1024 * 1024;
/**
 * For a member that is sent the state, this many times the usual number of entries stay in memory.
 * To find the first one on the disk, up to a whole segment has to be read.
 */
const KEPT_FACTOR = 4;
/**
 * How long a member that got the whole state has to take up the entries behind it (etcd: 30 s), and
 * as long again as the sending took: it starts on that state, and has to read all of it. Each entry
 * that it takes gives it this time again for the next.
 */
const CATCH_UP_MS = 30_000;
/**
 * How often the log hears which entries it has to keep, and checks whether the disk has room for
 * them, ms.
 */
const LOOK_MS = 100;

/** A whole state that is being sent to a member, or was taken over by it. */
interface SentState {
  readonly beganMs: number;
  /** The last entry that its receiver has, once it has the state. */
  match: number;
  /** True once it has taken an entry behind the state. */
  hasBegun: boolean;
  /** Entries are kept for this member until then; Infinity while the state is being sent. */
  untilMs: number;
}

export interface CatchUpOptions extends TransferThrottleOptions {
  readonly log: Pick<LogStorage, "keepFrom" | "readerAt" | "isUnreadable">;
  readonly recent: RecentLog;
  readonly logger: RaftLogger;
  /** Entries for member `id` are in memory that were not before. */
  readonly onFetched: (id: bigint) => void;
}

/**
 * Keeps entries for members that were sent the whole state. Under load many entries come while a
 * state is on its way, and without them such a member would need another state, and so on for ever.
 * So they are kept in the log on the disk, and read from there when they have left memory.
 */
export class CatchUps {
  readonly #options: CatchUpOptions;
  readonly #ahead: ReadAhead;
  readonly #states = new Map<bigint, SentState>();
  #lookedMs = Number.NEGATIVE_INFINITY;
  /** Entries before this one can no longer be read from the log. */
  #lostBefore = 0;

  constructor(options: CatchUpOptions) {
    const { recent, logger, onFetched } = options;
    this.#options = options;
    this.#ahead = new ReadAhead({
      ...options,
      onRead: onFetched,
      onFailure: ({ message }) => {
        logger.warning(`cannot read the log that another member needs: ${message}`);
        this.#lostBefore = recent.forgottenIndex + 1;
      },
    });
  }

  /** Entries up to `RecentLog.olderIndex`, as `Storage.entries`. */
  entries(low: number, high: number, maxBytes: number): readonly Entry[] {
    return this.#ahead.entries(low, high, maxBytes);
  }

  /** Member `id` is sent a state that has everything up to `index`. */
  began(id: bigint, index: number): void {
    const beganMs = this.#options.clock.monotonicMs();
    const untilMs = Number.POSITIVE_INFINITY;
    this.#states.set(id, { match: index, hasBegun: false, beganMs, untilMs });
    this.#lookedMs = Number.NEGATIVE_INFINITY;
  }

  /** The state was taken over by member `id`, or was lost. */
  ended(id: bigint, isDelivered: boolean): void {
    const state = this.#states.get(id);
    if (state === undefined) return;
    const nowMs = this.#options.clock.monotonicMs();
    if (isDelivered) state.untilMs = nowMs + CATCH_UP_MS + (nowMs - state.beganMs);
    else this.#states.delete(id);
  }

  /**
   * To be called before the Raft core gets a message of member `id`. If that is back with its
   * state, what has gathered for it so far is paced: to send megabytes at once would hold up the
   * writes. Later entries are not, so that it catches up however fast they come.
   */
  heard(id: bigint, appliedIndex: number): void {
    const state = this.#states.size === 0 ? undefined : this.#states.get(id);
    if (state === undefined || state.hasBegun || state.untilMs === Number.POSITIVE_INFINITY) return;
    this.#options.recent.throttledIndex = appliedIndex;
  }

  /** This member leads no more: nothing is kept for others. */
  clear(): void {
    this.#states.clear();
    this.#options.recent.throttledIndex = 0;
    for (const id of this.#ahead.ids) this.#ahead.drop(id);
  }

  /** Forgets entries that no member will need; `usual`: how many are kept in any case. */
  trim(raft: Raft, usual: number): void {
    const { clock, log, recent } = this.#options;
    const nowMs = clock.monotonicMs();
    const needed =
      this.#states.size === 0 ? Number.POSITIVE_INFINITY : this.#needed(raft, nowMs, usual);
    const { applied } = raft.log;
    const wanted = Math.min(applied - needed + 1, usual * KEPT_FACTOR);
    recent.forget(applied, Math.max(usual, wanted), KEPT_BYTES_MAX);
    if (nowMs - this.#lookedMs >= LOOK_MS) {
      this.#lookedMs = nowMs;
      const readableFrom = log.keepFrom(needed);
      if (readableFrom > needed) this.#lostBefore = readableFrom;
    }
    recent.offerFrom(Math.max(needed, this.#lostBefore));
    if (recent.firstIndex() <= recent.olderIndex || this.#ahead.isBusy) this.#readFor(raft);
  }

  /** The first entry needed by a member that got a state and was not given up. */
  #needed({ log, tracker }: Raft, nowMs: number, usual: number): number {
    const { forgottenIndex, throttledIndex } = this.#options.recent;
    // Half way through the entries that stay in memory anyway, it is a follower like any other.
    const keptIndex = Math.max(forgottenIndex, log.applied - usual);
    const throughIndex = Math.max((keptIndex + log.applied) / 2, throttledIndex);
    let needed = Number.POSITIVE_INFINITY;
    for (const [id, state] of this.#states) {
      const match = tracker.progress(id)?.match ?? Number.POSITIVE_INFINITY;
      const isNews = match > state.match;
      if (isNews) {
        state.match = match;
        state.hasBegun = true;
        state.untilMs = Math.max(state.untilMs, nowMs + CATCH_UP_MS);
      }
      const isThrough = isNews && match >= throughIndex;
      const isLost = state.match + 1 < this.#lostBefore;
      if (isThrough || isLost || nowMs > state.untilMs) this.#states.delete(id);
      else needed = Math.min(needed, state.match + 1);
    }
    return needed;
  }

  /** Reads ahead for members that lack old entries. */
  #readFor({ tracker }: Raft): void {
    const { recent } = this.#options;
    const ahead = this.#ahead;
    for (const id of ahead.ids) if (tracker.progress(id) === undefined) ahead.drop(id);
    for (const peer of tracker.peers) {
      const isProbed = peer.state === ProgressState.probe;
      const next = isProbed ? peer.next : peer.match + 1;
      const isOffered = next >= recent.firstIndex() && next <= recent.olderIndex;
      if (isOffered && peer.state !== ProgressState.snapshot) ahead.want(peer.id, next, isProbed);
      else ahead.drop(peer.id);
    }
  }
}
