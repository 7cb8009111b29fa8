/** The files of `member/snap/` except for the database `db`. */
import { DiskError } from "../../platform/disk.ts";
import type { Disk, DiskDone, DiskOp, FileId } from "../../platform/disk.ts";
import {
  DEFRAGMENTATION_PREFIX,
  parseSnapDatabaseName,
  parseSnapName,
  snapDatabaseName,
  snapName,
  TEMPORARY_PREFIX,
} from "./names.ts";
import type { SnapName } from "./names.ts";
import { SnapError } from "./snap-error.ts";
import { decodeSnapFile, encodeSnapFile, SNAP_FILE_BYTES_MAX } from "./snap-file.ts";
import type { SnapFile } from "./snap-file.ts";

/** How many files of each kind are kept (etcd's --max-snapshots). */
const SNAP_FILES_MAX = 5;

/**
 * A snapshot file being written. Its `ops`, submitted as one list, make it durable under its name.
 */
export interface SnapWriting {
  /** The open temporary file. Close it after the list completes or fails. */
  readonly file: FileId;
  readonly temporaryPath: string;
  readonly ops: readonly DiskOp[];
}

/** Errors that mean that the file itself is unreadable; etcd, too, skips it then. */
const UNREADABLE_CODES: ReadonlySet<string> = new Set(["EIO", "EISDIR"]);

/**
 * Manages the snapshot files of a directory in etcd's layout. Only one instance may write to a
 * directory. Blocking calls throw DiskError. A missing directory counts as empty.
 */
export class SnapDirectory {
  readonly #disk: Disk;
  /** Without a slash at the end. */
  readonly #dir: string;
  /** Makes temporary names unique, since two saves of the same snapshot may overlap. */
  #begun = 0;

  /** `dir` as `<data>/member/snap`. */
  constructor(disk: Disk, dir: string) {
    this.#disk = disk;
    this.#dir = dir.replace(/\/+$/, "");
  }

  /** Lists snapshots, newest (highest term, then index) first. */
  list(): SnapName[] {
    return this.#snapNames().toReversed();
  }

  /**
   * Reads the newest readable snapshot that satisfies `isValid` (in etcd: has a WAL record). Index
   * and term come from the file's content, not its name. Unreadable files are skipped, and stay.
   * @throws SnapError "too-large" for an oversized file; DiskError if a file cannot be opened.
   */
  peekNewest(isValid: (index: number, term: number) => boolean): SnapFile | null {
    for (const { name } of this.list()) {
      try {
        const found = this.#read(this.#path(name));
        if (isValid(found.index, found.term)) return found;
      } catch (error) {
        if (!isBroken(error)) throw error;
      }
    }
    return null;
  }

  /**
   * Writes a snapshot file, and calls `done` asynchronously once the file and its name are durable.
   * Only then may the snapshot be recorded in the WAL. After an error the file is either absent, or
   * complete but possibly not durable.
   */
  save(snapshot: SnapFile, done: DiskDone): void {
    let writing: SnapWriting;
    try {
      writing = this.saveOps(snapshot);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#disk.submit([], () => done(error));
      return;
    }
    this.#disk.submit(writing.ops, (error) => {
      bestEffort(() => this.#disk.closeSync(writing.file));
      if (error !== null) bestEffort(() => this.#disk.unlinkSync(writing.temporaryPath));
      done(error);
    });
  }

  /**
   * Opens the temporary file and returns the operations of `save`, for a caller that combines them
   * with others. The file is synced and then renamed, so a crash cannot tear it as it can in etcd.
   * etcd also deletes the temporary name at startup.
   */
  saveOps(snapshot: SnapFile): SnapWriting {
    const bytes = encodeSnapFile(snapshot);
    const name = snapName(snapshot.term, snapshot.index);
    this.#begun += 1;
    const temporaryPath = this.#path(`${TEMPORARY_PREFIX}-${name}.${this.#begun}`);
    const file = this.#disk.openSync(temporaryPath, { write: true, create: true });
    const ops: readonly DiskOp[] = [
      { op: "truncate", file, lengthBytes: 0 },
      { op: "write", file, bytes, start: 0, end: bytes.length, offset: 0 },
      { op: "sync", file },
      { op: "rename", from: temporaryPath, to: this.#path(name) },
      { op: "syncDir", path: this.#dir },
    ];
    return { file, temporaryPath, ops };
  }

  /**
   * Returns unlink operations, oldest first, that keep the newest `filesMax` files each of `.snap`
   * and `.snap.db`; 0 keeps all. The snapshot `inUse` is always kept, because a crash may have left
   * newer files without a WAL record.
   */
  purgeOps(
    inUse: { readonly term: number; readonly index: number } | null,
    filesMax = SNAP_FILES_MAX,
  ): DiskOp[] {
    const needed = inUse === null ? null : snapName(inUse.term, inUse.index);
    const snaps = this.#snapNames().map(({ name }) => name);
    const databases = this.#names().filter((name) => parseSnapDatabaseName(name) !== null);
    const surplus = [...oldest(snaps, filesMax), ...oldest(databases, filesMax)];
    return this.#unlinks(surplus.filter((name) => name !== needed));
  }

  /**
   * Returns unlink operations for received databases older than the durable snapshot at `index`.
   */
  staleDatabaseOps(index: number): DiskOp[] {
    const isStale = (name: string): boolean => (parseSnapDatabaseName(name) ?? index) < index;
    return this.#unlinks(this.#names().filter(isStale));
  }

  /** The path for a database received with the Raft snapshot at `index`. */
  databasePath(index: number): string {
    return this.#path(snapDatabaseName(index));
  }

  /**
   * Deletes `tmp*` and `db.tmp*` files left by a crash. Call it at startup, before any write.
   * Returns the errors for entries that cannot be deleted, such as directories. Those are harmless,
   * and etcd ignores them too.
   */
  removeTemporaries(): DiskError[] {
    return this.#removeAll(
      (name) => name.startsWith(TEMPORARY_PREFIX) || name.startsWith(DEFRAGMENTATION_PREFIX),
    );
  }

  #path(name: string): string {
    return `${this.#dir}/${name}`;
  }

  /** All file names, bytewise ascending. */
  #names(): string[] {
    return this.#disk.existsSync(this.#dir) ? this.#disk.listSync(this.#dir) : [];
  }

  /** Oldest first. */
  #snapNames(): SnapName[] {
    return this.#names().flatMap((name) => parseSnapName(name) ?? []);
  }

  /** Tries to delete every matching file, and returns the failures. */
  #removeAll(which: (name: string) => boolean): DiskError[] {
    const failures: DiskError[] = [];
    for (const name of this.#names().filter(which)) {
      try {
        this.#disk.unlinkSync(this.#path(name));
      } catch (error) {
        if (!(error instanceof DiskError)) throw error;
        failures.push(error);
      }
    }
    return failures;
  }

  #unlinks(names: readonly string[]): DiskOp[] {
    return names.map((name) => ({ op: "unlink", path: this.#path(name) }));
  }

  #read(path: string): SnapFile {
    const file = this.#disk.openSync(path, {});
    try {
      const size = this.#disk.sizeSync(file);
      if (size > SNAP_FILE_BYTES_MAX) throw tooLarge(path, size);
      const bytes = new Uint8Array(size);
      const read = this.#disk.readSync(file, bytes, 0);
      return decodeSnapFile(bytes.subarray(0, read), path);
    } finally {
      this.#disk.closeSync(file);
    }
  }
}

/** The names to delete so that `filesMax` of `names`, which ascend, are left. */
function oldest(names: readonly string[], filesMax: number): readonly string[] {
  return filesMax === 0 ? [] : names.slice(0, Math.max(0, names.length - filesMax));
}

function isBroken(error: unknown): error is SnapError | DiskError {
  if (error instanceof SnapError) return error.code !== "too-large";
  return error instanceof DiskError && UNREADABLE_CODES.has(error.code);
}

function tooLarge(file: string, size: number): SnapError {
  return new SnapError({
    code: "too-large",
    message: `${size} bytes are more than the ${SNAP_FILE_BYTES_MAX} that are read`,
    file,
    remedy: "Remove the v2 keys with the etcd that wrote it and let it write a new snapshot.",
  });
}

/** Runs a best-effort step; returns false on a DiskError. */
function bestEffort(step: () => void): boolean {
  try {
    step();
    return true;
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return false;
  }
}
