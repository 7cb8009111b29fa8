/** The rows of the comparison's table, as flags of skein-load. */
import type { LoadFlags, LoadResult } from "./loader.ts";

/** The amount of data and the length of each row. */
export interface Scale {
  /** Number of preloaded keys; their names begin with `bench/`, their values have 256 bytes. */
  readonly keys: number;
  readonly seconds: number;
  readonly warmupSeconds: number;
}

/**
 * For the full comparison. The warm-up covers V8's compilation, which takes about a second of CPU
 * time per code path.
 */
export const FULL: Scale = { keys: 1_000_000, seconds: 3, warmupSeconds: 2 };
/** For the short comparison (`--short`). */
export const SHORT: Scale = { keys: 100_000, seconds: 1.5, warmupSeconds: 2 };

/** One row of the table. */
export interface Row {
  readonly workload: string;
  /** Number of connections × calls in flight on each. */
  readonly shape: string;
  readonly flags: LoadFlags;
  /** True when the row uses RangeStream, which etcd has since version 3.7. */
  readonly needsStream: boolean;
  /** The measured time is split into this many slices, which alternate between the servers. */
  readonly slices: number;
}

const SHAPES: Readonly<Record<string, LoadFlags>> = {
  "16×8": { conns: 16, inflight: 8 },
  "128×1": { conns: 128, inflight: 1 },
  "500×1": { conns: 500, inflight: 1 },
  "100×10": { conns: 100, inflight: 10 },
  "8×1": { conns: 8, inflight: 1 },
  "2×1": { conns: 2, inflight: 1 },
  "1×1": { conns: 1, inflight: 1 },
};

/** For lists of 100,000 keys, which take some servers most of a second each. */
const HUGE = { limit: 100_000, "timeout-ms": 60_000, seconds: 6 };
const UUID_VALUE_BYTES = 1024;
/**
 * A single client mostly waits for the machine to wake its threads, and on a shared machine that
 * time can double from one second to the next. So the servers alternate in short slices.
 */
const SINGLE_CLIENT_SLICES = 10;

function row(workload: string, shape: string, flags: LoadFlags = {}): Row {
  const kind = workload.split(" ")[0]!;
  return {
    workload,
    shape,
    flags: { workload: kind, ...SHAPES[shape], ...flags },
    needsStream: kind === "stream",
    slices: shape === "1×1" ? SINGLE_CLIENT_SLICES : 1,
  };
}

/**
 * All rows. Reads come before the writes, which add history; `insert` comes before the rows that
 * use its keys.
 */
export const ROWS: readonly Row[] = [
  row("range", "16×8"),
  row("range", "128×1"),
  row("range", "500×1"),
  row("range", "1×1"),
  row("srange", "16×8"),
  row("srange", "128×1"),
  row("list 1k", "8×1", { limit: 1000 }),
  row("stream 1k", "8×1", { limit: 1000 }),
  row("list 100k", "2×1", HUGE),
  row("stream 100k", "2×1", HUGE),
  row("put", "16×8"),
  row("put", "128×1"),
  row("put", "500×1"),
  row("put", "100×10"),
  row("put", "1×1"),
  row("txn", "16×8"),
  row("mixed", "16×8"),
  row("mixed", "128×1"),
  row("insert", "16×8", { value: UUID_VALUE_BYTES }),
  row("query", "16×8", { value: UUID_VALUE_BYTES }),
  row("delete", "16×8", { value: UUID_VALUE_BYTES }),
];

/** The rows that the short comparison measures. */
export const SHORT_ROWS: readonly Row[] = ROWS.filter((each) =>
  ["range 16×8", "list 1k 8×1", "put 16×8", "put 128×1"].includes(rowId(each)),
);

/** Id of the row in the results and on the command line. */
export function rowId(each: Row): string {
  return `${each.workload} ${each.shape}`;
}

/**
 * Returns the rows that `wanted` names by workload (`put`, `list 1k`), by shape or by id (`put
 * 16×8`); all rows when it is empty.
 */
export function chooseRows(all: readonly Row[], wanted: readonly string[]): readonly Row[] {
  if (wanted.length === 0) return all;
  const names = new Set(wanted.map((name) => name.replace(/(\d)x(\d)/, "$1×$2")));
  return all.filter((each) =>
    [rowId(each), each.workload, each.shape].some((name) => names.has(name)),
  );
}

/**
 * The flags of a row. `inserted` is the result of this round's `insert` row, whose keys `query` and
 * `delete` use.
 */
export function flagsFor(each: Row, scale: Scale, inserted: LoadResult | undefined): LoadFlags {
  const base = {
    keys: scale.keys,
    seconds: scale.seconds,
    warmup: scale.warmupSeconds,
    ...each.flags,
  };
  if (each.workload === "query") return { ...base, keys: inserted?.next ?? 4 };
  // No warm-up: each key can be deleted only once, so the row ends when all are gone.
  if (each.workload === "delete") return { ...base, keys: inserted?.next ?? 4, warmup: 0 };
  return base;
}
