import { type Client, EtcdError } from "../../client/index.ts";
import { type Backup, historyOf, manifestFile, newBackupId, type SourceHash } from "./catalog.ts";
import { CatalogWriter } from "./catalog-writer.ts";
import { Monitor, type MonitorOptions, type Operation } from "./monitor.ts";
import { Recorder } from "./recorder.ts";
import type { Repository } from "./repository.ts";
import {
  BadSnapshotError,
  fetchHash,
  openEtcdSnapshot,
  openSkeinSnapshot,
  type OpenSnapshot,
  storeSnapshot,
} from "./snapshot.ts";
import { TargetError } from "./target.ts";
import { backOff, Wakeup } from "./wakeup.ts";

/** How often the status key is written. Each write adds a revision to the cluster. */
const STATUS_INTERVAL_MS = 60_000;
/** The longest pause between snapshots that fail, or that end in a gap at once. */
const SNAPSHOT_BACKOFF_MAX_MS = 60_000;
/** The schedule follows the wall clock, which can jump, so it is read at least this often. */
const SLEEP_MAX_MS = 60_000;

export interface BackupServiceOptions extends MonitorOptions {
  /** One client for each endpoint, because a snapshot and a stream concern one member. */
  readonly members: readonly Client[];
  readonly repository: Repository;
  /** 0 keeps all backups. */
  readonly retentionMs: number;
  /** 0 records no hashes. */
  readonly hashIntervalMs: number;
  /** The key that tells the console about the last backup; empty for none. */
  readonly statusKey: string;
}

interface Recording {
  readonly recorder: Recorder;
  /** Never rejects. */
  readonly ended: Promise<void>;
}

/**
 * `skein backup`: begins a new backup on a schedule and after a gap, and extends the newest.
 *
 * Invariant: the catalog lists a backup only when its whole snapshot is stored.
 * Invariant: a backup is extended until its successor is listed, so that they overlap.
 */
export class BackupService {
  readonly monitor: Monitor;
  readonly #options: BackupServiceOptions;
  readonly #catalog: CatalogWriter;
  readonly #stopping = new AbortController();
  readonly #scheduleDue = new Wakeup();
  readonly #statusDue = new Wakeup();
  readonly #recordings = new Set<Recording>();
  /** The recording of the newest backup. */
  #current: Recording | null = null;
  /** The newest backup cannot be continued. */
  #hasGap = false;
  /** The member to use first. */
  #member = 0;
  #hashedMs = Date.now();
  #fatal: { readonly error: unknown } | null = null;

  private constructor(options: BackupServiceOptions, catalog: CatalogWriter) {
    this.#options = options;
    this.#catalog = catalog;
    this.monitor = new Monitor(options, () => catalog.saved);
  }

  /** Takes over the target. @throws BackupError if it cannot be read and written. */
  static async open(options: BackupServiceOptions): Promise<BackupService> {
    const service = new BackupService(options, await CatalogWriter.open(options.repository));
    const { saved: newest, isRebuilt } = service.#catalog;
    if (isRebuilt) {
      const remedy = "Other files may be lost too. Run skeinutl backup verify.";
      options.logger.log("warn", "rebuilt a missing or damaged catalog", { remedy });
    }
    const [missing] = newest === null ? [] : await options.repository.missingFiles(newest);
    if (missing !== undefined) service.#noteGap(`${missing} is missing`);
    return service;
  }

  /**
   * Runs until `signal` is aborted, and then stores the changes that it has received.
   * @throws BackupError if another process takes over the target.
   */
  async run(signal: AbortSignal): Promise<void> {
    const stop = (): void => this.#stopping.abort();
    signal.addEventListener("abort", stop);
    if (signal.aborted) stop();
    this.#stopping.signal.addEventListener("abort", () => {
      for (const { recorder } of this.#recordings) recorder.stop();
    });
    const newest = this.#catalog.backups.at(-1);
    if (newest?.hasChanges === true && !this.#hasGap) {
      this.#current = this.#record(newest);
      const fields = { backup: newest.id, revision: newest.end.revision };
      this.#options.logger.log("info", "continuing the last backup", fields);
    }
    await Promise.all([this.#schedule().catch(this.#fail), this.#reportStatus().catch(this.#fail)]);
    await Promise.all([...this.#recordings].map(({ ended }) => ended));
    if (this.#fatal !== null) throw this.#fatal.error;
  }

  readonly #fail = (error: unknown): void => {
    this.#fatal ??= { error };
    this.#stopping.abort();
  };

  async #schedule(): Promise<void> {
    const { signal } = this.#stopping;
    const { snapshotIntervalMs, hashIntervalMs } = this.#options;
    for (let attempts = 0; !signal.aborted;) {
      const gap = this.#current?.recorder.gap ?? null;
      if (gap !== null && !this.#hasGap) this.#noteGap(gap);
      const ageMs = Date.now() - (this.#catalog.backups.at(-1)?.start.completeMs ?? 0);
      const snapshotInMs = this.#hasGap ? 0 : snapshotIntervalMs - ageMs;
      const hashes = hashIntervalMs > 0 && this.#current !== null;
      const hashInMs = hashes ? this.#hashedMs + hashIntervalMs - Date.now() : Infinity;
      if (snapshotInMs <= 0) {
        if (attempts > 0) await backOff(attempts, SNAPSHOT_BACKOFF_MAX_MS, signal);
        const isStored = await this.#attempt("snapshot", () => this.#beginBackup());
        if (!isStored) this.#member += 1;
        attempts = isStored && !this.#current?.recorder.gap ? 0 : attempts + 1;
        await this.#attempt("retention", () => this.#prune());
      } else if (hashInMs <= 0) await this.#hash();
      else await this.#scheduleDue.wait(Math.min(snapshotInMs, hashInMs, SLEEP_MAX_MS), signal);
    }
  }

  #noteGap(reason: string): void {
    this.#hasGap = true;
    this.monitor.gaps.add(1);
    const text = "the last backup cannot be continued; taking a new snapshot";
    this.#options.logger.log("warn", text, { reason });
  }

  async #beginBackup(): Promise<void> {
    const { repository, logger } = this.#options;
    // Before the snapshot, so that both this backup and the previous one reach its revision.
    const hash = this.#catalog.saved?.hasChanges === false ? null : await this.#hash();
    const previous = structuredClone(this.#catalog.backups.at(-1));
    const download = new AbortController();
    let next: Recording | null = null;
    let backup: Backup;
    try {
      const signal = AbortSignal.any([download.signal, this.#stopping.signal]);
      const { chunks, ...snapshot } = await this.#openSnapshot(signal);
      const hashes = hash !== null && snapshot.hasChanges ? [hash] : [];
      backup = newBackup({ ...snapshot, hashes, followsGap: this.#hasGap }, previous);
      // At once, because the log could be purged before a large snapshot is stored.
      if (backup.hasChanges) next = this.#record(backup);
      const bytes = await storeSnapshot(repository, backup, chunks);
      backup.storedBytes += bytes;
      this.monitor.writtenBytes.add(bytes);
      const manifest: Backup = { ...backup, end: backup.start, runs: [], hashes };
      await repository.write(manifestFile(backup), Buffer.from(JSON.stringify(manifest)));
    } catch (error) {
      next?.recorder.stop();
      await next?.ended;
      throw error;
    } finally {
      download.abort();
    }
    await this.#publish(backup, next);
    const fields = { backup: backup.id, revision: backup.start.revision };
    logger.log("info", "stored a snapshot", { ...fields, bytes: backup.databaseBytes });
  }

  async #publish(backup: Backup, next: Recording | null): Promise<void> {
    const { signal } = this.#stopping;
    const previous = this.#current;
    [this.#current, this.#hasGap] = [next, false];
    this.#catalog.backups.push(backup);
    for (
      let failures = 0;
      !(await this.#attempt("store", () => this.#catalog.save()));
      failures++
    ) {
      if (signal.aborted) return;
      await backOff(failures, SNAPSHOT_BACKOFF_MAX_MS, signal);
    }
    this.#statusDue.wake();
    if (next === null) previous?.recorder.stop();
    else previous?.recorder.finishAt(backup.start.index);
    await previous?.ended;
  }

  /** Prefers a member that runs Skein. */
  async #openSnapshot(signal: AbortSignal): Promise<OpenSnapshot> {
    const { members, logger } = this.#options;
    let [etcd, failure]: [Client | null, unknown] = [null, null];
    for (let left = members.length; left > 0; left -= 1, this.#member += 1) {
      try {
        const snapshot = await openSkeinSnapshot(this.#client, signal);
        if (snapshot !== null) return snapshot;
        etcd ??= this.#client;
      } catch (error) {
        if (!(error instanceof EtcdError)) throw error;
        failure = error;
      }
    }
    if (etcd === null) throw failure;
    const loss = "A restore loses the writes since the last snapshot; see --snapshot-interval.";
    const text = "etcd and sharded clusters have no change stream; taking snapshots only";
    logger.log("warn", text, { loss });
    return openEtcdSnapshot(etcd, signal);
  }

  get #client(): Client {
    const { members } = this.#options;
    return members[this.#member % members.length]!;
  }

  #record(backup: Backup): Recording {
    const { monitor } = this;
    const recorder = new Recorder({ ...this.#options, catalog: this.#catalog, monitor }, backup);
    const ended = recorder
      .run(this.#member)
      .catch(this.#fail)
      .finally(() => {
        this.#recordings.delete(recording);
        this.#scheduleDue.wake();
      });
    const recording = { recorder, ended };
    this.#recordings.add(recording);
    if (this.#stopping.signal.aborted) recorder.stop();
    return recording;
  }

  /** Fetches a hash, and adds it to the newest backup. */
  async #hash(): Promise<SourceHash | null> {
    if (this.#options.hashIntervalMs === 0) return null;
    const { signal } = this.#stopping;
    let hash: SourceHash | null = null;
    await this.#onAnyMember("hash", async (member) => (hash = await fetchHash(member, signal)));
    this.#hashedMs = Date.now();
    if (hash !== null) this.#current?.recorder.addHash(hash);
    return hash;
  }

  async #prune(): Promise<void> {
    const { retentionMs, logger } = this.#options;
    if (this.#stopping.signal.aborted) return;
    const backups = await this.#catalog.prune(retentionMs === 0 ? 0 : Date.now() - retentionMs);
    if (backups.length > 0) logger.log("info", "deleted old or unfinished backups", { backups });
  }

  async #reportStatus(): Promise<void> {
    const { statusKey, repository } = this.#options;
    const { signal } = this.#stopping;
    while (statusKey !== "") {
      await this.#statusDue.wait(STATUS_INTERVAL_MS, signal);
      if (signal.aborted) return;
      const newest = this.#catalog.saved;
      // etcd has no console.
      if (newest?.hasChanges !== true) continue;
      const status = JSON.stringify({
        target: repository.target.location,
        time: new Date(newest.end.completeMs),
        revision: newest.end.revision,
        lateAfter: new Date(newest.end.completeMs + this.monitor.ageMaxMs + STATUS_INTERVAL_MS),
      });
      await this.#onAnyMember("status", (member) => member.kv.put(statusKey, status, { signal }));
    }
  }

  /** Tries the members in turn, and reports a failure if `call` succeeds on none. */
  async #onAnyMember(operation: Operation, call: (member: Client) => Promise<unknown>) {
    const { members } = this.#options;
    const first = this.#member;
    const from = (at: number): Promise<unknown> =>
      call(members[(first + at) % members.length]!).catch((error: unknown) => {
        if (at + 1 === members.length || !(error instanceof EtcdError)) throw error;
        return from(at + 1);
      });
    await this.#attempt(operation, () => from(0));
  }

  /** Resolves with false after a failure that may pass. */
  async #attempt(operation: Operation, work: () => Promise<unknown>): Promise<boolean> {
    try {
      await work();
      return true;
    } catch (error) {
      const mayPass = [EtcdError, TargetError, BadSnapshotError].some((c) => error instanceof c);
      if (!mayPass) throw error;
      if (!this.#stopping.signal.aborted) this.monitor.failed(operation, error as Error);
      return false;
    }
  }
}

function newBackup(
  known: Pick<Backup, "clusterId" | "hasChanges" | "start" | "hashes" | "followsGap">,
  previous: Backup | undefined,
): Backup {
  const empty = { snapshotFiles: 0, databaseBytes: 0, storedBytes: 0, runs: [] };
  const backup = { id: newBackupId(known.start.completeMs), ...known, end: known.start, ...empty };
  return { ...backup, history: historyOf(previous, backup) };
}
