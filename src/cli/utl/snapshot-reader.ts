// Reads the keys of a snapshot file, or of a copy of a member's database, without changing it.

import { assert } from "../../base/assert.ts";
import { newSpan } from "../../base/span.ts";
import type { FileId } from "../../platform/disk.ts";
import { decodeKeyValue, type KeyValue } from "../../proto/gen/mvccpb.ts";
import { readOrigin } from "../../shards/store/origin.ts";
import { readCompactionMarks } from "../../state/mvcc/store/compaction.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import { META_PAGE_BYTES, readMeta } from "../../storage/bolt/pages/meta.ts";
import { CountedPages, ScannedPages } from "../../storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { SnapshotFileError } from "../../storage/restore/snapshot-file.ts";
import { readSchema, type SchemaState } from "../../storage/schema/open-schema.ts";
import { ToolError } from "../common/exit.ts";
import type { ProgressBar } from "../common/progress.ts";
import { checkWithProgress } from "./command/check.ts";
import { toolErrorOf } from "./failure.ts";
import { openLocked, refuseSharded } from "./open-database.ts";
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
  const [cursor, entry] = [store.newCursor(), newSpan()];
  cursor.open({ key: newSpan(key), end: newSpan(rangeEnd) }, revision);
  while (cursor.next()) {
    assert(store.readKeyValue(cursor, entry), "nothing compacts this store");
    yield decodeKeyValue(entry.bytes, entry.start, entry.end);
  }
  assert(!cursor.isPaused && !cursor.isCompacted, "the cursor has reached the range's end");
}

function damaged(path: string, problem: string): SnapshotFileError {
  const finding = `${path} is damaged, or is not a snapshot: ${problem.replace(/\.$/, "")}`;
  return new SnapshotFileError(`${finding}. Use another snapshot, or another member's database.`);
}

/** With one damaged meta page, a database opens silently at the commit before its last one. */
function checkMetaPages({ disk }: World, file: FileId, { path, pageBytes }: CountedPages): void {
  for (const page of [0, 1]) {
    const bytes = new Uint8Array(META_PAGE_BYTES);
    disk.readSync(file, bytes, page * pageBytes);
    const meta = readMeta(bytes, 0);
    if (typeof meta === "string") throw damaged(path, `meta page ${page}: ${meta}`);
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

/** A file that has passed the checks of `skeinutl check`. It is open only for reading. */
export class SnapshotFile implements Disposable {
  readonly path: string;
  readonly sizeBytes: number;
  /** `sizeBytes` without the free pages. */
  readonly sizeInUseBytes: number;
  readonly revision: number;
  /** `changes` yields at most this many. */
  readonly changeCount: number;
  /** −1 if the history was never compacted. */
  readonly compactRevision: number;
  readonly schema: SchemaState;
  readonly #world: World;
  readonly #file: FileId;
  readonly #pages: CountedPages;
  readonly #backend: ReadOnlyBackend;
  #indexing: ProgressBar | null = null;
  #store: KvStore | undefined;

  /** Verifies the whole file, with a progress bar. @throws ToolError */
  static async open(world: World, path: string): Promise<SnapshotFile> {
    let file: FileId | undefined;
    try {
      refuseSharded(world, path);
      await refuseIfInUse(world, path);
      file = world.disk.openSync(path, {});
      return new SnapshotFile(world, file, path);
    } catch (error) {
      if (file !== undefined) world.disk.closeSync(file);
      throw toolErrorOf(error);
    }
  }

  private constructor(world: World, file: FileId, path: string) {
    const report = checkWithProgress(world, file, path);
    if (report.problems.length > 0) throw damaged(path, report.problems[0]!);
    const pages = new CountedPages(world.disk, file, path, (done, total) =>
      this.#indexing?.show("reading keys", done, total),
    );
    checkMetaPages(world, file, pages);
    this.#backend = new ReadOnlyBackend(pages);
    if (readOrigin(this.#backend) !== null) {
      const remedy = "Use a file of skeinctl snapshot save, or of skeinutl shard export.";
      throw new SnapshotFileError(`${path} has only a part of a sharded cluster's keys. ${remedy}`);
    }
    if (report.digest === "absent") {
      const risk = pages.hasChecksums ? "" : ", and damage inside a value cannot be detected";
      world.err(`Warning: ${path} is a member's database. It may lack the last writes${risk}.\n`);
    }
    this.#world = world;
    this.#file = file;
    this.#pages = pages;
    this.path = path;
    this.sizeBytes = this.#backend.sizeBytes;
    this.sizeInUseBytes = this.sizeBytes - report.freePages * pages.pageBytes;
    this.compactRevision = readCompactionMarks(this.#backend).scheduled;
    this.revision = Math.max(FIRST_REVISION, report.revision, this.compactRevision);
    this.changeCount = report.changes;
    this.schema = readSchema(this.#backend);
  }

  /** The keys. The first call builds their index in memory. @throws ToolError */
  store(): KvStore {
    if (this.#store !== undefined) return this.#store;
    const progress = (this.#indexing = newProgress(this.#world));
    this.#pages.resetProgress();
    try {
      return (this.#store = openStore({ backend: this.#backend, hashSeed: this.#world.hashSeed }));
    } catch (error) {
      throw toolErrorOf(damaged(this.path, toolErrorOf(error).message));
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
    this.#world.disk.closeSync(this.#file);
  }
}
