/** Turns what Kubernetes has seen of one fault into figures. */
import { duration, failedOf, longestMs, SLOW_MS, watchDelayMs } from "../figures.ts";
import type { Request } from "../load.ts";
import { isBlankRow } from "./event-rows.ts";

/** One fault on one server. */
export interface KubernetesOutcome {
  readonly faultMs: number;
  /** The creates and gets. Their `dueMs` count from the start of the fault. */
  readonly requests: readonly Request[];
  /** The components that have lost their leader election. */
  readonly deposed: readonly string[];
  /** The rows that `kubectl get events -w` has printed. */
  readonly eventRows: readonly string[];
}

/** The headings of the cells of `cellsOf`. */
export const HEADINGS = [
  "duration",
  "failed creates",
  `creates over ${duration(SLOW_MS)}`,
  "failed gets",
  "longest wait",
  "longest watch delay",
  "lost elections",
  "blank rows",
];

/** The figures of one outcome, as text. Requests that were over before the fault do not count. */
export function cellsOf(outcome: KubernetesOutcome): string[] {
  const requests = outcome.requests.filter(
    ({ dueMs, waitMs, eventMs = 0 }) => dueMs + Math.max(waitMs, eventMs) >= 0,
  );
  const gets = requests.filter(({ key }) => key === undefined);
  const creates = requests.filter(({ key }) => key !== undefined);
  const created = creates.filter(({ error }) => error === undefined);
  return [
    duration(outcome.faultMs),
    `${failedOf(creates).length} of ${creates.length}`,
    String(created.filter(({ waitMs }) => waitMs > SLOW_MS).length),
    String(failedOf(gets).length),
    duration(longestMs(requests, "waitMs")),
    duration(watchDelayMs(created)),
    String(outcome.deposed.length),
    String(outcome.eventRows.filter(isBlankRow).length),
  ];
}
