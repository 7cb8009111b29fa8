import type { DiskOp, DiskQueue } from "../../platform/disk.ts";

/** Operations that can be made to fail, in both their asynchronous and blocking forms. */
export type FaultPoint = DiskOp["op"] | "open" | "read" | "mkdir" | "lock";

/** One planned failure. */
export interface Fault {
  /** The operation that fails; default: every one that writes. */
  readonly op?: FaultPoint;
  /** Only for paths that contain this text. */
  readonly path?: string;
  /** Number of matching operations that succeed first; default 0. */
  readonly after?: number;
  /** How many of them then fail; default 1. */
  readonly times?: number;
  /** POSIX name of the error: EIO, ENOSPC, EROFS … */
  readonly code: string;
}

const READING: ReadonlySet<FaultPoint> = new Set(["read", "open", "close", "lock"]);

/** The failures that are planned for one disk. */
export class FaultPlan {
  #faults: { fault: Fault; seen: number }[] = [];
  /** True to make every writing operation fail with EROFS. */
  readOnly = false;
  /** The time that each sync of a queue takes in addition to the latency, in ms. */
  readonly syncDelayMs: Record<DiskQueue, number> = { log: 0, data: 0 };
  /** Number of operations that have failed as planned. */
  hits = 0;
  /** Called for each injected failure. */
  onHit: (op: FaultPoint, path: string) => void = () => {};

  /** The blocking changes that were made during a hang. Each would have stopped the event loop. */
  readonly blockedCalls: string[] = [];
  /** What continues when the hang ends. Null while the disk does not hang. */
  #held: (() => void)[] | null = null;

  /**
   * No submitted operation completes until the returned function is called. Reads still work, as on
   * a frozen file system.
   */
  hang(): () => void {
    const held = (this.#held ??= []);
    return () => {
      this.#held = null;
      for (const resume of held.splice(0)) resume();
    };
  }

  /** True during a hang. `resume` is then called when the hang ends. */
  holds(resume: () => void): boolean {
    this.#held?.push(resume);
    return this.#held !== null;
  }

  /** Call for each operation that changes the file system. */
  noteChange(op: FaultPoint, path: string): void {
    if (this.#held !== null) this.blockedCalls.push(`${op} ${path}`);
  }

  add(fault: Fault): void {
    this.#faults.push({ fault, seen: 0 });
  }

  clear(): void {
    this.#faults = [];
    this.readOnly = false;
  }

  /** The code with which this operation has to fail, or null. Counts the operation. */
  check(op: FaultPoint, path: string): string | null {
    if (this.readOnly && !READING.has(op)) return "EROFS";
    if (!READING.has(op)) this.noteChange(op, path);
    let code: string | null = null;
    for (const entry of this.#faults) {
      const { fault } = entry;
      if (fault.op === undefined ? READING.has(op) : fault.op !== op) continue;
      if (fault.path !== undefined && !path.includes(fault.path)) continue;
      const at = entry.seen++ - (fault.after ?? 0);
      if (at >= 0 && at < (fault.times ?? 1)) code ??= fault.code;
    }
    if (code === null) return null;
    this.hits += 1;
    this.onHit(op, path);
    return code;
  }
}
