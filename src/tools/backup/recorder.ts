import { GrpcCode } from "../../client/errors.ts";
import { type ChangeBatch, type Client, EtcdError } from "../../client/index.ts";
import { type Backup, changesFile, type Point, type SourceHash } from "./catalog.ts";
import type { CatalogWriter } from "./catalog-writer.ts";
import type { Monitor } from "./monitor.ts";
import { encodeBatch, FILE_BYTES, type Repository } from "./repository.ts";
import { TargetError } from "./target.ts";
import { backOff, Wakeup } from "./wakeup.ts";

/** Without changes, the catalog is saved this often, to record that there were none. */
const IDLE_SAVE_MS = 10_000;
/** The longest pause between attempts, and so the delay after an outage has ended. */
const BACKOFF_MAX_MS = 5000;
/** Further attempts while only a failing member may have the entries: some 10 to 30 s. */
const GAP_WAIT_ROUNDS = 5;
/** The newest hash may be ahead of the stored changes, so the one before it is kept too. */
const HASHES_MAX = 2;

/** What the recorders of a process share. */
export interface RecorderOptions {
  /** One client for each endpoint. */
  readonly members: readonly Client[];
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

  constructor(options: RecorderOptions, backup: Backup) {
    this.#options = options;
    this.backup = backup;
    this.#received = backup.end;
    this.#hashes = backup.hashes;
  }

  /**
   * Records until a gap, `stop` or `finishAt`, and then stores what it has received.
   * @throws BackupError if another process has taken over the target.
   */
  async run(firstMember: number): Promise<void> {
    const reading = this.#read(firstMember).finally(() => {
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

  /** Stores the hash once the stream shows that the cluster still has this backup's history. */
  addHash(hash: SourceHash): void {
    this.#newHash = hash;
  }

  async #read(firstMember: number): Promise<void> {
    const { members, monitor } = this.#options;
    const { signal } = this.#stopping;
    /** The errors since the last progress, one for each member. */
    let errors: EtcdError[] = [];
    for (let at = firstMember, rounds = 0; !signal.aborted; at += 1) {
      const before = this.#received;
      const error = await this.#follow(members[at % members.length]!);
      if (error === null || signal.aborted) return;
      if (error.code !== "Unimplemented") monitor.failed("stream", error);
      const { index, completeMs } = this.#received;
      if (index > before.index || completeMs > before.completeMs) [errors, rounds] = [[], 0];
      else errors.push(error);
      if (errors.length < members.length) continue;
      this.gap = gapOf(errors, rounds);
      if (this.gap !== null) return;
      errors = [];
      await backOff(rounds++, BACKOFF_MAX_MS, signal);
    }
  }

  /** Reads one member's stream. Resolves with its error, or with null when finished. */
  async #follow(member: Client): Promise<EtcdError | null> {
    const { signal } = this.#stopping;
    const { index, term, checksum } = this.#received;
    const after = { clusterId: BigInt(`0x${this.backup.clusterId}`), index, term, checksum };
    try {
      for await (const batch of member.changes.stream(after, { signal })) {
        this.#take(batch);
        if (batch.position.index >= this.#finalIndex) return null;
        while (this.#batchBytes >= FILE_BYTES && !signal.aborted) {
          this.#flushDue.wake();
          await this.#hasCapacity.wait(BACKOFF_MAX_MS, signal);
        }
      }
      return new EtcdError(GrpcCode.unavailable, "the member has ended the change stream");
    } catch (error) {
      if (error instanceof EtcdError) return error;
      throw error;
    }
  }

  #take({ entries, position, header, appliedIndex, timeMs, completeMs }: ChangeBatch): void {
    const before = this.#received;
    const { index, term, checksum } = position;
    const revision = index === appliedIndex ? header.revision : 0;
    if (entries.length > 0) {
      const encoded = encodeBatch({ entries, revision, timeMs, completeMs: before.completeMs });
      this.#batches.push(encoded);
      this.#batchBytes += encoded.length;
    }
    this.#received = {
      ...{ index, term, checksum },
      revision: Math.max(before.revision, revision),
      timeMs: entries.length > 0 ? timeMs : before.timeMs,
      completeMs: Math.max(before.completeMs, completeMs),
    };
    if (this.#newHash !== null) this.#hashes = [...this.#hashes, this.#newHash].slice(-HASHES_MAX);
    this.#newHash = null;
  }

  async #store(): Promise<void> {
    try {
      for (let isLast = false, startMs = performance.now(); !isLast;) {
        await this.#flushDue.wait(startMs + this.#options.flushIntervalMs - performance.now());
        startMs = performance.now();
        isLast = !this.#isReading;
        await this.#flush(isLast);
      }
    } catch (error) {
      // Only after `stop`. The next process receives these changes again.
      if (!(error instanceof TargetError)) throw error;
    }
  }

  async #flush(isLast: boolean): Promise<void> {
    const { backup } = this;
    const { catalog, repository, monitor } = this.#options;
    const [content, end, hashes] = [Buffer.concat(this.#batches), this.#received, this.#hashes];
    [this.#batches, this.#batchBytes] = [[], 0];
    this.#hasCapacity.wake();
    if (content.length > 0) {
      const run = backup.runs.find(({ id }) => id === catalog.id) ?? { id: catalog.id, files: 0 };
      const name = changesFile(backup, run.id, run.files + 1);
      const bytes = await this.#retry(() => repository.write(name, content));
      if (run.files === 0) backup.runs.push(run);
      run.files += 1;
      backup.storedBytes += bytes;
      monitor.writtenBytes.add(bytes);
    } else {
      const isRecent = end.completeMs - backup.end.completeMs < IDLE_SAVE_MS;
      const isSame = end.revision === backup.end.revision && hashes === backup.hashes;
      if (isRecent && isSame && !isLast) return;
    }
    backup.end = end;
    backup.hashes = hashes;
    if (catalog.backups.includes(backup)) await this.#retry(() => catalog.save());
  }

  async #retry<T>(write: () => Promise<T>): Promise<T> {
    const { signal } = this.#stopping;
    for (let failures = 0; ; failures += 1) {
      try {
        return await write();
      } catch (error) {
        if (!(error instanceof TargetError)) throw error;
        this.#options.monitor.failed("store", error);
        if (signal.aborted) throw error;
        await backOff(failures, BACKOFF_MAX_MS, signal);
      }
    }
  }
}

/**
 * Decides from one error of each member whether the stream is lost. A member that is down may have
 * the entries, but a long wait for it would leave new changes without a backup.
 */
function gapOf(errors: readonly EtcdError[], rounds: number): string | null {
  if (errors.every(({ code }) => code === "Unimplemented")) return "the endpoints now run etcd";
  const isLost = ({ code }: EtcdError) => code === "OutOfRange" || code === "FailedPrecondition";
  if (rounds < GAP_WAIT_ROUNDS && !errors.every(isLost)) return null;
  return errors.find(isLost)?.message ?? null;
}
