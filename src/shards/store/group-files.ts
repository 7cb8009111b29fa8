// The database files of all replicas of a member. `member-dirs.ts` explains their names.
import { parentOf } from "../../base/parent-of.ts";
import { inOneGo, type Sliced } from "../../base/sliced.ts";
import type { SnapshotSink } from "../../consensus/multi/types.ts";
import { DiskError, type FileId } from "../../platform/disk.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { POLL_MS, pollUntil } from "../../platform/sched/retry.ts";
import { readTextFile, writeTextFile } from "../../platform/text-file.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { damagedPart, reasonOf, setAside } from "../../replica/repair/damage.ts";
import { makeDurableDirectory } from "../../replica/storage/directories.ts";
import type { CommitLimits } from "../../state/apply/committer.ts";
import type { SizedBackend } from "../../state/apply/quota.ts";
import { DamagedStoreError, IndexBuilder } from "../../state/mvcc/store/restore.ts";
import { reservePageCache } from "../../storage/bolt/pages/page-file.ts";
import { openingBolt } from "../../storage/bolt/tree/bolt-backend.ts";
import { checksumsPathOf, groupFilePath, listGroupFiles } from "../../storage/member-dirs.ts";
import { finishingIndex } from "../protocol/group-index.ts";
import { CompactionHolds } from "./compaction-holds.ts";
import { GroupFile } from "./group-file.ts";

/** In the `meta` bucket of a database that a restore has made. */
export const RESTORED_KEY = new TextEncoder().encode("restored");
/** A received file is synced after this much, because each sync blocks the event loop. */
const UNSYNCED_BYTES_MAX = 1024 * 1024;
/** The suffix of the file in which `markDamaged` stores its reason. */
const MARK = ".needs-repair";

export interface GroupFilesOptions {
  readonly platform: ProcessPlatform;
  readonly config: MemberConfig;
  readonly dir: string;
  readonly onFailure: (error: Error) => void;
}

/** Receives the chunks of `GroupFile.chunks`. `finish` makes them the group's file. */
export interface IncomingFile extends Required<SnapshotSink> {
  /** Deletes the file, instead of `finish`. */
  discard(): void;
}

/**
 * Opens, replaces and deletes the files.
 *
 * Invariant: a file gets its name only when it is complete and durable, and the file that it
 * replaces is deleted after that.
 */
export class GroupFiles {
  readonly holds: CompactionHolds;
  /** The groups whose files `openingAll` has found damaged, each with the reason. */
  readonly damaged = new Map<number, string>();
  readonly #options: GroupFilesOptions;
  readonly #files = new Map<number, GroupFile>();
  /** The memory of one file. A member holds about as many groups as a group has replicas. */
  readonly #frameBytesMax: number;
  readonly #limits: CommitLimits;
  #lastGeneration = 0;
  /** The databases at the start that are not the newest of their groups. */
  #superseded: string[] = [];
  /** Files that are being closed. */
  #closing = 0;

  constructor(options: GroupFilesOptions) {
    const { platform, config } = options;
    const share = (bytes: number): number => Math.floor(bytes / config.shardReplicas);
    this.#options = options;
    this.holds = new CompactionHolds(platform.clock);
    this.#frameBytesMax = share(reservePageCache(platform.memory.account("pageCache")));
    this.#limits = {
      intervalMs: config.backendBatchIntervalMs,
      ops: config.backendBatchLimitOps,
      openBytesMax: share(platform.memory.capBytes("backendBatch")),
    };
  }

  /** The open files, by group. */
  get all(): ReadonlyMap<number, GroupFile> {
    return this.#files;
  }

  /** The sizes of the files of the groups for which `isCounted` holds. */
  sizes(isCounted: (group: number) => boolean): SizedBackend {
    const sum = (sizeOf: (file: GroupFile) => number): number => {
      let bytes = 0;
      for (const group of this.#files.keys()) {
        if (isCounted(group)) bytes += sizeOf(this.#files.get(group)!);
      }
      return bytes;
    };
    return {
      get sizeBytes() {
        return sum((file) => file.sizeBytes);
      },
      get sizeInUseBytes() {
        return sum((file) => Math.min(file.sizeBytes, file.backend.sizeInUseBytes));
      },
    };
  }

  /**
   * At the start: opens the newest file of each group, and deletes what a crash has left. After an
   * error no file is open.
   * @throws BoltError if a file is locked or has a newer format, DiskError
   */
  *openingAll(): Sliced<void> {
    const { platform, dir } = this.#options;
    makeDurableDirectory(platform.disk, dir);
    const newest = listGroupFiles(platform.disk, dir);
    try {
      for (const { group, generation, path } of newest) {
        this.#lastGeneration = Math.max(this.#lastGeneration, generation);
        const file = yield* this.#openingUnlessDamaged(path);
        if (typeof file === "string") this.damaged.set(group, file);
        else this.#files.set(group, file);
      }
      for (const found of this.#pathsWith(dir)) {
        if (newest.some(({ path }) => found.startsWith(path))) continue;
        if (found.endsWith(".db")) this.#superseded.push(found);
        else platform.disk.unlinkSync(found);
      }
      // A deleted file must not come back under a name that is in use again.
      platform.disk.syncDirSync(dir);
    } catch (error) {
      for (const { backend } of this.#files.values()) backend.close();
      this.#files.clear();
      throw error;
    }
  }

  /** Call when the newest files have been checked: a foreign one may hide the right one. */
  deleteSuperseded(): void {
    for (const path of this.#superseded.splice(0)) this.#unlink(path);
  }

  /** Makes the next start count the file at `path` as damaged. */
  markDamaged(path: string, reason: string): void {
    try {
      writeTextFile(this.#options.platform.disk, path + MARK, reason);
    } catch (error) {
      // Without the mark, the damage is found again.
      if (!(error instanceof DiskError)) throw error;
    }
  }

  /** At the start: moves the files of `group` to `shards/damaged`. @throws DiskError */
  setAside(group: number): void {
    const { platform, dir } = this.#options;
    this.#files.get(group)?.backend.close();
    this.#files.delete(group);
    this.damaged.delete(group);
    // A database goes first: without its checksums and its mark, a start could take it for intact.
    setAside(platform.disk, parentOf(dir), this.#pathsWith(`${dir}/${group}-`).sort());
  }

  /** The file of `group`; an empty one if it has none yet. @throws DiskError */
  open(group: number): GroupFile {
    const file = this.#files.get(group) ?? inOneGo(this.#opening(this.#newPath(group)));
    this.#files.set(group, file);
    return file;
  }

  /** Its `write` and `prepare` may throw DiskError. */
  receive(group: number): IncomingFile {
    const { disk } = this.#options.platform;
    const path = this.#newPath(group);
    let part: FileId | null = null;
    let bytes = 0;
    let syncedBytes = 0;
    const steps = this.#opening(path);
    let file: GroupFile | undefined;
    return {
      write: (chunk) => {
        part ??= disk.openSync(`${path}.part`, { write: true, create: true });
        disk.writeSync(part, chunk, bytes);
        bytes += chunk.length;
        if (bytes - syncedBytes < UNSYNCED_BYTES_MAX) return;
        disk.syncSync(part);
        syncedBytes = bytes;
      },
      prepare: () => {
        if (part !== null) {
          disk.syncSync(part);
          disk.closeSync(part);
          part = null;
          disk.renameSync(`${path}.part`, path);
        }
        return (file = steps.next().value) !== undefined;
      },
      finish: () => {
        this.delete(group);
        this.#files.set(group, file!);
      },
      discard: () => {
        if (part !== null) disk.submit([{ op: "close", file: part }], () => {});
        abandon(steps);
        this.#unlink(path);
      },
    };
  }

  /** Deletes the file of `group` in the background, if it has one. */
  delete(group: number): void {
    if (this.damaged.has(group)) this.setAside(group);
    const file = this.#files.get(group);
    if (file === undefined) return;
    file.seal();
    this.#close(group, () => this.#unlink(file.path));
  }

  /** Defragments the files of `groups` one after the other, until one fails. */
  defragment(done: (error?: Error) => void, groups = [...this.#files.keys()]): void {
    const [first, ...rest] = groups.filter((group) => this.#files.has(group));
    if (first === undefined) return done();
    this.#files
      .get(first)!
      .defragment((error) => (error ? done(error) : this.defragment(done, rest)));
  }

  /** After a fault: a group may be half written, so nothing more is committed. */
  seal(): void {
    for (const file of this.#files.values()) file.seal();
  }

  close(done: () => void): void {
    for (const group of this.#files.keys()) this.#close(group, () => {});
    pollUntil(this.#options.platform.clock, POLL_MS.disk, () => this.#closing === 0, done);
  }

  /** Returns the file, or the reason why it counts as damaged. */
  *#openingUnlessDamaged(path: string): Sliced<GroupFile | string> {
    const { platform, config } = this.#options;
    if (platform.disk.existsSync(path + MARK)) {
      if (config.selfRepair !== "off") return readTextFile(platform.disk, path + MARK);
      platform.disk.unlinkSync(path + MARK);
    }
    try {
      return yield* this.#opening(path);
    } catch (error) {
      if (damagedPart(error) !== null) return reasonOf(error as Error);
      if (!(error instanceof DamagedStoreError || error instanceof ProtoError)) throw error;
      return `${path}: ${reasonOf(error)}`;
    }
  }

  *#opening(path: string): Sliced<GroupFile> {
    const { platform, onFailure } = this.#options;
    const { disk, clock, scheduler, logger, random } = platform;
    const sink = new IndexBuilder(random.uint32());
    const checksums = { path: checksumsPathOf(path), logger };
    const frameBytesMax = this.#frameBytesMax;
    const backend = yield* openingBolt({
      disk,
      clock,
      scheduler,
      path,
      checksums,
      sink,
      frameBytesMax,
      buffers: platform.memory.buffers,
      onFailure,
    });
    try {
      const index = yield* finishingIndex(backend, sink);
      return new GroupFile({ platform, path, limits: this.#limits, backend, index });
    } catch (error) {
      backend.close();
      throw error;
    }
  }

  #newPath(group: number): string {
    return groupFilePath(this.#options.dir, group, ++this.#lastGeneration);
  }

  #pathsWith(prefix: string): string[] {
    const { platform, dir } = this.#options;
    const paths = platform.disk.listSync(dir).map((name) => `${dir}/${name}`);
    return paths.filter((path) => path.startsWith(prefix));
  }

  #close(group: number, done: () => void): void {
    const file = this.#files.get(group)!;
    this.#files.delete(group);
    this.#closing += 1;
    file.close(() => {
      done();
      this.#closing -= 1;
    });
  }

  /** Some of these files do not exist. The next start deletes what another error leaves. */
  #unlink(path: string): void {
    for (const suffix of ["", ".part", ".sums", ".sums.new"]) {
      this.#closing += 1;
      this.#options.platform.disk.submit([{ op: "unlink", path: path + suffix }], () => {
        this.#closing -= 1;
      });
    }
  }
}

/** Ends unfinished work as an error would, so that it closes its files. */
function abandon(steps: Sliced<unknown>): void {
  const reason = new Error("abandoned");
  try {
    steps.throw(reason);
  } catch (error) {
    if (error !== reason) throw error;
  }
}
