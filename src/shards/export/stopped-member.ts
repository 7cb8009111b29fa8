// The files of one stopped member. Opening a database or a log writes to it, so they are copied.

import { parentOf } from "../../base/parent-of.ts";
import { newSpan } from "../../base/span.ts";
import { FormatError } from "../../consensus/multi/encoding.ts";
import { damaged, DamagedFileError, Directory } from "../../consensus/multi/files.ts";
import { GroupLog } from "../../consensus/multi/log/group-log.ts";
import { LogReplay } from "../../consensus/multi/log/log-records.ts";
import { SnapshotReader } from "../../consensus/multi/log/snapshot-files.ts";
import { DiskError } from "../../platform/disk.ts";
import { type Entry, NONE } from "../../raft/types.ts";
import { diskFault } from "../../replica/disk-fault.ts";
import { reasonOf } from "../../replica/repair/damage.ts";
import { StartError } from "../../replica/start-error.ts";
import { DamagedStoreError } from "../../state/mvcc/store/restore.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import {
  checksumsPathOf,
  groupFilePath,
  listGroupFiles,
  type MemberDirs,
  replicaDirsOf,
} from "../../storage/member-dirs.ts";
import type { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import { CountedPages } from "../../storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { readConsistentIndex } from "../../storage/schema/consistent-index.ts";
import { SchemaError } from "../../storage/schema/error.ts";
import { parseSnapDatabaseName } from "../../storage/snap/names.ts";
import { decodeMetadata, readWal, validSnapshots, WalError } from "../../storage/wal/wal.ts";
import { readLayout } from "../node/directory.ts";
import { Layout } from "../protocol/layout.ts";
import { appliedIndexOf } from "../protocol/group-state.ts";
import { OfflineDatabase } from "../store/offline-database.ts";
import { RESTORED_KEY } from "../store/group-files.ts";
import { readOrigin } from "../store/origin.ts";
import { type LogEnd, logEndOf } from "./logs.ts";

/** Bytes per read and write of a copy. */
const COPY_BYTES = 1024 * 1024;

/** The export cannot be made. The message says what to do. */
export class ExportError extends Error {
  override readonly name = "ExportError";
}

/** Only the copies are written, so such an error says nothing about a member's files. */
function lacksSpace(error: DiskError): boolean {
  return diskFault(error).kind === "no space" || error.code === "EFBIG";
}

/** What missing or damaged files cause. */
const FILE_ERRORS = [
  DiskError,
  BoltError,
  WalError,
  FormatError,
  SchemaError,
  DamagedStoreError,
  StartError,
];

/** Runs `read`, and names the directory if its files fail. @throws ExportError */
export function reading<T>({ dataDir }: { readonly dataDir: string }, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!FILE_ERRORS.some((type) => error instanceof type)) throw error;
    if (error instanceof DiskError && lacksSpace(error)) {
      throw new ExportError(
        `no space for a copy of ${dataDir}: ${error.message}. Write the snapshot to a larger disk.`,
      );
    }
    const walAdvice =
      error instanceof WalError ? "If its member ran with --wal-dir, give that too. " : "";
    const reason = error instanceof DamagedFileError ? error.reason : reasonOf(error as Error);
    throw new ExportError(
      `cannot read or copy ${dataDir}: ${reason.replace(/\.$/u, "")}. ${walAdvice}` +
        "If its files are damaged, export from the other directories.",
    );
  }
}

/** Reads a data directory, and writes only below `scratchDir`. Methods throw for damaged files. */
export class StoppedMember implements Disposable {
  readonly dataDir: string;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly layout: Layout;
  readonly isRestored: boolean;
  /** The control group's entries that its database lacks. */
  readonly entries: readonly Entry[];
  /** Of the control group's log. */
  readonly end: LogEnd;
  readonly #disk: BlockingDisk;
  readonly #scratchDir: string;
  readonly #controlPath: string;
  #logDir: Directory | null = null;
  readonly #databases = new Map<number, OfflineDatabase>();

  constructor(disk: BlockingDisk, dirs: MemberDirs, scratchDir: string) {
    this.#disk = disk;
    this.#scratchDir = scratchDir;
    this.dataDir = dirs.dataDir;
    const stored = readLayout(disk, `${dirs.dataDir}/shards`)!;
    this.isRestored = stored.isRestored === true;
    this.layout = new Layout(stored.shards, stored.replicas, stored.members, stored.isRestored);
    const control = replicaDirsOf(disk, dirs);
    this.#controlPath = controlPathOf(disk, control);
    const base = readDatabase(disk, this.#controlPath, readConsistentIndex);
    const { metadata, entries, hardState } = readWal({ disk, dir: control.walDir }, base);
    ({ nodeId: this.memberId, clusterId: this.clusterId } = decodeMetadata(metadata));
    this.entries = entries;
    this.end = logEndOf(
      { base, entries, applied: base.index },
      hardState ?? { term: 0, vote: NONE, commit: 0 },
    );
  }

  /** Copies the control group's database, and returns the path of the copy. */
  copyControl(): string {
    const path = `${this.#scratchDir}/control/snap/db`;
    this.#copyDatabase(this.#controlPath, path);
    return path;
  }

  /** The logs of the groups that it holds, without removed replicas. The caller may drop them. */
  readLogs(): GroupLog[] {
    const from = `${this.dataDir}/shards/log`;
    const to = `${this.#scratchDir}/log`;
    if (!this.#disk.existsSync(from)) return [];
    if (this.#logDir === null) {
      this.#logDir = new Directory(this.#disk, to, () => {});
      for (const name of this.#disk.listSync(from)) {
        if (/^\d+\.(log|snap)$/u.test(name))
          copyFile(this.#disk, `${from}/${name}`, `${to}/${name}`);
      }
    }
    const states = Array.from(new LogReplay(this.#logDir).groups.values(), ({ state }) => state);
    return states.filter((state) => state instanceof GroupLog);
  }

  /** The end of the log of each group that it holds. */
  readEnds(): Map<number, LogEnd> {
    return new Map(this.readLogs().map((log) => [log.group, this.#endOf(log)]));
  }

  /** A copy of a group's database, which is made at the first use. */
  databaseOf(group: number): OfflineDatabase {
    return (
      this.#databases.get(group) ??
      this.#open(group, (path) => this.#copyDatabase(this.#pathOf(group), path))
    );
  }

  /** Call before `databaseOf`. Installs the Raft snapshot that a replica has received, if any. */
  installSnapshot({ group, base }: GroupLog): void {
    const disk = this.#disk;
    if (base.file === 0 || base.index <= readDatabase(disk, this.#pathOf(group), appliedIndexOf))
      return;
    const reader = new SnapshotReader(this.#logDir!, base.file);
    this.#open(group, (path) => {
      const file = disk.openSync(path, { write: true, create: true });
      const write = (chunk: Uint8Array): void => disk.writeSync(file, chunk, disk.sizeSync(file));
      try {
        while (!reader.readInto({ write, finish: () => {} }));
      } finally {
        disk.closeSync(file);
      }
    });
  }

  [Symbol.dispose](): void {
    this.#logDir?.abandon();
    for (const database of this.#databases.values()) database[Symbol.dispose]();
  }

  #endOf(log: GroupLog): LogEnd {
    const { base, live: entries, group, hardState } = log;
    const path = this.#pathOf(group);
    return readDatabase(this.#disk, path, (backend) => {
      const owner = readOrigin(backend)?.group ?? group;
      if (owner !== group) throw damaged(path, `it belongs to group ${owner}`);
      const hasKeys = base.file !== 0 || backend.get("meta", RESTORED_KEY, newSpan());
      if (this.layout.beginsWithKeys(group) && !hasKeys) {
        throw damaged(path, "it lacks the keys of the restored snapshot");
      }
      const applied = appliedIndexOf(backend);
      if (applied < base.flushedIndex || applied > log.lastIndex()) {
        throw damaged(path, `it is at index ${applied}, which its log does not cover`);
      }
      return logEndOf({ base, entries, applied }, hardState);
    });
  }

  #pathOf(group: number): string {
    const dir = `${this.dataDir}/shards/groups`;
    const found = listGroupFiles(this.#disk, dir).find((file) => file.group === group);
    if (found === undefined) throw damaged(dir, `it lacks the file of group ${group}`);
    return found.path;
  }

  /** Opens the copy that `write` makes at the path that it gets. */
  #open(group: number, write: (path: string) => void): OfflineDatabase {
    const path = groupFilePath(`${this.#scratchDir}/groups`, group, 0);
    this.#disk.mkdirSync(parentOf(path));
    write(path);
    const database = new OfflineDatabase(this.#disk, path, true);
    this.#databases.set(group, database);
    return database;
  }

  #copyDatabase(from: string, to: string): void {
    const disk = this.#disk;
    disk.mkdirSync(to.slice(0, to.lastIndexOf("/")));
    copyFile(disk, from, to);
    const checksums = checksumsPathOf(from);
    if (disk.existsSync(checksums)) copyFile(disk, checksums, checksumsPathOf(to));
  }
}

/** The control database, or a received one that the next start would put in its place. */
function controlPathOf(disk: BlockingDisk, { dataDir, walDir }: MemberDirs): string {
  const dir = `${dataDir}/member/snap`;
  const received = disk.listSync(dir).filter((name) => parseSnapDatabaseName(name) !== null);
  if (received.length === 0) return `${dir}/db`;
  const index = validSnapshots({ disk, dir: walDir }).at(-1)?.index;
  return `${dir}/${received.find((name) => parseSnapDatabaseName(name) === index) ?? "db"}`;
}

function readDatabase<T>(
  disk: BlockingDisk,
  path: string,
  read: (backend: ReadOnlyBackend) => T,
): T {
  const file = disk.openSync(path, {});
  try {
    return read(new ReadOnlyBackend(new CountedPages(disk, file, path)));
  } finally {
    disk.closeSync(file);
  }
}

function copyFile(disk: BlockingDisk, from: string, to: string): void {
  using files = new DisposableStack();
  const source = files.adopt(disk.openSync(from, {}), (file) => disk.closeSync(file));
  const target = files.adopt(disk.openSync(to, { write: true, create: true }), (file) =>
    disk.closeSync(file),
  );
  const buffer = new Uint8Array(Math.min(COPY_BYTES, disk.sizeSync(source)));
  for (let at = 0, read; (read = disk.readSync(source, buffer, at)) > 0; at += read) {
    disk.writeSync(target, buffer.subarray(0, read), at);
  }
}
