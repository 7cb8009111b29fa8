import type { DiskOp } from "../../../platform/disk.ts";

/** An operation and its error code, for the trace. */
export function describe(op: DiskOp, path: string, code: string | null): string {
  const detail =
    op.op === "write"
      ? ` ${op.offset}+${op.end - op.start}`
      : op.op === "rename"
        ? ` ${op.to}`
        : "lengthBytes" in op
          ? ` ${op.lengthBytes}`
          : "";
  return `${op.op} ${path}${detail}${code === null ? "" : ` ${code}`}`;
}
