import type { DiskOp } from "../../platform/disk.ts";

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
  /** Number of operations that have failed as planned. */
  hits = 0;
  /** Called for each injected failure. */
  onHit: (op: FaultPoint, path: string) => void = () => {};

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
