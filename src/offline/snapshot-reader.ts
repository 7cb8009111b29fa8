// Reads the keys of a snapshot file, or of a copy of a member's database, without changing it.

import { assert } from "../base/assert.ts";
import { newSpan } from "../base/span.ts";
import type { FileId } from "../platform/disk.ts";
import { decodeKeyValue, type KeyValue } from "../proto/gen/mvccpb.ts";
import { readOrigin } from "../shards/store/origin.ts";
import { readCompactionMarks } from "../state/mvcc/store/compaction.ts";
import { openStore } from "../state/mvcc/store/kv-store.ts";
import { rebuildIndex } from "../state/mvcc/store/restore.ts";
import type { KvStore } from "../state/mvcc/store/store.ts";
import { FIRST_REVISION } from "../state/mvcc/types.ts";
import { META_PAGE_BYTES, readMeta } from "../storage/bolt/pages/meta.ts";
import { newestMeta } from "../storage/bolt/pages/newest-meta.ts";
import { BucketTrees } from "../storage/bolt/tree/bucket-trees.ts";
import { CountedPages, ScannedPages } from "../storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../storage/restore/read-only-backend.ts";
import type { SnapshotReport } from "../storage/restore/snapshot-check.ts";
import { SnapshotFileError } from "../storage/restore/snapshot-file.ts";
import { isBadSector, type OpenFile } from "../storage/salvage/damaged-pages.ts";
import { type Salvage, salvage } from "../storage/salvage/salvage.ts";
import { SchemaError } from "../storage/schema/error.ts";
import { readSchema, type SchemaState } from "../storage/schema/open-schema.ts";
import { ToolError } from "../base/terminal/exit.ts";
import type { ProgressBar } from "../base/terminal/progress.ts";
import { checkWithProgress } from "./check.ts";
import { DAMAGE_REMEDY, toolErrorOf } from "./failure.ts";
import { openLocked, refuseSharded } from "./open-database.ts";
import { openSource, type Source, type SourceRequest } from "./source/open-source.ts";
import { PrivateFile } from "./source/private-file.ts";
import { warnOfQueue } from "./standby-queue.ts";
import { newProgress, type World } from "./world.ts";

/** Another reader holds the lock only for a moment, and a server holds it for good. */
const LOCK_TIMEOUT_MS = 1000;

/** One stored put or deletion. */
export interface StoredChange {
  readonly isDeletion: boolean;
  /** A deletion has only `key` and `modRevision`. */
  readonly kv: KeyValue;
}

/** Yields all changes of a store, oldest first. The bytes of each are valid until the next one. */
export function* storedChanges(
  cursor: ReturnType<KvStore["newChangeCursor"]>,
): Generator<StoredChange> {
  while (cursor.next()) {
    const { bytes, start, end } = cursor.value;
    const kv = decodeKeyValue(bytes, start, end);
    kv.modRevision = cursor.main;
    // A change of the empty key only marks a revision, as after `--bump-revision`.
    if (kv.key.length > 0) yield { isDeletion: cursor.isTombstone, kv };
  }
}

/** Yields a range at a revision that the store has. The bytes are valid until the next key. */
export function* storedRange(
  store: KvStore,
  { key, rangeEnd }: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array },
  revision: number,
): Generator<KeyValue> {
  const cursor = store.newCursor();
  const entry = newSpan();
  cursor.open({ key: newSpan(key), end: newSpan(rangeEnd) }, revision);
  while (cursor.next()) {
    assert(store.readKeyValue(cursor, entry), "nothing compacts this store");
    yield decodeKeyValue(entry.bytes, entry.start, entry.end);
  }
  assert(!cursor.isPaused && !cursor.isCompacted, "the cursor has reached the range's end");
}

function damaged(path: string, problem: string): SnapshotFileError {
  const finding = `${path} is damaged, or is not a snapshot: ${problem.replace(/\.$/, "")}`;
  const remedy = "Use another snapshot, or another member's database.";
  return new SnapshotFileError(`${finding}. ${remedy} ${DAMAGE_REMEDY}`);
}

/** With one damaged meta page, a database opens silently at the commit before its last one. */
function metaProblem({ disk }: World, file: FileId, path: string): string | null {
  const { pageBytes } = newestMeta(disk, file, path).meta;
  for (const page of [0, 1]) {
    const bytes = new Uint8Array(META_PAGE_BYTES);
    disk.readSync(file, bytes, page * pageBytes);
    const meta = readMeta(bytes, 0);
    if (typeof meta === "string") return `meta page ${page}: ${meta}`;
  }
  return null;
}

/** The report on an intact file, or the first problem of a damaged one. */
function verify(world: World, { file, isCut }: Source, path: string): SnapshotReport | string {
  try {
    const report = checkWithProgress(world, file, path);
    // The digest proves the content, even if the archive has lost its end.
    if (isCut && report.digest !== "right") return "the archive is cut short";
    return report.problems[0] ?? metaProblem(world, file, path) ?? report;
  } catch (error) {
    if (!isBadSector(error)) throw error;
    return toolErrorOf(error).message;
  }
}

/** The lock is not kept, so that several tools can read one file, and none holds up a server. */
async function refuseIfInUse(world: World, path: string): Promise<void> {
  try {
    world.disk.closeSync(await openLocked(world, { path, timeoutMs: LOCK_TIMEOUT_MS }));
  } catch (error) {
    if (!(error instanceof ToolError)) throw error;
    const remedy = "Take a snapshot with skeinctl snapshot save, and read that file.";
    throw new SnapshotFileError(`${path} is in use by a server or another tool. ${remedy}`);
  }
}

/** How to open a file. */
export interface ReadOptions extends Pick<SourceRequest, "tempDir" | "allowsDamage"> {
  /** See `Salvage`. It is asked only about the values of a damaged file. */
  readonly isDamagedValue?: Salvage["isDamagedValue"];
}

/** A well-formed database, and what is known about it. */
interface Readable {
  readonly file: FileId;
  readonly report: Pick<SnapshotReport, "freePages" | "changes" | "revision">;
  readonly damage: string | null;
}

/** Copies what is intact into a private file, which `files` closes. @throws ToolError, DiskError */
function salvaged(
  world: World,
  source: OpenFile,
  { tempDir = "", isDamagedValue = () => false }: ReadOptions,
  files: DisposableStack,
): Omit<Readable, "damage"> {
  const target = files.use(new PrivateFile(world, tempDir));
  target.requireSpace(world.disk.sizeSync(source.file), source.path);
  const progress = newProgress(world);
  const onProgress: Salvage["onProgress"] = (stage, done, total) => {
    progress.show(`${stage} intact pages`, done, total);
    // The copy can be larger than the file, because it gives each large value its own pages.
    if (stage === "copying") target.requireSpace(0, source.path);
  };
  try {
    const found = salvage({ source, target: target.file, isDamagedValue, onProgress });
    return { file: target.file, report: { ...found, freePages: 0 } };
  } finally {
    progress.end();
  }
}

/**
 * A file that has passed the checks of `skeinutl check`, or the intact part of one that has not.
 * It is open only for reading.
 */
export class SnapshotFile implements Disposable {
  readonly path: string;
  /** The first problem of a damaged file; null for an intact one. */
  readonly damage: string | null;
  readonly sizeBytes: number;
  /** `sizeBytes` without the free pages. */
  readonly sizeInUseBytes: number;
  readonly revision: number;
  /** `changes` yields at most this many. */
  readonly changeCount: number;
  /** −1 if the history was never compacted. */
  readonly compactRevision: number;
  /** A damaged file may have lost any part of it. */
  readonly schema: SchemaState;
  readonly #world: World;
  readonly #file: FileId;
  readonly #files = new DisposableStack();
  readonly #pages: CountedPages;
  readonly #backend: ReadOnlyBackend;
  #indexing: ProgressBar | null = null;
  #store: KvStore | undefined;

  /** Verifies the whole file, with a progress bar. @throws ToolError */
  static async open(world: World, path: string, options: ReadOptions = {}): Promise<SnapshotFile> {
    using files = new DisposableStack();
    try {
      refuseSharded(world, path);
      await refuseIfInUse(world, path);
      const source = files.use(await openSource(world, { ...options, path }));
      const whole = SnapshotFile.#ifIntact(world, source, path, options);
      if (typeof whole !== "string") return whole.#owning(files);
      if (options.allowsDamage !== true) throw damaged(path, whole);
      const rest = salvaged(world, { disk: world.disk, file: source.file, path }, options, files);
      if (rest.report.changes === 0) {
        const finding = `${path} has no intact key, or is not a snapshot: ${whole}`;
        throw new SnapshotFileError(`${finding.replace(/\.$/, "")}. Use another file.`);
      }
      return new SnapshotFile(world, path, { ...rest, damage: whole }).#owning(files);
    } catch (error) {
      throw toolErrorOf(error);
    }
  }

  /** The file, or its first problem. */
  static #ifIntact(world: World, source: Source, path: string, { allowsDamage }: ReadOptions) {
    const report = verify(world, source, path);
    if (typeof report === "string") return report;
    const opened = new SnapshotFile(world, path, { file: source.file, report, damage: null });
    if (report.digest !== "absent") return opened;
    try {
      // Without a digest, some damage shows only when the index is built.
      if (allowsDamage === true) opened.#store = opened.#openStore();
    } catch (error) {
      return toolErrorOf(error).message;
    }
    const risk = opened.#pages.hasChecksums ? "" : ", and damage inside a value cannot be detected";
    world.err(`Warning: ${path} is a member's database. It may lack the last writes${risk}.\n`);
    return opened;
  }

  private constructor(world: World, path: string, { file, report, damage }: Readable) {
    const pages = new CountedPages(world.disk, file, path, (done, total) =>
      this.#indexing?.show("reading keys", done, total),
    );
    this.#backend = new ReadOnlyBackend(pages);
    if (readOrigin(this.#backend) !== null) {
      const remedy = "Use a file of skeinctl snapshot save, or of skeinutl shard export.";
      throw new SnapshotFileError(`${path} has only a part of a sharded cluster's keys. ${remedy}`);
    }
    this.#world = world;
    this.#file = file;
    this.#pages = pages;
    this.path = path;
    this.damage = damage;
    this.sizeBytes = this.#backend.sizeBytes;
    this.sizeInUseBytes = this.sizeBytes - report.freePages * pages.pageBytes;
    this.compactRevision = readCompactionMarks(this.#backend).scheduled;
    this.revision = Math.max(FIRST_REVISION, report.revision, this.compactRevision);
    this.changeCount = report.changes;
    this.schema = this.#readSchema();
    warnOfQueue(world, file, path);
  }

  #owning(files: DisposableStack): this {
    this.#files.use(files.move());
    return this;
  }

  #readSchema(): SchemaState {
    try {
      return readSchema(this.#backend);
    } catch (error) {
      if (this.damage === null || !(error instanceof SchemaError)) throw error;
      return readSchema(new BucketTrees(this.#pages, new Map()));
    }
  }

  /** The keys. The first call builds their index in memory. @throws ToolError */
  store(): KvStore {
    try {
      return (this.#store ??= this.#openStore());
    } catch (error) {
      throw toolErrorOf(damaged(this.path, toolErrorOf(error).message));
    }
  }

  #openStore(): KvStore {
    const backend = this.#backend;
    const { hashSeed } = this.#world;
    const progress = (this.#indexing = newProgress(this.#world));
    this.#pages.resetProgress();
    try {
      // A damaged file may lack any change, as if all of its history were compacted.
      const completeAfter = this.damage === null ? this.compactRevision : Infinity;
      const restored = rebuildIndex(backend, hashSeed, completeAfter);
      return openStore({ backend, hashSeed, restored });
    } finally {
      progress.end();
      this.#indexing = null;
    }
  }

  /** See `storedChanges`. It needs no index, so its memory does not grow with the file. */
  changes(): Generator<StoredChange> {
    const pages = new ScannedPages(this.#world.disk, this.#file, this.path);
    return storedChanges(new ReadOnlyBackend(pages).changes());
  }

  [Symbol.dispose](): void {
    this.#files.dispose();
  }
}
