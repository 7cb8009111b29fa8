import { assert } from "../../base/assert.ts";
import type { Raft } from "../../raft/core/raft.ts";
import type { RaftLogger } from "../../raft/logger.ts";
import { ProgressState } from "../../raft/tracker/progress.ts";
import { type Entry, StateType } from "../../raft/types.ts";
import type { LogStorage } from "../state-machine.ts";
import type { TransferThrottleOptions } from "../../platform/sched/transfer-throttle.ts";
import type { Resources } from "../../platform/sched/resources.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { EntryReadAhead } from "./read-ahead.ts";
import type { RecentLog } from "./recent-log.ts";

/**
 * While a follower receives a Raft snapshot, this many times the usual number of entries stay in
 * memory. Finding an entry on disk can mean reading a whole segment.
 */
const KEPT_FACTOR = 4;
/**
 * How long entries are retained for a follower after it has received a Raft snapshot (etcd: 30 s).
 * The duration of the transfer is added, because the follower has to read the whole snapshot. Each
 * acknowledged entry renews the timeout.
 */
const CATCH_UP_MS = 30_000;
/** Interval for telling the WAL which entries to retain, and checking disk space, in ms. */
const RETENTION_CHECK_MS = 100;
/**
 * A leader keeps only so many bytes of entries that all its followers have. Large entries that
 * stayed for longer would reach V8's old generation, where only a full collection frees them.
 */
export const REPLICATED_BYTES_MAX = 2 * 1024 * 1024;

/** A Raft snapshot that is being sent to a follower, or that the follower has received. */
interface SentSnapshot {
  readonly beganMs: number;
  /** The follower's last entry, assuming that it installs the snapshot. */
  match: number;
  /** True once the follower has acknowledged an entry after the snapshot. */
  hasBegun: boolean;
  /** Entries are retained until this time; Infinity while the snapshot is being sent. */
  untilMs: number;
}

export interface CatchUpOptions extends TransferThrottleOptions, Resources {
  readonly log: Pick<LogStorage, "keepFrom" | "readerAt" | "isUnreadable">;
  readonly recent: RecentLog;
  readonly logger: RaftLogger;
  /** More entries for follower `id` have been read into memory. */
  readonly onFetched: (id: bigint) => void;
}

/**
 * Retains entries for followers that were sent a Raft snapshot. Under load, many entries are
 * committed during the transfer. Without them the follower would need one snapshot after another.
 * They are therefore retained in the WAL, and read from there once they have left memory.
 */
export class CatchUps {
  readonly #options: CatchUpOptions;
  readonly #memory: MemoryAccount;
  readonly #ahead: EntryReadAhead;
  readonly #snapshots = new Map<bigint, SentSnapshot>();
  #checkedMs = Number.NEGATIVE_INFINITY;
  /** Entries before this one can no longer be read from the log. */
  #lostBefore = 0;

  constructor(options: CatchUpOptions) {
    const { recent, logger, onFetched } = options;
    this.#options = options;
    this.#memory = options.memory.account("raftLog");
    this.#ahead = new EntryReadAhead({
      writes: options.writes,
      log: options.log,
      recent,
      scheduler: options.scheduler,
      memory: options.memory,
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

  /** Records that a Raft snapshot at `index` is being sent to follower `id`. */
  began(id: bigint, index: number): void {
    const beganMs = this.#options.clock.monotonicMs();
    const untilMs = Number.POSITIVE_INFINITY;
    this.#snapshots.set(id, { match: index, hasBegun: false, beganMs, untilMs });
    this.#checkedMs = Number.NEGATIVE_INFINITY;
  }

  /** Records that the snapshot for follower `id` was delivered or lost. */
  ended(id: bigint, isDelivered: boolean): void {
    const state = this.#snapshots.get(id);
    if (state === undefined) return;
    const nowMs = this.#options.clock.monotonicMs();
    if (isDelivered) state.untilMs = nowMs + CATCH_UP_MS + (nowMs - state.beganMs);
    else this.#snapshots.delete(id);
  }

  /**
   * Call before the Raft core gets a message from member `id`. If that member has just installed
   * its snapshot, its backlog is throttled, because sending megabytes at once would delay writes.
   * Later entries are not throttled, so the follower catches up at any write rate.
   */
  heard(id: bigint, appliedIndex: number): void {
    const state = this.#snapshots.size === 0 ? undefined : this.#snapshots.get(id);
    if (state === undefined || state.hasBegun || state.untilMs === Number.POSITIVE_INFINITY) return;
    this.#options.recent.throttledIndex = appliedIndex;
  }

  /** Stops retaining entries, when this member loses leadership. */
  clear(): void {
    this.#snapshots.clear();
    this.#options.recent.throttledIndex = 0;
    for (const id of this.#ahead.ids) this.#ahead.drop(id);
  }

  /**
   * Evicts from memory the entries that no follower needs, and all entries up to index `barrier`.
   * Of the remaining entries, the last `usual` stay if memory allows.
   *
   * Invariant: only durable entries leave memory, so nobody reads the WAL beyond its durable index.
   */
  trim(raft: Raft, usual: number, barrier = 0): void {
    const { clock, log, recent } = this.#options;
    const evictable = Math.min(raft.log.applied, raft.log.stableIndex);
    if (barrier >= recent.firstIndex() && barrier <= evictable) {
      recent.forget(barrier, 0, 0);
      recent.offerFrom(barrier + 1);
      this.#lostBefore = Math.max(this.#lostBefore, barrier + 1);
    }
    const nowMs = clock.monotonicMs();
    const afterSnapshots =
      this.#snapshots.size === 0 ? Number.POSITIVE_INFINITY : this.#needed(raft, nowMs, usual);
    const { applied } = raft.log;
    const wanted = Math.min(applied - afterSnapshots + 1, usual * KEPT_FACTOR);
    const memory = this.#memory;
    // Other replicas of this process share the account.
    const keptBytesMax = Math.max(0, memory.capBytes - memory.usedBytes + memory.heldBytes);
    recent.forget(evictable, Math.max(usual, wanted, recent.entriesForReaders), keptBytesMax);
    this.#forgetReplicated(raft, evictable);
    assert(recent.forgottenIndex <= raft.log.stableIndex, "catch-ups: evicted an unsynced entry");
    // Entries beyond `keptBytesMax` are not applied or not durable yet. The memory accounts
    // `proposals` and `wal` limit those.
    memory.set(Math.min(recent.payloadBytes, keptBytesMax));
    const isLeader = raft.state === StateType.leader;
    const needed = Math.min(afterSnapshots, this.#neededByLaggards(raft, usual));
    if (nowMs - this.#checkedMs >= RETENTION_CHECK_MS) {
      this.#checkedMs = nowMs;
      const retained = isLeader ? needed : afterSnapshots;
      const readableFrom = log.keepFrom(retained);
      if (readableFrom > retained) this.#lostBefore = readableFrom;
    }
    recent.offerFrom(Math.max(needed, this.#lostBefore));
    const offersOlder = isLeader && recent.firstIndex() <= recent.olderIndex;
    if (offersOlder || this.#ahead.isBusy) this.#readFor(raft);
  }

  /** Only a leader knows which entries all members have. */
  #forgetReplicated({ state, tracker }: Raft, evictable: number): void {
    const { recent } = this.#options;
    if (state !== StateType.leader || recent.payloadBytes <= REPLICATED_BYTES_MAX) return;
    let index = evictable - recent.entriesForReaders;
    for (const { match } of tracker.peers) index = Math.min(index, match);
    recent.forget(index, Number.POSITIVE_INFINITY, REPLICATED_BYTES_MAX);
  }

  /**
   * The first entry that has left memory although a follower needs it, and is at most `usual`
   * entries behind. Memory holds only 300 values of 100 KB, and a follower that lags by so few
   * must not be sent the whole database.
   */
  #neededByLaggards({ state, log, tracker }: Raft, usual: number): number {
    const { recent } = this.#options;
    const oldest = Math.max(log.applied - usual + 1, recent.firstIndex());
    let needed = Number.POSITIVE_INFINITY;
    if (oldest > recent.forgottenIndex) return needed;
    // A follower may become the leader, and does not know how far the others are.
    if (state !== StateType.leader) return oldest;
    for (const peer of tracker.peers) {
      const isUnknown = peer.match === 0 && peer.state === ProgressState.probe;
      const next = isUnknown ? oldest : peer.match + 1;
      if (next >= oldest) needed = Math.min(needed, next);
    }
    return needed;
  }

  /** The first entry that a snapshot's receiver still needs. Forgets receivers that timed out. */
  #needed({ log, tracker }: Raft, nowMs: number, usual: number): number {
    const { forgottenIndex, throttledIndex } = this.#options.recent;
    // A follower has caught up once it is halfway through the entries that stay in memory anyway.
    const keptIndex = Math.max(forgottenIndex, log.applied - usual);
    const throughIndex = Math.max((keptIndex + log.applied) / 2, throttledIndex);
    let needed = Number.POSITIVE_INFINITY;
    for (const [id, state] of this.#snapshots) {
      const match = tracker.progress(id)?.match ?? Number.POSITIVE_INFINITY;
      const hasAdvanced = match > state.match;
      if (hasAdvanced) {
        state.match = match;
        state.hasBegun = true;
        state.untilMs = Math.max(state.untilMs, nowMs + CATCH_UP_MS);
      }
      const hasCaughtUp = hasAdvanced && match >= throughIndex;
      const isLost = state.match + 1 < this.#lostBefore;
      if (hasCaughtUp || isLost || nowMs > state.untilMs) this.#snapshots.delete(id);
      else needed = Math.min(needed, state.match + 1);
    }
    return needed;
  }

  /** Reads ahead for members that lack old entries. */
  #readFor({ tracker, id: ownId }: Raft): void {
    const { recent } = this.#options;
    const ahead = this.#ahead;
    for (const id of ahead.ids) if (tracker.progress(id) === undefined) ahead.drop(id);
    for (const peer of tracker.peers) {
      // A leader with a slow disk lags like a follower, but needs no entries.
      if (peer.id === ownId) continue;
      const isProbed = peer.state === ProgressState.probe;
      const next = isProbed ? peer.next : peer.match + 1;
      const isOffered = next >= recent.firstIndex() && next <= recent.olderIndex;
      if (isOffered && peer.state !== ProgressState.snapshot) ahead.want(peer.id, next, isProbed);
      else ahead.drop(peer.id);
    }
  }
}
