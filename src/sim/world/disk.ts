import { describe } from "./disk/describe.ts";
import type { VirtualDiskOptions } from "./disk/options.ts";
import { VirtualReadCache } from "./disk/read-cache.ts";
import { DiskReads } from "../../platform/disk-reads.ts";
import { assert, AssertionError, unreachable } from "../../base/assert.ts";
import { Prng } from "../../base/prng.ts";
import { Queue } from "../../base/queue.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Disk, DiskDone, DiskOp, DiskTimes, FileId, FileScan } from "../../platform/disk.ts";
import type { DiskQueue, LockKind, OpenOptions, PathTarget } from "../../platform/disk.ts";
import { SECTOR_BYTES, VirtualFile } from "./disk/file.ts";
import { addTime, type ListQueue } from "./disk/list.ts";
import { VirtualScan } from "./disk/scan.ts";
import { FileTree, VirtualDir } from "./disk/tree.ts";
import { FaultPlan } from "./faults.ts";
import type { FaultPoint } from "./faults.ts";
import { SlabCopier } from "./slab-copier.ts";

/** How a process ends: "kill" leaves the page cache, "power" loses it. */
export type CrashMode = "kill" | "power";

export type { VirtualDiskOptions };

interface Handle {
  readonly file: VirtualFile;
  readonly path: string;
  readonly writable: boolean;
}

/** The state that survives a process crash. */
interface Machine {
  readonly options: VirtualDiskOptions;
  readonly tree: FileTree;
  readonly faults: FaultPlan;
  readonly prng: Prng;
  usedBytes: number;
}

/**
 * A disk in memory that fails in the ways of real ones, which docs/design/testing.md#simulator
 * describes. Each object is the disk of one process; `crash` ends that process and returns the disk
 * for the next.
 */
export class VirtualDisk implements Disk {
  /** Makes reads slow. */
  readonly cache = new VirtualReadCache({
    monotonicMs: () => this.#machine.options.clock.monotonicMs(),
    later: (callback) => this.#later(() => this.#notify(callback)),
  });
  readonly reads = new DiskReads(this.cache);
  readonly #machine: Machine;
  readonly #handles = new Map<FileId, Handle>();
  readonly #queues: Record<DiskQueue, ListQueue> = {
    log: { name: "log", waiting: new Queue(), running: null, stepMs: 0 },
    data: { name: "data", waiting: new Queue(), running: null, stepMs: 0 },
  };
  readonly #copier = new SlabCopier();
  #completedTimes: DiskTimes = { totalMs: 0, syncMs: 0, lastSyncMs: 0 };
  #nextFile = 1;
  #dead = false;

  constructor(options: VirtualDiskOptions, machine?: Machine) {
    this.#machine = machine ?? {
      options,
      tree: new FileTree(),
      faults: new FaultPlan(),
      prng: new Prng(options.seed),
      usedBytes: 0,
    };
  }

  /** The errors to inject. They survive a process crash. */
  get faults(): FaultPlan {
    return this.#machine.faults;
  }

  /** Bytes of the capacity that files use. */
  get usedBytes(): number {
    return this.#machine.usedBytes;
  }

  /**
   * Crashes the process and returns the disk for the next one. The write in flight may be torn.
   * Queued operations and callbacks are dropped.
   */
  crash(mode: CrashMode): VirtualDisk {
    const { prng, tree } = this.#machine;
    this.#tearRunning();
    this.#dead = true;
    for (const handle of this.#handles.values()) this.#unlock(handle);
    this.#handles.clear();
    if (mode === "power") tree.losePower(prng);
    this.#note(`crash ${mode}`);
    return new VirtualDisk(this.#machine.options, this.#machine);
  }

  /**
   * Returns a crashed copy of the disk, with its own clock and seed and no injected errors. The
   * original is not affected.
   */
  fork(
    mode: CrashMode,
    world: Pick<VirtualDiskOptions, "clock" | "seed" | "beforeChange">,
  ): VirtualDisk {
    const { tree, copyOf } = this.#machine.tree.clone();
    const { beforeChange: _, trace: __, ...same } = this.#machine.options;
    const options = { ...same, ...world };
    const prng = new Prng(world.seed);
    const { usedBytes } = this.#machine;
    const copy = new VirtualDisk(options, {
      options,
      tree,
      faults: new FaultPlan(),
      prng,
      usedBytes,
    });
    for (const [id, handle] of this.#handles) {
      copy.#handles.set(id, { ...handle, file: copyOf(handle.file) as VirtualFile });
    }
    for (const { name, running } of Object.values(this.#queues)) {
      copy.#queues[name].running = running && { ...running };
    }
    return copy.crash(mode);
  }

  /** Damages a file: the byte at `offset` is XORed with `mask`. */
  flip(path: string, offset: number, mask: number): void {
    this.#file(path, "flip").flip(offset, mask);
  }

  sharedBuffer(sizeBytes: number): Uint8Array {
    return new Uint8Array(new SharedArrayBuffer(sizeBytes));
  }

  submit(ops: readonly DiskOp[], done: DiskDone, queue: DiskQueue = "data"): void {
    if (this.#dead) return;
    for (const op of ops) if ("file" in op) this.#handle(op.file);
    this.#queues[queue].waiting.push({ ops: ops.map((op) => this.#ownBytes(op)), done });
    this.#next(this.#queues[queue]);
  }

  completedTimes(): DiskTimes {
    return this.#completedTimes;
  }

  operationAgeMs(): number {
    return Math.max(this.#ageMs(this.#queues.log), this.#ageMs(this.#queues.data));
  }

  #ageMs({ running, stepMs }: ListQueue): number {
    return running === null ? 0 : this.#machine.options.clock.monotonicMs() - stepMs;
  }

  scan(file: FileId): FileScan {
    return new VirtualScan({
      prng: this.#machine.prng,
      read: (target, offset) => {
        // A scan does its own waiting.
        this.cache.add(file, offset, target.length);
        return this.readSync(file, target, offset);
      },
      later: (callback) => this.#later(() => this.#notify(callback)),
    });
  }

  lookUp(path: string, done: (found: PathTarget) => void): void {
    if (this.#dead) return;
    const found = this.#machine.tree.find(path);
    if (found === undefined) return done("nothing");
    const isOpen = this.#handles.values().some(({ file, writable }) => writable && file === found);
    done(isOpen ? "open" : "other");
  }

  openSync(path: string, options: OpenOptions): FileId {
    this.#check("open", path);
    const { tree } = this.#machine;
    let node = tree.find(path);
    if (node === undefined) {
      if (options.create !== true) throw new DiskError("ENOENT", path, "open");
      this.#failWith(this.#machine.faults.readOnly ? "EROFS" : null, path, "open");
      this.faults.noteChange("open", path);
      this.#machine.options.beforeChange?.("open", path);
      node = tree.create(path);
    } else if (options.exclusive === true) throw new DiskError("EEXIST", path, "open");
    if (node instanceof VirtualDir) throw new DiskError("EISDIR", path, "open");
    const id = this.#nextFile++;
    this.#handles.set(id, { file: node, path, writable: options.write === true });
    return id;
  }

  closeSync(file: FileId): void {
    const handle = this.#handle(file);
    this.#unlock(handle);
    this.#handles.delete(file);
  }

  readSync(
    file: FileId,
    target: Uint8Array,
    offset: number,
    start = 0,
    end = target.length,
  ): number {
    const handle = this.#handle(file);
    const bytes = Math.min(end - start, handle.file.size - offset);
    if (bytes > 0) {
      this.reads.admit(file, offset, bytes);
      if (!this.cache.isCached(file, offset, bytes)) this.cache.onBlocked(handle.path);
      this.cache.add(file, offset, bytes);
    }
    this.#check("read", handle.path);
    return handle.file.read(target.subarray(start, end), offset);
  }

  writeSync(file: FileId, bytes: Uint8Array, offset: number): void {
    this.#run({ op: "write", file, bytes, start: 0, end: bytes.length, offset });
  }

  syncSync(file: FileId): void {
    this.#run({ op: "sync", file });
  }

  truncateSync(file: FileId, lengthBytes: number): void {
    this.#run({ op: "truncate", file, lengthBytes });
  }

  allocateSync(file: FileId, lengthBytes: number): void {
    this.#run({ op: "allocate", file, lengthBytes });
  }

  sizeSync(file: FileId): number {
    return this.#handle(file).file.size;
  }

  existsSync(path: string): boolean {
    this.#alive(path);
    return this.#machine.tree.find(path) !== undefined;
  }

  freeBytesSync(): number {
    const { options, usedBytes } = this.#machine;
    return (options.capacityBytes ?? Number.POSITIVE_INFINITY) - usedBytes;
  }

  capacityBytesSync(): number {
    return this.#machine.options.capacityBytes ?? Number.POSITIVE_INFINITY;
  }

  listSync(path: string): string[] {
    this.#alive(path);
    return [...this.#machine.tree.dir(path, "list").names.keys()].toSorted();
  }

  mkdirSync(path: string): void {
    this.#check("mkdir", path);
    this.#machine.options.beforeChange?.("mkdir", path);
    this.#machine.tree.mkdir(path);
  }

  mkdirExclusiveSync(path: string): void {
    if (this.existsSync(path)) throw new DiskError("EEXIST", path, "mkdir");
    this.#machine.tree.parent(path, "mkdir");
    this.mkdirSync(path);
  }

  rmdirSync(path: string): void {
    if (this.listSync(path).length > 0) throw new DiskError("ENOTEMPTY", path, "remove");
    this.removeTreeSync(path);
  }

  renameSync(from: string, to: string): void {
    this.#run({ op: "rename", from, to });
  }

  renameExclusiveSync(from: string, to: string): void {
    if (this.existsSync(to)) throw new DiskError("EEXIST", from, "rename");
    this.renameSync(from, to);
  }

  unlinkSync(path: string): void {
    this.#run({ op: "unlink", path });
  }

  removeTreeSync(path: string): void {
    this.#check("unlink", path);
    const node = this.#machine.tree.find(path);
    if (node === undefined) return;
    if (node instanceof VirtualDir) {
      for (const name of node.names.keys()) this.removeTreeSync(`${path}/${name}`);
    }
    this.#machine.options.beforeChange?.("unlink", path);
    this.#release(this.#machine.tree.unlink(path, "remove"));
  }

  syncDirSync(path: string): void {
    this.#run({ op: "syncDir", path });
  }

  tryLockSync(file: FileId, kind: LockKind = "flock"): boolean {
    const handle = this.#handle(file);
    this.#check("lock", handle.path);
    const holder = handle.file.locks.get(kind);
    if (holder !== undefined && holder !== handle) return false;
    handle.file.locks.set(kind, handle);
    return true;
  }

  #next(queue: ListQueue): void {
    if (queue.running !== null || this.#dead) return;
    const list = queue.waiting.shift();
    if (list === undefined) return;
    queue.running = { list, step: 0, totalMs: 0, syncMs: 0, lastSyncMs: 0 };
    this.#beginStep(queue);
  }

  #beginStep(queue: ListQueue): void {
    queue.stepMs = this.#machine.options.clock.monotonicMs();
    const { list, step } = queue.running!;
    const moreMs = list.ops[step]?.op === "sync" ? this.faults.syncDelayMs[queue.name] : 0;
    this.#later(() => this.#step(queue), moreMs);
  }

  /** Runs one operation of the current list; its completion follows as a step of its own. */
  #step(queue: ListQueue): void {
    const running = queue.running!;
    const resume = (): void => {
      addTime(running, this.#ageMs(queue));
      this.#beginStep(queue);
    };
    if (this.faults.holds(resume)) return;
    addTime(running, this.#ageMs(queue));
    const op = running.list.ops[running.step];
    if (op === undefined) {
      this.#finish(queue, null);
      return;
    }
    try {
      this.#run(op);
    } catch (error) {
      assert(error instanceof DiskError, String(error));
      this.#finish(queue, error);
      return;
    }
    running.step++;
    if (running.step < running.list.ops.length) this.#beginStep(queue);
    else this.#finish(queue, null);
  }

  #finish(queue: ListQueue, error: DiskError | null): void {
    const { list, totalMs, syncMs, lastSyncMs } = queue.running!;
    queue.running = null;
    this.#notify(() => {
      this.#completedTimes = { totalMs, syncMs, lastSyncMs };
      list.done(error);
    });
    this.#next(queue);
  }

  #notify(completion: () => void): void {
    const { clock, complete } = this.#machine.options;
    const notify = (): void => {
      if (!this.#dead) completion();
    };
    clock.startTimer(0, complete === undefined ? notify : () => complete(notify));
  }

  #later(callback: () => void, moreMs = 0): void {
    const { clock, latencyMs } = this.#machine.options;
    const span = latencyMs === undefined ? 0 : latencyMs.max - latencyMs.min;
    const delayMs = (latencyMs?.min ?? 0) + this.#machine.prng.float() * span;
    clock.startTimer(delayMs + moreMs, () => {
      if (!this.#dead) callback();
    });
  }

  #run(op: DiskOp): void {
    const path = this.#pathOf(op);
    this.#alive(path);
    if (op.op !== "close") this.#machine.options.beforeChange?.(op.op, path);
    const code = this.#machine.faults.check(op.op, path);
    this.#machine.options.trace?.add(`disk ${describe(op, path, code)}`);
    if (code !== null) {
      this.#applyFailure(op);
      throw new DiskError(code, path, op.op);
    }
    this.#perform(op);
  }

  #perform(op: DiskOp): void {
    const { tree } = this.#machine;
    switch (op.op) {
      case "write":
        return this.#write(op);
      case "sync":
        return this.#handle(op.file).file.sync();
      case "truncate":
      case "allocate":
        return this.#resize(op);
      case "rename":
        return this.#release(tree.rename(op.from, op.to));
      case "unlink":
        return this.#release(tree.unlink(op.path, "unlink"));
      case "syncDir":
        return tree.dir(op.path, "fsync directory").sync();
      case "close":
        return this.closeSync(op.file);
      default:
        return unreachable(op);
    }
  }

  /** Applies the side effects of a failure: a torn write, or `VirtualFile.failSync`. */
  #applyFailure(op: DiskOp): void {
    if (op.op === "sync") this.#handle(op.file).file.failSync(this.#machine.prng);
    if (op.op === "write") this.#tear(op);
  }

  /** Tears the writes that are in flight at a crash. */
  #tearRunning(): void {
    for (const { running } of Object.values(this.#queues)) {
      const op = running?.list.ops[running.step];
      if (!this.#dead && op?.op === "write") this.#tear(op);
    }
  }

  /** Writes a random prefix that ends at a sector boundary. */
  #tear(op: DiskOp & { op: "write" }): void {
    if (op.end === op.start) return;
    const stop = op.offset + this.#machine.prng.below(op.end - op.start);
    const bytes = Math.max(0, stop - (stop % SECTOR_BYTES) - op.offset);
    this.#write({ ...op, end: op.start + bytes });
  }

  #write(op: DiskOp & { op: "write" }): void {
    const { prng, options } = this.#machine;
    const handle = this.#handle(op.file);
    if (!handle.writable) throw new DiskError("EBADF", handle.path, "write");
    this.#charge(handle, op.offset + op.end - op.start);
    handle.file.write(op.bytes, op.start, op.end, op.offset);
    this.cache.add(op.file, op.offset, op.end - op.start);
    if (prng.chance(options.writeBackChance ?? 0.1)) handle.file.writeBack(prng, 0.5);
  }

  #resize(op: DiskOp & { op: "truncate" | "allocate" }): void {
    const handle = this.#handle(op.file);
    if (op.op === "allocate") {
      if (op.lengthBytes <= handle.file.size) return;
      this.#charge(handle, op.lengthBytes);
    } else if (op.lengthBytes < handle.file.chargedBytes) {
      this.#machine.usedBytes -= handle.file.chargedBytes - op.lengthBytes;
      handle.file.chargedBytes = op.lengthBytes;
    }
    handle.file.resize(op.lengthBytes);
  }

  #charge(handle: Handle, endBytes: number): void {
    const more = endBytes - handle.file.chargedBytes;
    if (more <= 0) return;
    const limit = this.#machine.options.capacityBytes ?? Number.POSITIVE_INFINITY;
    this.#failWith(this.#machine.usedBytes + more > limit ? "ENOSPC" : null, handle.path, "write");
    this.#machine.usedBytes += more;
    handle.file.chargedBytes = endBytes;
  }

  #release(node: VirtualFile | VirtualDir | undefined): void {
    if (!(node instanceof VirtualFile)) return;
    this.#machine.usedBytes -= node.chargedBytes;
    node.chargedBytes = 0;
  }

  #unlock(handle: Handle): void {
    for (const [kind, holder] of handle.file.locks) {
      if (holder === handle) handle.file.locks.delete(kind);
    }
  }

  #check(op: FaultPoint, path: string): void {
    this.#alive(path);
    this.#failWith(this.#machine.faults.check(op, path), path, op);
  }

  #failWith(code: string | null, path: string, operation: string): void {
    if (code !== null) throw new DiskError(code, path, operation);
  }

  #alive(path: string): void {
    if (this.#dead) throw new DiskError("EIO", path, "the process is dead:");
  }

  #handle(file: FileId): Handle {
    const handle = this.#handles.get(file);
    if (handle !== undefined) return handle;
    this.#alive(`file ${file}`);
    throw new AssertionError(`file ${file} is not open`);
  }

  /**
   * Copies bytes that are not shared. Shared bytes are read only when the write runs, which finds
   * callers that change them too early.
   */
  #ownBytes(op: DiskOp): DiskOp {
    if (op.op !== "write" || op.bytes.buffer instanceof SharedArrayBuffer) return op;
    const { file, start, end, offset } = op;
    const bytes = this.#copier.copy(op.bytes, start, end);
    return { op: "write", file, bytes, start: 0, end: bytes.length, offset };
  }

  #file(path: string, operation: string): VirtualFile {
    const node = this.#machine.tree.find(path);
    if (!(node instanceof VirtualFile)) throw new DiskError("ENOENT", path, operation);
    return node;
  }

  #pathOf(op: DiskOp): string {
    if (op.op === "rename") return op.from;
    return "path" in op ? op.path : this.#handle(op.file).path;
  }

  #note(line: string): void {
    this.#machine.options.trace?.add(`disk ${line}`);
  }
}
