// The two HTTP APIs of `skein metad`. See docs/metad.md.

import { hash } from "node:crypto";
import { hostName, isHostName } from "../../base/address.ts";
import { type Client, EtcdError } from "../../client/index.ts";
import type { HttpHandler, HttpListener, HttpRequest, HttpResponse } from "../../platform/http.ts";
import type { Counter, Labelled } from "../../platform/metrics.ts";
import type { Platform } from "../../platform/platform.ts";
import { type Document, negotiate, render } from "./format.ts";
import { manage } from "./management.ts";
import { Mirror } from "./mirror.ts";
import { parsePath, type Path } from "./tree.ts";
import { type Query, type View, viewOf } from "./view.ts";
import { addressOf, BODY_BYTES_MAX, Refusal } from "./writes.ts";

/** Waiters are checked at most this often, so that a burst of changes costs one check. */
const CHECK_DELAY_MS = 20;
/** Time limit of the cluster's answer to a health check. */
const PROBE_TIMEOUT_MS = 3000;
const METHODS = { metadata: ["GET", "HEAD"], management: ["GET", "PUT", "POST", "DELETE"] };
const NOT_FOUND = new Refusal(404, "Not found");
const IGNORE_BODY = { onBody() {}, onEnd() {}, onWritable() {}, onAbort() {} } as const;

export interface MetadOptions {
  readonly client: Client;
  readonly platform: Pick<Platform, "clock" | "logger" | "metrics">;
  /** Of the data's keys. Begins and ends with a slash, and is not below `/_metad/`. */
  readonly prefix: string;
  /** Servers of one group share mappings and rules. Has no slash. */
  readonly group: string;
  /** Takes the caller's address from `X-Forwarded-For`, which any caller can set. */
  readonly trustsForwardedFor: boolean;
  /** Names for the management API, besides IP addresses and `localhost`; `*` allows all. */
  readonly managementHosts: readonly string[];
  /** Stops following the cluster, and answers all waiting requests. */
  readonly signal: AbortSignal;
}

interface Exchange {
  readonly api: keyof typeof METHODS;
  readonly request: HttpRequest;
  readonly response: HttpResponse;
  readonly query: URLSearchParams;
}

/** A request that waits until its view changes. It keeps a hash, because views can be large. */
interface Waiter {
  readonly exchange: Exchange;
  readonly query: Query;
  readonly digest: string;
  mayHaveChanged: () => boolean;
}

/** Serves metadata from memory, by the caller's address. */
export class Metad {
  readonly #options: MetadOptions;
  readonly #mirror: Mirror;
  readonly #waiters = new Set<Waiter>();
  readonly #requests: Labelled<Counter>;
  #requestCount = 0;
  #isCheckDue = false;

  constructor(options: MetadOptions) {
    const { clock, logger, metrics } = options.platform;
    this.#options = options;
    this.#mirror = new Mirror({ ...options, logger });
    this.#mirror.listeners.add(() => {
      if (this.#isCheckDue || this.#waiters.size === 0) return;
      this.#isCheckDue = true;
      clock.startTimer(CHECK_DELAY_MS, () => this.#checkWaiters());
    });
    options.signal.addEventListener("abort", () => this.#checkWaiters());
    this.#requests = metrics.counters({
      name: "skein_metad_requests_total",
      help: "Answered requests.",
      labels: ["api", "code"],
    });
    const gauge = (name: string, help: string, read: () => number): void =>
      metrics.sampled({ name: `skein_metad_${name}`, help, type: "gauge" }, read);
    gauge("waiters", "Requests that wait for a change.", () => this.#waiters.size);
    gauge("version", "The version of the metadata in memory.", () => this.#mirror.version);
  }

  /** Resolves with null if the server follows the cluster, or else with the reason. */
  async problem(): Promise<string | null> {
    const { client, prefix } = this.#options;
    try {
      await client.kv.range(prefix, { countOnly: true, timeoutMs: PROBE_TIMEOUT_MS });
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      return this.#mirror.problem ?? error.message;
    }
    return this.#mirror.problem;
  }

  /** The metadata API. */
  readonly handleMetadata: HttpHandler = (request, response) => {
    const exchange = exchangeOf("metadata", request, response);
    try {
      const path = this.#admit(exchange);
      const { group } = this.#options;
      return this.#read(exchange, { group, address: this.#callerOf(request), path });
    } catch (error) {
      this.#reply(exchange, refusalOf(error));
      return null;
    }
  };

  /** The management API. It has no login, so it belongs on a loopback address. */
  readonly handleManagement: HttpHandler = (request, response) => {
    const exchange = exchangeOf("management", request, response);
    const chunks: Buffer[] = [];
    let length = 0;
    const run = async (): Promise<Document | null> => {
      // Any web page can make a browser send a POST to a loopback address.
      if (request.headers.has("origin")) throw new Refusal(403, "web pages may not use this API");
      this.#checkHost(request);
      if (length > BODY_BYTES_MAX) throw new Refusal(413, "the body is too large; split it");
      const { method } = request;
      const [path, body] = [this.#admit(exchange), Buffer.concat(chunks).toString()];
      const managed = { ...this.#options, mirror: this.#mirror };
      return manage(managed, { method, path, query: exchange.query, body });
    };
    return {
      ...IGNORE_BODY,
      onBody(bytes, start, end) {
        length += end - start;
        if (length <= BODY_BYTES_MAX) chunks.push(Buffer.from(bytes.subarray(start, end)));
      },
      onEnd: () => {
        void run()
          .catch(refusalOf)
          .then((result) => this.#reply(exchange, result));
      },
    };
  };

  /** After DNS rebinding, a page's reads have no `Origin`, but the page's name as `Host`. */
  #checkHost(request: HttpRequest): void {
    const host = hostName(request.host).toLowerCase();
    const names = ["localhost", ...this.#options.managementHosts];
    if (!isHostName(host) || names.some((name) => name === "*" || name.toLowerCase() === host))
      return;
    throw new Refusal(421, `unknown host ${JSON.stringify(host)}; add it to --host-whitelist`);
  }

  /** Returns the path of a request that can be served. @throws Refusal */
  #admit({ api, request }: Exchange): Path {
    if (!METHODS[api].includes(request.method)) throw new Refusal(405, "Method Not Allowed");
    // A 404 would tell the caller that its metadata is gone.
    if (this.#mirror.version === 0) throw new Refusal(503, "the metadata is not loaded yet");
    try {
      return parsePath(decodeURIComponent(request.target.split("?", 1)[0]!));
    } catch {
      throw new Refusal(400, "the path has an invalid escape");
    }
  }

  /** Only the last forwarded address counts: a proxy appends it to what its caller has sent. */
  #callerOf({ headers, remoteAddress }: HttpRequest): string {
    const forwarded = this.#options.trustsForwardedFor ? headers.get("x-forwarded-for") : undefined;
    if (forwarded !== undefined) return addressOf(forwarded.split(",").at(-1)!);
    return remoteAddress.replace(/^\[?(.*?)\]?:\d+$/, "$1");
  }

  #read(exchange: Exchange, query: Query): HttpListener | null {
    const view = viewOf(this.#mirror, query);
    const since = Number(exchange.query.get("prev_version"));
    // A higher version comes from another server, or from before a restore.
    const isOutdated = since > 0 && since !== this.#mirror.version;
    const waits = exchange.query.get("wait")?.toLowerCase() === "true";
    if (!waits || isOutdated || this.#options.signal.aborted) {
      this.#reply(exchange, view.value ?? NOT_FOUND);
      return null;
    }
    const waiter = { exchange, query, digest: digestOf(view), mayHaveChanged: view.mayHaveChanged };
    this.#waiters.add(waiter);
    return { ...IGNORE_BODY, onAbort: () => void this.#waiters.delete(waiter) };
  }

  /** Invariant: a change that a caller may not read does not end its wait. */
  #checkWaiters(): void {
    this.#isCheckDue = false;
    const isStopping = this.#options.signal.aborted;
    // A reply can start the next request of its connection, which adds a waiter.
    for (const waiter of Array.from(this.#waiters)) {
      if (!isStopping && !waiter.mayHaveChanged()) continue;
      const view = viewOf(this.#mirror, waiter.query);
      waiter.mayHaveChanged = view.mayHaveChanged;
      if (!isStopping && digestOf(view) === waiter.digest) continue;
      this.#waiters.delete(waiter);
      this.#reply(waiter.exchange, view.value ?? NOT_FOUND);
    }
  }

  /** `result` is null after a write. */
  #reply({ api, request, response, query }: Exchange, result: Document | Refusal | null): void {
    const format = negotiate(request.headers.get("accept"));
    const status = result instanceof Refusal ? result.status : 200;
    const isOutcome = result === null || result instanceof Refusal;
    const document = isOutcome ? outcomeOf(result, format === "text/plain") : result;
    const isPretty = !["", "false"].includes(query.get("pretty") ?? "");
    const id = `REQ-${++this.#requestCount}`;
    const headers: [string, string][] = [
      ["Content-Type", format],
      // The same URL has another answer for each caller.
      ["Cache-Control", "no-store"],
      ["X-Metad-RequestID", id],
      ["X-Metad-Version", String(this.#mirror.version)],
    ];
    if (status === 405) headers.push(["Allow", METHODS[api].join(", ")]);
    const { method, target, remoteAddress: from } = request;
    this.#options.platform.logger.log("debug", "request", { id, from, method, target, status });
    this.#requests.with(api, String(status)).add(1);
    response.send({ status, headers, body: render(document, format, isPretty) });
  }
}

function exchangeOf(api: Exchange["api"], request: HttpRequest, response: HttpResponse): Exchange {
  const query = new URLSearchParams(/\?.*/s.exec(request.target)?.[0]);
  return { api, request, response, query };
}

function digestOf({ value }: View): string {
  return value === undefined ? "" : hash("sha256", render(value, "application/json"));
}

function outcomeOf(refusal: Refusal | null, isText: boolean): Document {
  if (isText) return refusal === null ? "OK" : `${refusal.message}\n`;
  const fields =
    refusal === null
      ? { code: 200, type: "OK" }
      : { code: refusal.status, message: refusal.message, type: "ERROR" };
  return new Map<string, Document>(Object.entries(fields));
}

function refusalOf(error: unknown): Refusal {
  if (error instanceof Refusal) return error;
  if (error instanceof EtcdError) return new Refusal(500, error.message);
  throw error;
}
