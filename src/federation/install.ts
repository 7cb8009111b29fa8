/** Turns a complete seed into this member's next database. Every member does that by itself. */
import type { Sliced } from "../base/sliced.ts";
import { copyOfSpan } from "../base/span.ts";
import { assert } from "../base/assert.ts";
import { POLL_MS } from "../platform/sched/retry.ts";
import type { Backend } from "../storage/backend/backend.ts";
import { type BoltBackend, openingBolt } from "../storage/bolt/tree/bolt-backend.ts";
import { writeConsistentIndex } from "../storage/schema/consistent-index.ts";
import { deleteEntry, readEntry, writeEntry } from "../storage/schema/entry.ts";
import { clearMembers } from "../storage/schema/members.ts";
import { readSettings, writeSettings } from "../storage/schema/settings.ts";
import { FEDERATION } from "../proto/features.ts";
import type { Context } from "./context.ts";
import { writingReport } from "./divergence.ts";
import { chunkPlace, readStored, writeStored } from "./records.ts";
import { forkOf, mayInstall } from "./history.ts";

/** The number of chunks between two syncs, about 4 MB. A sync blocks the event loop. */
const SYNC_CHUNKS = 16;
/** The records, besides the members, that describe one cluster. A seed does not replace them. */
const LOCAL_RECORDS = [
  { bucket: "cluster", key: "clusterVersion" },
  { bucket: "cluster", key: "downgrade" },
  { bucket: "meta", key: "confState" },
  { bucket: "meta", key: "storageVersion" },
] as const;

/**
 * Invariant: no entry is applied meanwhile, so the new database has the same consistent index on
 * every member. After a crash the old one is still there, and the work begins again.
 */
export class Installer {
  readonly #context: Context;
  readonly #onFatal: (error: Error) => void;
  readonly #temporary: string;
  #work: Sliced<boolean> | null = null;
  #next: BoltBackend | null = null;
  #isStopped = false;

  constructor(context: Context, onFatal: (error: Error) => void) {
    this.#context = context;
    this.#onFatal = onFatal;
    this.#temporary = `${context.host.seedPath}.part`;
  }

  update(): void {
    const { state, platform } = this.#context;
    if (!state.isBlocked || this.#work !== null) return;
    this.#work = this.#building();
    platform.scheduler.run(
      this.#work,
      (isUsable) => this.#finish(isUsable),
      (error) => this.#onFatal(error as Error),
    );
  }

  stop(): void {
    this.#isStopped = true;
    this.#work?.return(false);
    if (this.#next?.isIdle === true) this.#next.close();
    this.#next = null;
  }

  /** Returns false if the seed must not be installed. */
  *#building(): Sliced<boolean> {
    const { platform, state, host } = this.#context;
    const own = state.stored!;
    yield* this.#writing(own.seed!.chunks);
    const { disk } = platform;
    const next = yield* openingBolt({ disk, path: this.#temporary, onFailure: this.#onFatal });
    this.#next = next;
    const theirs = readSettings(next).features.includes(FEDERATION) ? readStored(next) : null;
    if (theirs?.shared === undefined || !mayInstall(own.shared, theirs.id, theirs.shared))
      return false;
    const fork = forkOf(own.shared, theirs.shared);
    const revision = Math.min(fork.revision, own.difference?.afterRevision || Infinity);
    yield* writingReport(this.#context, { ...fork, revision }, next);
    copyLocalRecords(host.storage.backend, next);
    const cursor = own.seed!.position;
    writeStored(next, {
      ...own,
      shared: theirs.shared,
      cursor,
      seed: undefined,
      fence: undefined,
      difference: undefined,
      agreedRevision: 0,
    });
    writeConsistentIndex(next, host.storage.committer.applied);
    next.commit();
    return true;
  }

  *#writing(chunks: number): Sliced<void> {
    const { platform, host } = this.#context;
    const { disk } = platform;
    if (disk.existsSync(this.#temporary)) disk.unlinkSync(this.#temporary);
    const file = disk.openSync(this.#temporary, { write: true, create: true });
    try {
      for (let index = 0, offset = 0; index < chunks; index += 1) {
        const chunk = readEntry(host.storage.backend, chunkPlace(index));
        assert(chunk !== null, "federation: a chunk of the seed is missing");
        disk.writeSync(file, chunk, offset);
        offset += chunk.length;
        if ((index + 1) % SYNC_CHUNKS === 0) disk.syncSync(file);
        yield;
      }
    } finally {
      disk.closeSync(file);
    }
  }

  #finish(isUsable: boolean): void {
    if (this.#isStopped) return;
    const { platform, state, host, wake } = this.#context;
    const { disk, clock, logger } = platform;
    if (!this.#next!.isIdle)
      return void clock.startTimer(POLL_MS.disk, () => this.#finish(isUsable));
    this.#next!.close();
    this.#next = null;
    if (isUsable) {
      disk.renameSync(this.#temporary, host.seedPath);
      logger.log("info", "installing the primary's database");
      return host.replaceDatabase();
    }
    disk.unlinkSync(this.#temporary);
    logger.log(
      "warn",
      "dropped a seed that is older than this standby's data, or of another cluster",
    );
    this.#work = null;
    state.rejectSeed();
    wake();
  }
}

function copyLocalRecords(from: Backend, to: Backend): void {
  const settings = readSettings(to);
  clearMembers(to);
  for (const bucket of ["members", "members_removed"] as const) {
    const cursor = from.cursor(bucket);
    while (cursor.next()) to.put(bucket, copyOfSpan(cursor.key), copyOfSpan(cursor.value));
  }
  writeSettings(to, settings);
  for (const place of LOCAL_RECORDS) {
    const value = readEntry(from, place);
    if (value === null) deleteEntry(to, place);
    else writeEntry(to, place, value);
  }
}
