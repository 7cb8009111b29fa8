// The only path by which records are read: consistency modes, blocking, permissions and filters.

import { createHash } from "node:crypto";
import { parseDurationMs } from "../../../base/go/go-number.ts";
import { inSteps } from "../../../base/sliced.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import type { Grant } from "../permissions.ts";
import type { StateChange } from "../store/follower.ts";
import type { Need } from "../store/plan.ts";
import { type ConsulState, type Stored, type TopicChange, visibleIndex } from "../store/state.ts";
import { rightOf } from "../store/tables.ts";
import { parseFilter } from "./filter.ts";
import type { Shape } from "./filter-shapes.ts";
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
/** The reported age of a state that no quorum has confirmed. It fits into a 32-bit integer. */
const UNKNOWN_AGE_MS = 2 ** 31 - 1;
/** The memory of a selected row, whose records it shares with the state. */
export const ROW_BYTES = 128;
/** A value is held as base64, as JSON and as output, each a third larger than the value. */
const ENCODED_COPIES = 4;
/** Rows that are checked in one step: a few milliseconds with the longest filter. */
const ROWS_PER_STEP = 128;

/** A read. The answer consists of the rows that the caller may read, and that pass `?filter`. */
export interface Query<Row> {
  /** Both need no quorum: the agent's own state, or the last known catalog. Default: by request. */
  readonly source?: "local" | "stale";
  /** The fields that `?filter` may name. Without it, `?filter` is ignored, as in Consul. */
  readonly shape?: Shape;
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
  /** The other records that a row shows, and those that the answer shows beside its rows. */
  joined?(row: Row): readonly Stored[];
  heading?(state: ConsulState): readonly Stored[];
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

function parseOptions(request: ConsulRequest, { source, shape }: Query<unknown>) {
  const { params, exchange } = request;
  const mode = ["stale", "max_stale", "cached"].find((name) => params.has(name));
  if (mode !== undefined && params.has("consistent")) {
    throw new HttpError(400, `Cannot specify ?${mode} with ?consistent, conflicting semantics.`);
  }
  // Consul caches neither keys nor sessions, so their readers expect the current state.
  const isCacheable = /^\/v1\/(catalog|health)\//.test(exchange.request.target);
  const allowsStale =
    source !== undefined || (mode === "cached" ? isCacheable : mode !== undefined);
  if (!/^\d{0,20}$/.test(params.get("index") ?? "")) throw new HttpError(400, "Invalid index");
  return {
    ageMsMax: allowsStale ? durationMs(request, "max_stale") || Infinity : 0,
    seen: Number(params.get("index")),
    waitMs: Math.min(durationMs(request, "wait") || WAIT_MS_DEFAULT, WAIT_MS_MAX),
    filter: shape ? parseFilter(params.get("filter") ?? "", shape) : null,
  };
}

/**
 * Answers a read. The default mode is as strict as `?consistent`.
 *
 * Invariant: the permissions are checked after the wait, and are at least as new as the rows.
 */
export function serveQuery<Row>(request: ConsulRequest, query: Query<Row>): Promise<Reply> {
  return new QueryRun(request, query).answer();
}

/** What a caller can see at one moment, apart from the rows. */
interface Selection {
  readonly grant: Grant;
  readonly index: number;
  /** Of the shown records. It is computed only for a blocking query. */
  readonly digest: string;
  /** True if the caller already has this answer. */
  readonly isKnown: boolean;
}

class QueryRun<Row> {
  readonly #request: ConsulRequest;
  readonly #query: Query<Row>;
  readonly #options: ReturnType<typeof parseOptions>;
  readonly #source: { state: ConsulState; listeners: Set<(change: StateChange) => void> };
  #all: readonly Row[] = [];
  #changes: readonly TopicChange[] = [];
  #shown: Row[] = [];
  #chargedBytes = 0;
  /** True if a topic has changed since the rows were selected. */
  #hasChanged = false;

  constructor(request: ConsulRequest, query: Query<Row>) {
    this.#request = request;
    this.#query = query;
    this.#options = parseOptions(request, query);
    this.#source = query.source === "local" ? request.parts.local.records : request.parts.mirror;
    // A request that loses its memory may wait long for the step in which it ends.
    request.exchange.signal.addEventListener("abort", () => this.#dropRows());
  }

  get #isStale(): boolean {
    const { mirror, permissions } = this.#request.parts;
    const { ageMsMax } = this.#options;
    if (this.#query.source === "local") return true;
    // After a restore, the users of the new history must not read the keys of the old one.
    if (mirror.isSuperseded && !permissions.isOpen) return false;
    return mirror.isLoaded && ageMsMax > 0 && mirror.ageMs <= ageMsMax;
  }

  async answer(): Promise<Reply> {
    const query = this.#query;
    const { exchange, parts } = this.#request;
    const listener = ({ topics }: StateChange): void => {
      this.#hasChanged ||= query.topics.some((prefix) => topics?.hasUnder(prefix) ?? true);
      if (this.#hasChanged) exchange.wake();
    };
    this.#source.listeners.add(listener);
    const { grant, index } = await this.#select()
      .then((first) => (first.isKnown ? this.#awaitChange(first) : first))
      .finally(() => this.#source.listeners.delete(listener));
    const rows = this.#shown;
    exchange.charge(replyBytes(rows.map((row) => query.entryOf(row).bytes)));
    exchange.signal.throwIfAborted();
    const reply =
      query.reply?.(rows, grant.mayRead) ?? streamed(items(rows, query.view.bind(query)));
    if (query.source !== undefined) return reply;
    const ageMs = this.#isStale ? Math.min(parts.mirror.ageMs, UNKNOWN_AGE_MS) : 0;
    const headers = [
      ["X-Consul-Index", String(index)],
      ["X-Consul-Knownleader", String(parts.mirror.problem === null)],
      ["X-Consul-Lastcontact", String(Math.floor(ageMs))],
    ] as const;
    return { ...reply, headers: [...reply.headers, ...headers] };
  }

  async #refresh(): Promise<Grant> {
    const { mirror, permissions } = this.#request.parts;
    const { scope, isRefusable } = this.#query;
    const [grant] = await Promise.all([
      this.#request.grant(scope, this.#isStale),
      this.#isStale || mirror.sync(),
    ]);
    if (isRefusable && !grant.mayRead(scope[0].key)) throw permissions.denial(scope);
    return grant;
  }

  /** Takes all that the answer needs from one version of the state. */
  #capture() {
    const query = this.#query;
    const { state } = this.#source;
    this.#hasChanged = false;
    const ownIndex = query.index?.(state);
    this.#all = query.rows(state);
    this.#changes = ownIndex === undefined ? state.changesOf(query.topics) : [];
    this.#chargedBytes = Math.max(this.#all.length, this.#changes.length) * ROW_BYTES;
    this.#request.exchange.charge(this.#chargedBytes);
    const floor = ownIndex ?? state.floor;
    const revision = this.#changes.reduce((last, each) => Math.max(last, each.revision), floor);
    const heading = query.heading?.(state) ?? [];
    return { floor, revision, heading, hasHash: query.isKnown?.(state) ?? false };
  }

  /**
   * A client selects one list at a time. `#capture` cannot be sliced, and a flood would otherwise
   * run thousands of captures back to back, each filling an event-loop iteration and holding rows.
   */
  async #select(): Promise<Selection> {
    const grant = await this.#refresh();
    const { source, isRefusable } = this.#query;
    try {
      // The get of one key and the agent's own state are short.
      if (source !== "local" && !isRefusable) await this.#request.awaitTurn();
      return await this.#selectFor(grant);
    } finally {
      this.#request.endTurn();
    }
  }

  /** Invariant: the result and `#shown` depend on no record that the caller may not read. */
  async #selectFor(grant: Grant): Promise<Selection> {
    const request = this.#request;
    const query = this.#query;
    const { seen, filter } = this.#options;
    const { floor, revision, heading, hasHash } = await request.step(() => this.#capture());
    if (query.source !== "local" && revision > grant.revision) {
      // The client's other lists must not wait for the cluster too.
      request.endTurn();
      grant = await this.#refresh();
    }
    const hash = createHash("sha256");
    // After a restore, one revision can stand for two writes, which were seen at different times.
    const add = ({ key, modRevision, seenMs }: Stored) =>
      hash.update(`${modRevision} ${seenMs} ${key}\n`);
    heading.filter((entry) => grant.mayRead(rightOf(entry))).forEach(add);
    let index = floor;
    await request.exchange.run(
      inSteps(0, Math.max(this.#all.length, this.#changes.length), ROWS_PER_STEP, (from, to) => {
        index = visibleIndex(this.#changes.slice(from, to), index, grant.mayRead);
        for (const row of this.#all.slice(from, to)) {
          const entry = query.entryOf(row);
          if (!grant.mayRead(rightOf(entry)) || filter?.(query.view(row)) === false) continue;
          this.#shown.push(row);
          if (seen > 0 || query.isKnown) [entry, ...(query.joined?.(row) ?? [])].forEach(add);
        }
      }),
    );
    const isKnown = query.source ? hasHash && this.#shown.length > 0 : index <= seen;
    return { grant, index, digest: hash.digest("hex"), isKnown };
  }

  /** Waits for a change of the shown records, the time limit or the shutdown. */
  async #awaitChange(first: Selection): Promise<Selection> {
    const { exchange, parts } = this.#request;
    const { mirror, timers, stopping, waiting } = parts;
    const { seen, waitMs } = this.#options;
    const limitMs = first.index < seen ? Math.min(waitMs, UNKNOWN_INDEX_WAIT_MS) : waitMs;
    let isOver = false;
    const timer = timers.startTimer(limitMs * (1 + timers.random() * JITTER_FRACTION), () => {
      isOver = true;
      exchange.wake();
    });
    waiting.add(exchange);
    try {
      for (;;) {
        this.#dropRows();
        exchange.charge(-this.#chargedBytes);
        await exchange.until(() => this.#hasChanged || isOver || stopping.aborted);
        if (!this.#isStale && mirror.problem !== null) throw mirror.unavailable();
        const next = await this.#select();
        if (isOver || stopping.aborted || next.digest !== first.digest) return next;
      }
    } finally {
      waiting.delete(exchange);
      timers.cancelTimer(timer);
    }
  }

  #dropRows(): void {
    this.#all = [];
    this.#changes = [];
    this.#shown = [];
  }
}
