/**
 * The project's performance goals relative to etcd, and their check against
 * measured medians.
 */
import { ratio } from "./results.ts";
import type { Medians } from "./results.ts";
import type { Sample } from "./round.ts";
import type { ServerName } from "./servers.ts";

/** A bound on Skein's figure relative to etcd's. */
export interface Target {
  readonly row: string;
  readonly what: string;
  readonly pick: (sample: Sample) => number;
  readonly atLeast?: number;
  readonly atMost?: number;
}

/** Calls per second. */
export const speed = (sample: Sample) => sample.throughput;
/** CPU time per operation, in µs. */
export const cpu = (sample: Sample) => sample.cpuUsPerOp;
/** Median latency, in µs. */
export const p50 = (sample: Sample) => sample.p50Us;

export const TARGETS: readonly Target[] = [
  { row: "put 16×8", what: "throughput", pick: speed, atLeast: 2.5 },
  { row: "put 16×8", what: "CPU per op", pick: cpu, atMost: 1 / 3 },
  { row: "put 128×1", what: "CPU per op", pick: cpu, atMost: 1 / 2 },
  { row: "range 16×8", what: "throughput", pick: speed, atLeast: 4 },
  { row: "range 16×8", what: "CPU per op", pick: cpu, atMost: 1 / 6 },
  { row: "range 128×1", what: "CPU per op", pick: cpu, atMost: 1 / 4 },
  { row: "srange 16×8", what: "throughput", pick: speed, atLeast: 4 },
  { row: "srange 16×8", what: "CPU per op", pick: cpu, atMost: 1 / 6 },
  { row: "srange 128×1", what: "CPU per op", pick: cpu, atMost: 1 / 4 },
  { row: "txn 16×8", what: "throughput", pick: speed, atLeast: 2 },
  { row: "put 1×1", what: "p50 latency", pick: p50, atMost: 1 },
  { row: "list 100k 2×1", what: "throughput", pick: speed, atLeast: 2 },
  { row: "stream 100k 2×1", what: "throughput", pick: speed, atLeast: 2 },
];

/** One target with the ratio that was measured; `ratio` is undefined when a figure is missing. */
export interface TargetResult {
  readonly row: string;
  readonly what: string;
  readonly bound: string;
  readonly ratio: number | undefined;
  readonly isMet: boolean;
}

/** Checks every target against the medians of one comparison. */
export function checkTargets(
  medians: Medians,
  targets = TARGETS,
  rival: ServerName = "etcd-3.7",
): readonly TargetResult[] {
  return targets.map(({ row, what, pick, atLeast, atMost }) => {
    const found = ratio(medians[row], rival, pick);
    const isMet = found !== undefined && found >= (atLeast ?? 0) && found <= (atMost ?? Infinity);
    const bound = atLeast === undefined ? `≤ ${atMost!.toFixed(3)}` : `≥ ${atLeast}`;
    return { row, what, bound, ratio: found, isMet };
  });
}
