import type { Histogram, Labelled } from "../../platform/metrics.ts";
import type { Platform } from "../../platform/platform.ts";
import type { ReadObserver } from "../../service/kv/read-times.ts";
import type { SharedParts } from "../../service/shared-parts.ts";
import { ApplyTimes } from "./apply-times.ts";
import { exponentialBuckets } from "./disk-metrics.ts";
import { durationText } from "../../base/units.ts";

/** Bounds for work in memory: 0.1 ms to 52 s. */
const WORK_BUCKETS = exponentialBuckets(0.0001, 2, 20);

/** Gets the time of a finished request. `type` is etcd's name for it, as in "ReadonlyTxn". */
export type RequestObserver = (
  type: string,
  isSuccess: boolean,
  durationMs: number,
  count?: number,
) => void;

/**
 * Registers the histograms of requests, and connects those of reads to `service`. Returns what the
 * applier and the key space report to. What exactly is timed is in docs/reference/metrics.md. Work
 * on the store that takes longer than `thresholdMs` is also logged.
 */
export function requestMetrics(
  { metrics, clock, logger }: Platform,
  service: Pick<SharedParts, "rangeTimes" | "txnTimes" | "proposer">,
  thresholdMs: number,
): { applyTimes: ApplyTimes; observeRequest: RequestObserver } {
  const requests = metrics.histograms({
    name: "etcd_server_request_duration_seconds",
    help: "Seconds until a request had its answer; those answered together count as the oldest.",
    labels: ["success", "type"],
    buckets: exponentialBuckets(0.001, 2, 14),
  });
  const ranges = metrics.histograms({
    name: "etcd_server_range_duration_seconds",
    help: "Seconds that a Range worked on the store; those answered together share their time.",
    labels: ["success"],
    buckets: WORK_BUCKETS,
  });
  const applies = metrics.histograms({
    name: "etcd_server_apply_duration_seconds",
    help: "Seconds that an entry took to apply; those applied together share their time.",
    labels: ["op", "success", "version"],
    buckets: WORK_BUCKETS,
  });
  const report = (tookMs: number, request: string, prefix = ""): void =>
    logger.log("warn", "apply request took too long", {
      took: durationText(tookMs),
      "expected-duration": durationText(thresholdMs),
      prefix,
      request,
    });
  const checkReads = (kind: string, tookMs: number, count: number): void => {
    if (tookMs > thresholdMs) report(tookMs, `${kind}:${count}`, `read-only ${kind} `);
  };
  const observeRanges = byOutcome(ranges);
  service.rangeTimes.observer = {
    worked: (isSuccess, eachMs, count) => {
      observeRanges(isSuccess, eachMs, count);
      checkReads("range", eachMs * count, count);
    },
    answered: byOutcome(requests, "Range"),
  };
  service.txnTimes.observer = {
    worked: (_isSuccess, eachMs, count) => checkReads("txn", eachMs * count, count),
    answered: byOutcome(requests, "ReadonlyTxn"),
  };
  const successes: Record<string, Histogram> = {};
  const observeRequest: RequestObserver = (type, isSuccess, durationMs, count = 1) => {
    const series = isSuccess
      ? (successes[type] ??= requests.with("true", type))
      : requests.with("false", type);
    series.observe(durationMs / 1000, count);
  };
  const applyTimes = new ApplyTimes({
    clock,
    slow: { thresholdMs, report },
    proposedMs: (requestId) => service.proposer.proposedMs(requestId),
    observerOf: (kind, isSuccess) => {
      const name = kind.charAt(0).toUpperCase() + kind.slice(1);
      return {
        applied: fromFirstUse(applies, [name, String(isSuccess), "v3"]),
        // As in etcd, a request that was applied counts as a success even if it returned an error.
        answered: fromFirstUse(requests, ["true", name]),
      };
    },
  });
  return { applyTimes, observeRequest };
}

/** Observes in a family whose first label is `success`. */
function byOutcome(family: Labelled<Histogram>, ...others: string[]): ReadObserver["worked"] {
  const succeeded = fromFirstUse(family, ["true", ...others]);
  const failed = fromFirstUse(family, ["false", ...others]);
  return (isSuccess, durationMs, count) => (isSuccess ? succeeded : failed)(durationMs, count);
}

/** Observes in one series, which is looked up once, and is not shown before it is used. */
function fromFirstUse(
  family: Labelled<Histogram>,
  labels: readonly string[],
): (durationMs: number, count: number) => void {
  let series: Histogram | null = null;
  return (durationMs, count) => {
    series ??= family.with(...labels);
    series.observe(durationMs / 1000, count);
  };
}
