import { EtcdError } from "../../client/index.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import { pause } from "../common/pause.ts";
import { type Backup, changesFile, isAhead, type Point, type SourceHash } from "./catalog.ts";
import type { CatalogWriter } from "./catalog-writer.ts";
import { anchorAfter, changesAfter, relationAfter } from "./history.ts";
import type { Member, Members, Session } from "./members.ts";
import type { Monitor } from "./monitor.ts";
import { encodeBatch, encodeState, FILE_BYTES, type Repository } from "./repository.ts";
import { TargetError } from "./target.ts";
import { Wakeup } from "./wakeup.ts";
import type { KeysDigest } from "./watch/digests.ts";
import { type Step, watchAfter } from "./watch/follow.ts";

/** Without changes, a file is stored this often, to record that there were none. */
const IDLE_SAVE_MS = 10_000;
/** How long a member that is down is waited for, while only that member may have the entries. */
const GAP_WAIT_MS = 20_000;
/** The healthy delay beyond the flush interval. It allows for one move to another member. */
const STALL_MS = 10_000;
/** The newest hash may be ahead of the stored changes, so the one before it is kept too. */
const HASHES_MAX = 2;

/** What the recorders of a process share. */
export interface RecorderOptions {
  readonly members: Members;
  readonly repository: Repository;
  readonly catalog: CatalogWriter;
  readonly monitor: Monitor;
  readonly flushIntervalMs: number;
}

/**
 * Extends one backup with the change stream. One loop reads the stream, and another stores it.
 *
 * Invariant: it holds at most two files' worth of changes. While the target is down it stops
 * reading, which costs the cluster nothing.
 */
export class Recorder {
  readonly backup: Backup;
  /** Why no member can continue the stream; null until that happens. */
  gap: string | null = null;
  /** Why the last write to the target has failed; null once a flush has succeeded. */
  storeError: TargetError | null = null;
  readonly #options: RecorderOptions;
  readonly #stopping = new AbortController();
  readonly #flushDue = new Wakeup();
  readonly #hasCapacity = new Wakeup();
  #batches: Buffer[] = [];
  #batchBytes = 0;
  /** The state after `#batches`. */
  #received: Point;
  #hashes: readonly SourceHash[];
  #newHash: SourceHash | null = null;
  #finalIndex = Number.POSITIVE_INFINITY;
  #isReading = true;
  /** False until a member confirms the stream, at the start and after all members have failed. */
  #isFollowing = false;
  #failedMember: Member | null = null;
  /** When the last confirmation arrived, and the same for what is stored; monotonic. */
  #confirmedMs = performance.now();
  #storedMs = this.#confirmedMs;
  #freshKeys: KeysDigest | null;

  /** `keys` is `OpenSnapshot.keys` of a new backup. */
  constructor(options: RecorderOptions, backup: Backup, keys: KeysDigest | null) {
    this.#freshKeys = keys;
    this.#options = options;
    this.backup = backup;
    this.#received = backup.end;
    this.#hashes = backup.hashes;
  }

  /**
   * Records until a gap, `stop` or `finishAt`, and then stores what it has received.
   * `source` is the member that is sending the backup's snapshot; null for an older backup.
   * @throws BackupError if another process has taken over the target.
   */
  async run(source: Member | null): Promise<void> {
    this.#isFollowing = source !== null;
    const reading = this.#read(source).finally(() => {
      this.#isReading = false;
      this.#flushDue.wake();
    });
    await Promise.all([reading, this.#store().finally(() => this.stop())]);
  }

  stop(): void {
    this.#stopping.abort();
  }

  /** Ends the recording once it has the entry `index`. */
  finishAt(index: number): void {
    this.#finalIndex = index;
  }

  /** Stores a hash of this backup's history, if the current stream reaches its revision. */
  addHash(hash: SourceHash): void {
    this.#newHash = hash;
    this.#acceptHash();
  }

  /** The state after all changes so far, which may not be stored yet. */
  get received(): Point {
    return this.#received;
  }

  /** Why new changes are not being stored, or null. */
  get problem(): string | null {
    if (this.storeError !== null) return "the target cannot be written";
    if (!this.#isFollowing) return "no member has confirmed that the backup has all changes";
    const lagMs = performance.now() - this.#storedMs;
    if (lagMs <= this.#options.flushIntervalMs + STALL_MS) return null;
    return `the changes of the last ${Math.round(lagMs / 1000)} s may not be stored`;
  }

  async #read(source: Member | null): Promise<void> {
    const { signal } = this.#stopping;
    if (source !== null && (await this.#follow(source, true)) === null) return;
    let lostSinceMs = Infinity;
    for (let rounds = 0; !signal.aborted; rounds += 1) {
      const errors: EtcdError[] = [];
      // The errors of other members are out of date once a member has sent confirmed changes.
      const confirmedMs = this.#confirmedMs;
      const members = this.#options.members.inTurn();
      if (members[0] === this.#failedMember) members.push(members.shift()!);
      for (const member of members) {
        const error = await this.#follow(member, false);
        if (error === null) return;
        if (this.#confirmedMs !== confirmedMs) break;
        errors.push(error);
      }
      if (errors.length < members.length) {
        rounds = 0;
        lostSinceMs = Infinity;
        continue;
      }
      this.#isFollowing = false;
      lostSinceMs = Math.min(lostSinceMs, performance.now());
      this.gap = gapOf(errors, performance.now() - lostSinceMs);
      if (this.gap !== null) return;
      await pause(backoffMs("stream", rounds), signal);
    }
  }

  /** Reads one member's stream. Resolves with its error, or with null when finished or stopped. */
  async #follow(member: Member, isFresh: boolean): Promise<EtcdError | null> {
    const { members, monitor } = this.#options;
    const { signal } = this.#stopping;
    try {
      await members.attempt(member, signal, async (session) => {
        for await (const step of this.#steps(session, isFresh)) {
          this.#take(step);
          if (step.position.index >= this.#finalIndex) return;
          while (this.#batchBytes >= FILE_BYTES && !signal.aborted) {
            this.#flushDue.wake();
            await this.#hasCapacity.wait(backoffMs("stream", Infinity), signal);
          }
        }
      });
      return null;
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      if (signal.aborted) return null;
      if (error.code !== "Unimplemented") monitor.failed("stream", error, member.endpoint);
      if (relationAfter(error) === "other") this.#isFollowing = false;
      this.#newHash = null;
      this.#failedMember = member;
      return error;
    }
  }

  async *#steps(session: Session, isFresh: boolean): AsyncGenerator<Step, void, undefined> {
    const { clusterId, isWatched } = this.backup;
    const keys = this.#freshKeys;
    this.#freshKeys = null;
    if (isWatched) return yield* watchAfter(session, clusterId, this.#received, keys);
    for await (const batch of changesAfter(session, clusterId, this.#received, { isFresh })) {
      const { entries, effects, header, appliedIndex } = batch;
      const { index, term, checksum } = batch.position;
      // A busy sharded member has applied more entries by the time it has fetched the effects.
      const lastEffect = effects.findLast((effect) => effect.index <= index);
      const revision = index === appliedIndex ? header.revision : (lastEffect?.revision ?? 0);
      const anchor = anchorAfter(this.#received, entries);
      yield { ...batch, revision, position: { index, term, checksum, anchor } };
    }
  }

  #take({ entries, effects, revision, position, timeMs, isLive, completeMs }: Step): void {
    const before = this.#received;
    if (entries.length + effects.length > 0) {
      const encoded = encodeBatch({
        entries,
        effects,
        revision,
        timeMs,
        completeMs: before.completeMs,
        isLive,
      });
      this.#batches.push(encoded);
      this.#batchBytes += encoded.length;
    }
    const wasClockAhead = completeMs > 0 && isAhead(before.completeMs, completeMs);
    this.#received = {
      ...position,
      revision: Math.max(before.revision, revision),
      timeMs: entries.length > 0 ? timeMs : before.timeMs,
      completeMs: wasClockAhead ? completeMs : Math.max(before.completeMs, completeMs),
    };
    if (completeMs > 0) {
      this.#isFollowing = true;
      this.#confirmedMs = performance.now();
    }
    this.#acceptHash();
  }

  #acceptHash(): void {
    if (this.#newHash === null || this.#newHash.revision > this.#received.revision) return;
    this.#hashes = [...this.#hashes, this.#newHash].slice(-HASHES_MAX);
    this.#newHash = null;
  }

  async #store(): Promise<void> {
    try {
      for (let isLast = false, startMs = performance.now(); !isLast;) {
        await this.#flushDue.wait(startMs + this.#options.flushIntervalMs - performance.now());
        startMs = performance.now();
        isLast = !this.#isReading;
        const confirmedMs = this.#confirmedMs;
        await this.#flush(isLast);
        this.#storedMs = confirmedMs;
        this.storeError = null;
      }
    } catch (error) {
      // Only after `stop`. The next process receives these changes again.
      if (!(error instanceof TargetError)) throw error;
    }
  }

  async #flush(isLast: boolean): Promise<void> {
    const { backup } = this;
    const { catalog, repository, monitor } = this.#options;
    const batches = this.#batches;
    const end = this.#received;
    const hashes = this.#hashes;
    this.#batches = [];
    this.#batchBytes = 0;
    this.#hasCapacity.wake();
    const isRecent = Math.abs(end.completeMs - backup.end.completeMs) < IDLE_SAVE_MS;
    const isSame = end.revision === backup.end.revision && hashes === backup.hashes;
    if (batches.length === 0 && isRecent && isSame && !isLast) return;
    // After the last flush, the catalog has the state.
    if (batches.length > 0 || !isLast) {
      const state = encodeState({ end, hashes, storedBytes: backup.storedBytes });
      const content = Buffer.concat([...batches, state]);
      const run = backup.runs.find(({ id }) => id === catalog.id) ?? { id: catalog.id, files: 0 };
      const name = changesFile(backup, run.id, run.files + 1);
      const bytes = await this.#retry(() => repository.write(name, content));
      if (run.files === 0) backup.runs.push(run);
      run.files += 1;
      backup.storedBytes += bytes;
      monitor.writtenBytes.add(bytes);
    }
    backup.end = end;
    backup.hashes = hashes;
    if (!catalog.backups.includes(backup)) return;
    await this.#retry(() => (isLast ? catalog.save() : catalog.confirm()));
  }

  async #retry<T>(write: () => Promise<T>): Promise<T> {
    const { signal } = this.#stopping;
    for (let failures = 0; ; failures += 1) {
      try {
        return await write();
      } catch (error) {
        if (!(error instanceof TargetError)) throw error;
        this.storeError = error;
        this.#options.monitor.failed("store", error);
        if (signal.aborted) throw error;
        await pause(backoffMs("stream", failures), signal);
      }
    }
  }
}

/**
 * Decides from one error of each member whether the stream is lost. A member that is down may have
 * the entries, but a long wait for it would leave new changes without a backup.
 */
function gapOf(errors: readonly EtcdError[], waitedMs: number): string | null {
  if (errors.length === 0) return null;
  if (errors.every(({ code }) => code === "Unimplemented")) return "the endpoints now run etcd";
  const other = errors.find((error) => relationAfter(error) === "other");
  if (other !== undefined) return other.message;
  if (waitedMs < GAP_WAIT_MS && errors.some((error) => relationAfter(error) === null)) return null;
  return errors.find(({ code }) => code === "OutOfRange")?.message ?? null;
}
