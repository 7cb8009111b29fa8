// The only path by which records are read: consistency modes, blocking, permissions and filters.

import { parseDurationMs } from "../../../base/go/go-number.ts";
import { inSteps } from "../../../base/sliced.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import type { Grant } from "../permissions.ts";
import type { StateChange } from "../store/follower.ts";
import type { Need } from "../store/plan.ts";
import type { ConsulState, Stored } from "../store/state.ts";
import { tableOf } from "../store/tables.ts";
import { parseFilter } from "./filter.ts";
import { items, type Reply, streamed } from "./replies.ts";
import type { ConsulRequest } from "./request.ts";

/** Consul's default and limit, and the part that it adds at random to spread the clients. */
const WAIT_MS_DEFAULT = 300_000;
const WAIT_MS_MAX = 600_000;
const JITTER_FRACTION = 1 / 16;
/**
 * The wait for an index above the current one. Indexes never fall, so its client has seen a history
 * that a restore has undone. An answer at once would make a client that keeps its index spin.
 */
const UNKNOWN_INDEX_WAIT_MS = 2000;
/** The memory of a selected row, whose records it shares with the state. */
export const ROW_BYTES = 128;
/** A value is held as base64, as JSON and as output, each a third larger than the value. */
const ENCODED_COPIES = 4;
/** Rows that are checked in one step: a few milliseconds with the longest filter. */
const ROWS_PER_STEP = 128;

/** A read. The answer consists of the rows that the caller may read, and that pass `?filter`. */
export interface Query<Row> {
  /** Contains the permissions for all rows. */
  readonly scope: readonly Need[];
  /** Answers 403 instead of an empty result, if the only key of the scope may not be read. */
  readonly isRefusable?: boolean;
  /** Invariant: the rows change only when one of these topics does. */
  readonly topics: readonly string[];
  /** Replaces the index of the topics, unless it returns undefined. */
  index?(state: ConsulState): number | undefined;
  /** Makes the query wait while it returns true, instead of `?index`. */
  isKnown?(state: ConsulState): boolean;
  rows(state: ConsulState): readonly Row[];
  /** The record whose permission protects the row. */
  entryOf(row: Row): Stored;
  view(row: Row): unknown;
  /** Default: the array of the views. */
  reply?(rows: readonly Row[], mayRead: (key: string) => boolean): Reply;
}

/** The scope of all keys with these prefixes. */
export function allUnder(...prefixes: string[]): Need[] {
  return prefixes.map((key) => ({ action: "get", key, prefix: true }));
}

/** The memory for a reply. A slow reader keeps all of its rows alive, and one in encoded form. */
export function replyBytes(rowBytes: readonly number[]): number {
  const largest = rowBytes.reduce((a, b) => Math.max(a, b), 0);
  return rowBytes.reduce((a, b) => a + b, ENCODED_COPIES * largest);
}

function durationMs({ params }: ConsulRequest, name: string): number {
  const parsed = parseDurationMs(params.get(name) || "0", "");
  if ("error" in parsed) throw new HttpError(400, `Invalid ${name} time`);
  return Math.max(parsed.value, 0);
}

function parseOptions(request: ConsulRequest) {
  const { params } = request;
  const allowsStale = params.has("stale") || params.has("max_stale");
  if (allowsStale && params.has("consistent")) {
    throw new HttpError(400, "Cannot specify ?stale with ?consistent, conflicting semantics.");
  }
  if (!/^\d{0,20}$/.test(params.get("index") ?? "")) throw new HttpError(400, "Invalid index");
  return {
    ageMsMax: allowsStale ? durationMs(request, "max_stale") || Infinity : 0,
    seen: Number(params.get("index")),
    waitMs: Math.min(durationMs(request, "wait") || WAIT_MS_DEFAULT, WAIT_MS_MAX),
    filter: parseFilter(params.get("filter") ?? ""),
  };
}

/**
 * Answers a read. The default mode is as strict as `?consistent`.
 *
 * Invariant: the permissions are checked after the wait, and are at least as new as the rows.
 */
export async function serveQuery<Row>(request: ConsulRequest, query: Query<Row>): Promise<Reply> {
  const { exchange } = request;
  const { mirror, permissions } = request.parts;
  const { ageMsMax, seen, waitMs, filter } = parseOptions(request);
  const isStale = (): boolean => mirror.ageMs < ageMsMax;
  const indexNow = (): number => query.index?.(mirror.state) ?? mirror.state.indexOf(query.topics);
  const refresh = async (): Promise<Grant> => {
    const { scope, isRefusable } = query;
    const [fresh] = await Promise.all([
      request.grant(scope, isStale()),
      isStale() || mirror.sync(),
    ]);
    if (isRefusable && !fresh.mayRead(scope[0].key)) throw permissions.denial(scope);
    return fresh;
  };
  let grant = await refresh();
  const first = await request.step(indexNow);
  if (query.isKnown?.(mirror.state) ?? first <= seen) {
    const isKnown = (): boolean => query.isKnown?.(mirror.state) ?? indexNow() === first;
    const limitMs = first < seen ? Math.min(waitMs, UNKNOWN_INDEX_WAIT_MS) : waitMs;
    const isCutOff = (): boolean => !isStale() && mirror.problem !== null;
    await waitFor(request, query.topics, limitMs, () => isCutOff() || !isKnown());
    if (isCutOff()) throw mirror.unavailable();
    grant = await refresh();
  }
  let all: readonly Row[] = [];
  let rows: Row[] = [];
  // A request that loses its memory may wait long for the step in which it ends.
  exchange.signal.addEventListener("abort", () => (all = rows = []));
  const index = await request.step(() => {
    all = query.rows(mirror.state);
    exchange.charge(all.length * ROW_BYTES);
    return indexNow();
  });
  if (index > grant.revision) grant = await refresh();
  const isShown = (row: Row): boolean => {
    const { key, record } = query.entryOf(row);
    return (
      grant.mayRead(tableOf(key)!.rightOf?.(record) ?? key) && (filter?.(query.view(row)) ?? true)
    );
  };
  await exchange.run(
    inSteps(0, all.length, ROWS_PER_STEP, (from, to) =>
      rows.push(...all.slice(from, to).filter(isShown)),
    ),
  );
  exchange.charge(replyBytes(rows.map((row) => query.entryOf(row).bytes)));
  exchange.signal.throwIfAborted();
  const reply =
    query.reply?.(rows, grant.mayRead) ?? streamed(items(rows, (row) => query.view(row)));
  const headers = [
    ["X-Consul-Index", String(index)],
    ["X-Consul-Knownleader", String(mirror.problem === null)],
    ["X-Consul-Lastcontact", String(isStale() ? Math.floor(mirror.ageMs) : 0)],
  ] as const;
  return { ...reply, headers: [...reply.headers, ...headers] };
}

/** Waits until `isDone`, the time limit or the shutdown. Asks only after a change of `topics`. */
async function waitFor(
  { exchange, parts }: ConsulRequest,
  topics: readonly string[],
  limitMs: number,
  isDone: () => boolean,
): Promise<void> {
  const { mirror, timers, stopping, waiting } = parts;
  let [hasChanged, isOver] = [true, false];
  const listener = (change: StateChange): void => {
    hasChanged ||= topics.some((prefix) => change.topics?.hasUnder(prefix) ?? true);
    if (hasChanged) exchange.wake();
  };
  const timer = timers.startTimer(limitMs * (1 + timers.random() * JITTER_FRACTION), () => {
    isOver = true;
    exchange.wake();
  });
  mirror.listeners.add(listener);
  waiting.add(exchange);
  try {
    do {
      await exchange.until(() => hasChanged || isOver || stopping.aborted);
      hasChanged = false;
    } while (!isOver && !stopping.aborted && !(await exchange.step(isDone)));
  } finally {
    mirror.listeners.delete(listener);
    waiting.delete(exchange);
    timers.cancelTimer(timer);
  }
}
