import { EtcdError } from "../../client/index.ts";
import { backoffMs } from "../../platform/sched/retry.ts";
import { pause } from "../common/pause.ts";
import { foreignClusterProblem, versionProblem } from "./admission.ts";
import { type Backup, changesFiles, isAhead, latestMs, link, manifestFile } from "./catalog.ts";
import { CatalogWriter } from "./catalog-writer.ts";
import { type CompareKeys, judgeGaps, retainedSinceMs } from "./gaps.ts";
import { addAnchor, relationAt, relationOf, relationUpTo } from "./history.ts";
import { confirmedRead, type Member, type Members, type Session } from "./members.ts";
import {
  INTERVALS_MAX,
  LOGIN_REMEDY,
  Monitor,
  type MonitorOptions,
  type Operation,
} from "./monitor.ts";
import { Recorder } from "./recorder.ts";
import { CATALOG, type Repository } from "./repository.ts";
import {
  BadSnapshotError,
  fetchHash,
  fetchKeyHash,
  newBackup,
  openEtcdSnapshot,
  openSkeinSnapshot,
  type OpenSnapshot,
  storeSnapshot,
  WATCH_LIMITS,
} from "./snapshot.ts";
import { BackupError, LOST_TARGET_REMEDY, TargetError } from "./target.ts";
import { verifyFiles } from "./verifier.ts";
import { Wakeup } from "./wakeup.ts";

/** How often the status key is written. Each write adds a revision to the cluster. */
const STATUS_INTERVAL_MS = 60_000;
/** How often the health is logged. */
const HEALTH_INTERVAL_MS = 5000;
/** How often all endpoints are asked for their cluster id. */
const SURVEY_INTERVAL_MS = 5000;
/** How often a backup that is starting checks whether it is ready. */
const READY_POLL_MS = 50;
/** The target is checked after this many flush intervals, for each page of an S3 listing. */
const CHECK_FLUSHES = 3;
const LISTING_PAGE_FILES = 1000;
/** The schedule follows the wall clock, which can jump, so it is read at least this often. */
const SLEEP_MAX_MS = 60_000;

export interface BackupServiceOptions extends MonitorOptions {
  readonly members: Members;
  readonly repository: Repository;
  /** 0 keeps all backups. */
  readonly retentionMs: number;
  /** 0 records no hashes. */
  readonly hashIntervalMs: number;
  /** The key that tells the doctor and the console about the last backup; empty for none. */
  readonly statusKey: string;
  /** Makes `run` end after one snapshot, and fail instead of trying again. */
  readonly isOnce?: boolean;
  /** The hexadecimal id of an unrelated cluster that may take over the target. */
  readonly newClusterId?: string;
  readonly compareKeys: CompareKeys;
}

interface Recording {
  readonly recorder: Recorder;
  /** Never rejects. */
  readonly ended: Promise<void>;
}

/** A backup that the catalog does not list yet, and its recording. */
interface StoredSnapshot {
  readonly backup: Backup;
  readonly next: Recording;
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
  readonly #surveyDue = new Wakeup();
  readonly #recordings = new Set<Recording>();
  /** The recording of the newest backup. */
  #current: Recording | null = null;
  /** Why the newest backup cannot be continued, or null. */
  #gap: string | null = null;
  /** Snapshots that members have begun to send since the last one that could be continued. */
  #downloads = 0;
  /** True while the newest backup needs an earlier key, which the operator may soon remove. */
  #needsEarlierKey = false;
  /** Why the snapshots of the cluster at the endpoints are refused, or null. */
  #refusal: string | null = null;
  /** Why the etcd that is being watched has snapshots that cannot be restored, or null. */
  #versionProblem: string | null = null;
  #isTargetReadable = true;
  #hashedMs = Date.now();
  #fatal: { readonly error: unknown } | null = null;

  private constructor(options: BackupServiceOptions, catalog: CatalogWriter) {
    this.#options = options;
    this.#catalog = catalog;
    this.monitor = new Monitor(
      options,
      () => catalog.saved,
      () => this.#obstacle(),
    );
  }

  /** Takes over the target. @throws BackupError if it cannot be read and written. */
  static async open(options: BackupServiceOptions): Promise<BackupService> {
    const service = new BackupService(
      options,
      await CatalogWriter.open(options.repository, retainedSinceMs(options)),
    );
    if (service.#catalog.isRebuilt) {
      const remedy = "Other files may be lost too. Run skeinutl backup verify.";
      options.logger.log("warn", "rebuilt a missing or damaged catalog", { remedy });
    }
    await service.#checkFiles();
    await service.#checkKeys();
    return service;
  }

  /**
   * Runs until `signal` is aborted, and then stores the changes that it has received. Calls
   * `onReady` once a backup can be restored and is being extended.
   * @throws BackupError if the cluster refuses the user at startup, if another process takes over
   * the target, or if the last changes cannot be stored.
   */
  async run(signal: AbortSignal, onReady = (): void => {}): Promise<void> {
    const stop = (): void => this.#stopping.abort();
    signal.addEventListener("abort", stop);
    if (signal.aborted) stop();
    this.#stopping.signal.addEventListener("abort", () => {
      for (const { recorder } of this.#recordings) recorder.stop();
    });
    const newest = this.#catalog.backups.at(-1);
    this.#checkClock();
    if (newest !== undefined && this.#gap === null) {
      this.#current = this.#record(newest, null);
      const fields = { backup: newest.id, revision: newest.end.revision };
      this.#options.logger.log("info", "continuing the last backup", fields);
    }
    const logging = setInterval(() => {
      if (!this.#options.isOnce) this.monitor.logHealth();
      else if (this.monitor.storeFailures > 0) this.#fail(onceError("the target cannot be used"));
      void this.#options.repository.keyCheck?.run(performance.now()).catch(this.#fail);
    }, HEALTH_INTERVAL_MS);
    const loops = [
      this.#options.isOnce ? this.#backUpOnce() : this.#schedule(),
      this.#watchTarget(),
      this.#verify(),
      this.#watchEndpoints(),
      this.#reportStatus(),
      this.#awaitReady(onReady),
    ];
    await Promise.all(loops.map((loop) => loop.catch(this.#fail)));
    clearInterval(logging);
    await Promise.all([...this.#recordings].map(({ ended }) => ended));
    if (this.#fatal !== null) throw this.#fatal.error;
    const error = this.#current?.recorder.storeError;
    if (error) throw new BackupError(`the last changes were not stored: ${error.message}`);
  }

  /** Waits for a cluster that is down, but not if it refuses the user. @throws BackupError */
  async #awaitReady(onReady: () => void): Promise<void> {
    const { signal } = this.#stopping;
    const { refusals } = this.monitor;
    while (!signal.aborted) {
      const recorder = this.#current?.recorder;
      const isListed = recorder?.backup.id === this.#catalog.saved?.id && this.#gap === null;
      if (isListed && recorder?.problem === null) return onReady();
      // A single refusal may come from a wrong endpoint.
      if (2 * refusals.size > this.#options.members.count) {
        throw new BackupError(`${refusals.values().next().value}. ${LOGIN_REMEDY}`);
      }
      await pause(READY_POLL_MS, signal);
    }
  }

  readonly #fail = (error: unknown): void => {
    this.#fatal ??= { error };
    this.#stopping.abort();
  };

  async #backUpOnce(): Promise<void> {
    if (!(await this.#beginBackup())) throw onceError("no snapshot was stored");
    if (!this.#current?.recorder.backup.isWatched) await this.#hash();
    if ((await this.#options.repository.damagedBase(this.#catalog.saved!)) !== null)
      throw new BackupError("the new snapshot is damaged when it is read back; check the target");
    await this.#writeStatus(INTERVALS_MAX * this.#options.snapshotIntervalMs);
    const isPruned = await this.#runOrReport("retention", () => this.#prune());
    if (!isPruned) throw onceError("the snapshot is stored, but old backups were not deleted");
    this.#stopping.abort();
  }

  async #schedule(): Promise<void> {
    const { signal } = this.#stopping;
    const { snapshotIntervalMs, hashIntervalMs } = this.#options;
    for (let attempts = 0; !signal.aborted;) {
      const gap = this.#current?.recorder.gap ?? null;
      if (gap !== null) this.#noteGap(gap);
      this.#checkClock();
      const ageMs = Date.now() - (this.#catalog.backups.at(-1)?.start.completeMs ?? 0);
      const isDue = this.#gap !== null || this.#needsEarlierKey;
      const snapshotInMs = isDue ? 0 : snapshotIntervalMs - ageMs;
      const hashes = hashIntervalMs > 0 && this.#current !== null;
      const hashInMs = hashes ? this.#hashedMs + hashIntervalMs - Date.now() : Infinity;
      if (snapshotInMs <= 0) {
        if (this.#downloads > 0) await pause(backoffMs("snapshot", this.#downloads), signal);
        else if (attempts > 0) await pause(backoffMs("connection", attempts), signal);
        const isStored = await this.#beginBackup();
        attempts = isStored ? 0 : attempts + 1;
        // The keys of a watch have just been read.
        if (isStored && this.#current?.recorder.backup.isWatched) this.#hashedMs = Date.now();
        else if (isStored) await this.#hash();
        if (isStored && !this.#current?.recorder.gap) this.#downloads = 0;
        // Only a download shows that the endpoints belong to the target's cluster.
        if (isStored || this.#downloads > 0)
          await this.#runOrReport("retention", () => this.#prune());
      } else if (hashInMs <= 0) await this.#hash();
      else await this.#scheduleDue.wait(Math.min(snapshotInMs, hashInMs, SLEEP_MAX_MS), signal);
    }
  }

  #noteGap(reason: string): void {
    if (this.#gap !== null) return;
    this.#gap = reason;
    this.monitor.gaps.add(1);
    const text = "the last backup cannot be continued; taking a new snapshot";
    this.#options.logger.log("warn", text, { reason });
    this.#scheduleDue.wake();
  }

  /** Notes a gap if this host's clock has gone back, as the times of a backup must be in order. */
  #checkClock(): void {
    const newest = this.#catalog.backups.at(-1);
    if (newest === undefined) return;
    // The other times come from the members' clocks, which a new snapshot would not correct.
    const ownMs = newest.isWatched ? latestMs(newest) : newest.start.completeMs;
    if (!isAhead(ownMs, Date.now())) return;
    this.#noteGap(
      `it is dated ${new Date(ownMs).toISOString()}; this host's clock is or was wrong`,
    );
  }

  #obstacle(): string | null {
    const { saved, backups } = this.#catalog;
    const { members, repository } = this.#options;
    const problem =
      members.problem ??
      this.#refusal ??
      this.#versionProblem ??
      repository.keyCheck?.problem ??
      null;
    if (problem !== null) return problem;
    if (this.#gap !== null) return `the last backup cannot be continued: ${this.#gap}`;
    if (!this.#isTargetReadable) return "the target cannot be read";
    const newest = backups.at(-1);
    if (newest?.followsGap && newest.id !== saved?.id) return "the new snapshot is not listed yet";
    return this.#current?.recorder.problem ?? null;
  }

  /** Notices an endpoint of another cluster, before an outage makes the backup use it. */
  async #watchEndpoints(): Promise<void> {
    const { signal } = this.#stopping;
    while (!signal.aborted) {
      const newest = this.#catalog.backups.at(-1);
      if (newest !== undefined) await this.#options.members.survey(newest.clusterId, signal);
      if (newest?.isWatched) await this.#checkVersion();
      else this.#versionProblem = null;
      await this.#surveyDue.wait(SURVEY_INTERVAL_MS, signal);
    }
  }

  /** Notices an upgrade of etcd hours before the next snapshot would. */
  async #checkVersion(): Promise<void> {
    const [member] = this.#options.members.inTurn();
    if (member === undefined) return;
    const signal = AbortSignal.any([
      this.#stopping.signal,
      AbortSignal.timeout(SURVEY_INTERVAL_MS),
    ]);
    try {
      this.#versionProblem = await versionProblem({ client: member.client, signal });
    } catch (error) {
      // The recorder reports a member that does not answer.
      if (!(error instanceof EtcdError)) throw error;
    }
  }

  async #verify(): Promise<void> {
    const { repository, flushIntervalMs, isOnce } = this.#options;
    if (isOnce) return;
    await verifyFiles({
      target: repository.target,
      flushIntervalMs,
      signal: this.#stopping.signal,
      newest: () => this.#catalog.saved,
      attempt: (read) => this.#runOrReport("store", read),
      onDamage: (backup, name) => this.#noteDamage(backup, `${name} is damaged`),
    });
  }

  #noteDamage({ id }: Backup, reason: string): void {
    this.monitor.unrestorableId = id;
    if (id === this.#catalog.backups.at(-1)?.id) this.#noteGap(reason);
  }

  /** Notices lost files, and makes room on a target that may be full. */
  async #watchTarget(): Promise<void> {
    const { signal } = this.#stopping;
    for (let failures = 0; ;) {
      const { saved } = this.#catalog;
      const pages = 1 + (saved === null ? 0 : changesFiles(saved).length) / LISTING_PAGE_FILES;
      const pauseMs = CHECK_FLUSHES * this.#options.flushIntervalMs * pages;
      await new Wakeup().wait(Math.min(pauseMs, SLEEP_MAX_MS), signal);
      if (signal.aborted) return;
      this.#isTargetReadable = await this.#runOrReport("store", () => this.#checkFiles());
      if (!this.#isTargetReadable || failures === this.monitor.storeFailures) continue;
      failures = this.monitor.storeFailures;
      await this.#runOrReport("retention", () => this.#prune());
    }
  }

  /** Notes a gap if the newest backup has lost a file. @throws TargetError */
  async #checkFiles(): Promise<void> {
    const { repository } = this.#options;
    const { saved } = this.#catalog;
    if (saved === null || (await repository.missingFiles(saved)).length === 0) return;
    // All files seem to be lost while a mount is gone, and it can come back at any moment.
    if ((await repository.target.get(CATALOG)) === null) {
      const { location } = repository.target;
      throw new TargetError(`${location} has lost its files; ${LOST_TARGET_REMEDY}`);
    }
    const [missing] = await repository.missingFiles(saved);
    if (missing !== undefined) this.#noteDamage(saved, `${missing} is missing`);
  }

  /** Notes a gap if the given keys cannot open the newest backup. @throws TargetError */
  async #checkKeys(): Promise<void> {
    const { repository } = this.#options;
    const { saved } = this.#catalog;
    if (saved === null || !repository.isEncrypted) return;
    const given = repository.keyIds;
    const needed = await repository.neededKeyIds(saved);
    this.#needsEarlierKey = needed.some((id) => id !== given[0]);
    const missing = needed.find((id) => !given.includes(id));
    if (missing === undefined) return;
    this.#noteDamage(saved, `it needs the key ${missing}, which was not given`);
  }

  /** Stores and lists a snapshot, from a member that runs Skein if possible. False if it fails. */
  async #beginBackup(): Promise<boolean> {
    const { logger } = this.#options;
    const previous = structuredClone(this.#catalog.backups.at(-1));
    const withoutStream: Member[] = [];
    let stored = await this.#onAnyMember("snapshot", async (session, member) => {
      // Before the snapshot, so that a refused cluster is not asked for one again and again.
      await this.#admit(session, (await confirmedRead(session)).header.clusterId.toString(16));
      const snapshot = await openSkeinSnapshot(session);
      if (snapshot === null) withoutStream.push(member);
      return snapshot && this.#store(session, member, snapshot, previous);
    });
    if (stored === null && withoutStream.length > 0) {
      const store = async (session: Session, member: Member): Promise<StoredSnapshot> => {
        this.#refuseFor(await versionProblem(session));
        return this.#store(session, member, await openEtcdSnapshot(session), previous);
      };
      stored = await this.#onAnyMember("snapshot", store, withoutStream);
      if (stored !== null)
        logger.log("info", "the cluster runs etcd; following a watch", { limits: WATCH_LIMITS });
    }
    if (stored === null) return false;
    const { backup, next } = stored;
    await this.#publish(backup, next);
    if (this.#catalog.saved?.id !== backup.id) return false;
    const fields = { backup: backup.id, revision: backup.start.revision };
    logger.log("info", "stored a snapshot", { ...fields, bytes: backup.databaseBytes });
    return true;
  }

  /** @throws BadSnapshotError unless this cluster may provide the next backup; EtcdError. */
  async #admit(session: Session, clusterId: string): Promise<void> {
    const { members, newClusterId } = this.#options;
    const { backups } = this.#catalog;
    const known = backups.at(-1)?.clusterId ?? clusterId;
    if (clusterId === known) return;
    const wanted = await members.survey(known, session.signal);
    if (wanted !== null && wanted !== clusterId) {
      throw new BadSnapshotError(`the member is of the cluster ${clusterId}, not ${wanted}`);
    }
    if (clusterId === newClusterId) return;
    this.#refuseFor(await foreignClusterProblem(session, clusterId, backups));
  }

  #refuseFor(problem: string | null): void {
    if (problem === null) return;
    this.#refusal = problem;
    throw new BadSnapshotError(problem);
  }

  /** Writes the folder of a new backup. @throws EtcdError, TargetError, BadSnapshotError. */
  async #store(
    session: Session,
    member: Member,
    snapshot: OpenSnapshot,
    previous: Backup | undefined,
  ): Promise<StoredSnapshot> {
    const { repository } = this.#options;
    await this.#admit(session, snapshot.clusterId);
    const backup = newBackup(snapshot, this.#gap !== null);
    this.#catalog.begunId = backup.id;
    this.#downloads += 1;
    // Both read the log at once, because it could be purged before a large snapshot is stored.
    const next = this.#record(backup, member, snapshot.keys);
    const relating = relationOf(session, previous, backup, this.#current?.recorder.received);
    relating.catch(() => {});
    try {
      const bytes = await storeSnapshot(repository, backup, snapshot.chunks, session.progressed);
      backup.storedBytes += bytes;
      this.monitor.writtenBytes.add(bytes);
      if (previous !== undefined) link(backup, previous, await relating);
      if (!backup.isWatched && backup.start.checksum === 0) await addAnchor(session);
      const manifest: Backup = { ...backup, end: snapshot.end, runs: [] };
      await repository.write(manifestFile(backup), Buffer.from(JSON.stringify(manifest)));
      return { backup, next };
    } catch (error) {
      next.recorder.stop();
      await next.ended;
      this.#catalog.begunId = null;
      throw error;
    }
  }

  async #publish(backup: Backup, next: Recording): Promise<void> {
    const { signal } = this.#stopping;
    const previous = this.#current;
    this.#current = next;
    this.#gap = null;
    this.#refusal = null;
    this.#needsEarlierKey = false;
    this.#catalog.backups.push(backup);
    for (
      let failures = 0;
      !(await this.#runOrReport("store", () => this.#catalog.save()));
      failures++
    ) {
      if (signal.aborted) return;
      await pause(backoffMs("snapshot", failures), signal);
    }
    this.#statusDue.wake();
    this.#surveyDue.wake();
    const wasWatched = previous?.recorder.backup.isWatched;
    const hasLostStream = backup.isWatched && !wasWatched;
    if (hasLostStream || backup.followsGap || backup.history === backup.id)
      previous?.recorder.stop();
    else previous?.recorder.finishAt(wasWatched ? backup.start.revision : backup.start.index);
    await previous?.ended;
  }

  #record(backup: Backup, source: Member | null, keys: OpenSnapshot["keys"] = null): Recording {
    const { monitor } = this;
    const recorder = new Recorder(
      { ...this.#options, catalog: this.#catalog, monitor },
      backup,
      keys,
    );
    const ended = recorder
      .run(source)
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

  /** Fetches a hash, and adds it to the newest backup if the member has that backup's history. */
  async #hash(): Promise<void> {
    const recorder = this.#current?.recorder;
    if (this.#options.hashIntervalMs === 0 || recorder === undefined) return;
    await this.#onAnyMember("hash", async (session) => {
      if (recorder.backup.isWatched) return this.#compareKeys(session, recorder);
      const hash = await (recorder.backup.isSharded ? fetchKeyHash(session) : fetchHash(session));
      const relation = await relationUpTo(session, recorder.backup.clusterId, recorder.received, 0);
      if (hash !== null && relation === "same") recorder.addHash(hash);
    });
    this.#hashedMs = Date.now();
  }

  /** Finds events that a member's watch has lost. */
  async #compareKeys(session: Session, recorder: Recorder): Promise<void> {
    const { received, backup } = recorder;
    if ((await relationAt(session, backup.clusterId, received)) !== "other") return;
    recorder.stop();
    this.#noteGap(`the cluster differs from the backup at revision ${received.revision}`);
  }

  async #prune(): Promise<void> {
    const { logger } = this.#options;
    // A process that was given another cluster's target must not apply its own --retention there.
    if (this.#stopping.signal.aborted || this.#refusal !== null) return;
    const sinceMs = retainedSinceMs(this.#options);
    await judgeGaps([...this.#catalog.backups], sinceMs, this.#options);
    const backups = await this.#catalog.prune(sinceMs, (file) => {
      logger.log("warn", "a file is missing or damaged, so an older backup may be kept", { file });
    });
    if (backups.length > 0) logger.log("info", "deleted old or unfinished backups", { backups });
  }

  async #reportStatus(): Promise<void> {
    const { signal } = this.#stopping;
    while (!this.#options.isOnce) {
      await this.#statusDue.wait(STATUS_INTERVAL_MS, signal);
      if (signal.aborted) return;
      // The doctor and the console report a status that is not renewed as overdue.
      if (this.monitor.problem(Date.now()) !== null) continue;
      await this.#writeStatus(this.monitor.ageMaxMs + STATUS_INTERVAL_MS);
    }
  }

  /** The backup is overdue once it is older than `ageMaxMs`. */
  async #writeStatus(ageMaxMs: number): Promise<void> {
    const { statusKey, repository } = this.#options;
    const newest = this.#catalog.saved;
    // A backup of etcd writes nothing to the cluster.
    if (statusKey === "" || !newest || newest.isWatched) return;
    const status = JSON.stringify({
      target: repository.target.location,
      time: new Date(newest.end.completeMs),
      revision: newest.end.revision,
      lateAfter: new Date(newest.end.completeMs + ageMaxMs),
    });
    await this.#onAnyMember("status", (session) =>
      session.client.kv.put(statusKey, status, { signal: session.signal }),
    );
  }

  /**
   * Tries `work` on the members in turn, until one gives a result other than null. Reports each
   * failure. Resolves with null if there is no result.
   */
  async #onAnyMember<T>(
    operation: Operation,
    work: (session: Session, member: Member) => Promise<T | null>,
    candidates = this.#options.members.inTurn(),
  ): Promise<T | null> {
    const { signal } = this.#stopping;
    for (const member of candidates) {
      try {
        const result = await this.#options.members.attempt(member, signal, (session) =>
          work(session, member),
        );
        if (result !== null) return result;
      } catch (error) {
        this.#report(operation, error, member.endpoint);
        if (error instanceof TargetError) break;
      }
    }
    return null;
  }

  /** Resolves with false after a failure that may pass. */
  async #runOrReport(operation: Operation, work: () => Promise<unknown>): Promise<boolean> {
    try {
      await work();
      return true;
    } catch (error) {
      this.#report(operation, error);
      return false;
    }
  }

  /** Reports a failure that may pass. @throws any other `error`. */
  #report(operation: Operation, error: unknown, endpoint?: string): void {
    const mayPass = [EtcdError, TargetError, BadSnapshotError].some((c) => error instanceof c);
    if (!mayPass) throw error;
    if (!this.#stopping.signal.aborted) this.monitor.failed(operation, error as Error, endpoint);
  }
}

function onceError(outcome: string): BackupError {
  return new BackupError(`${outcome}; the warnings above give the reason`);
}
