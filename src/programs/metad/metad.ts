// The two HTTP APIs of `skein metad`. See docs/guides/metad.md.
//
// Behavior that the guide leaves out:
// - A path that is missing or forbidden gets 404, and any request before the first read gets 503.
// - A wait with an outdated `prev_version` is answered at once, possibly with the same data.
// - Each write is one transaction, and is answered once this server's reads show it.
// - Unlike in yunify's metad, an empty `subs` deletes nothing, and a rule for `/nodes/1/name` does
//   not switch off a rule with `*` for the rest of `/nodes/1`.

import { createHash } from "node:crypto";
import { hostName, isHostName } from "../../base/address.ts";
import { type Client, EtcdError } from "../../client/index.ts";
import type { HttpRequest } from "../../platform/http.ts";
import type { Counter, Labelled } from "../../platform/metrics.ts";
import type { Platform } from "../../platform/platform.ts";
import { jsonBodyText, queryBytes, requestText } from "../common/query.ts";
import { type Document, negotiate, render } from "./format.ts";
import { manage } from "./management.ts";
import { Mirror } from "./mirror.ts";
import { parsePath, type Path } from "./tree.ts";
import { type Query, type View, viewOf } from "./view.ts";
import { addressOf, BODY_BYTES_MAX } from "./writes.ts";
import type { Sliced } from "../../base/sliced.ts";
import { isBrowser } from "../../edge/http/origin.ts";
import {
  chunksOf,
  type Exchange,
  type ExchangeHandler,
  HttpError,
  type StreamedReply,
} from "../../edge/http/exchange.ts";

/** Waiters are checked at most this often, so that a burst of changes costs one check. */
const CHECK_DELAY_MS = 20;
/** Time limit of the cluster's answer to a health check. */
const PROBE_TIMEOUT_MS = 3000;
const METHODS = { metadata: ["GET", "HEAD"], management: ["GET", "PUT", "POST", "DELETE"] };
const NOT_FOUND = new HttpError(404, "Not found");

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

type Api = keyof typeof METHODS;

/** Serves metadata from memory, by the caller's address. */
export class Metad {
  readonly #options: MetadOptions;
  readonly #mirror: Mirror;
  readonly #waiters = new Set<Exchange>();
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
  readonly handleMetadata: ExchangeHandler = (exchange) =>
    this.#read(exchange).catch((error: unknown) =>
      this.#reply("metadata", exchange.request, refusalOf(error)),
    );

  /** The management API. It has no login, so it belongs on a loopback address. */
  readonly handleManagement: ExchangeHandler = async (exchange) =>
    this.#reply("management", exchange.request, await this.#manage(exchange).catch(refusalOf));

  async #manage(exchange: Exchange): Promise<Document | null> {
    const { request } = exchange;
    // Any web page can make a browser send a POST to a loopback address.
    if (request.headers.has("origin")) throw new HttpError(403, "web pages may not use this API");
    this.#checkHost(request);
    const bytes = await exchange.body(BODY_BYTES_MAX);
    if (bytes === null) throw new HttpError(413, "the body is too large; split it");
    const body = jsonBodyText(bytes);
    const path = this.#admit("management", request);
    const query = new URLSearchParams();
    for (const [name, value] of queryOf(request))
      query.append(name, requestText(value, "the query"));
    const parsed = { method: request.method, path, query, body, exchange };
    return exchange.step(() => manage({ ...this.#options, mirror: this.#mirror }, parsed));
  }

  /** After DNS rebinding, a page's reads have no `Origin`, but the page's name as `Host`. */
  #checkHost(request: HttpRequest): void {
    const host = hostName(request.host).toLowerCase();
    const names = ["localhost", ...this.#options.managementHosts];
    if (!isBrowser(request)) return;
    if (!isHostName(host) || names.some((name) => name === "*" || name.toLowerCase() === host))
      return;
    throw new HttpError(421, `unknown host ${JSON.stringify(host)}; add it to --host-whitelist`);
  }

  /** Returns the path of a request that can be served. @throws HttpError */
  #admit(api: Api, request: HttpRequest): Path {
    if (!METHODS[api].includes(request.method)) throw new HttpError(405, "Method Not Allowed");
    // A 404 would tell the caller that its metadata is gone.
    if (this.#mirror.version === 0) throw new HttpError(503, "the metadata is not loaded yet");
    try {
      const escaped = requestText(request.target.split("?", 1)[0]!, "the path");
      return parsePath(decodeURIComponent(escaped));
    } catch {
      throw new HttpError(400, "the path has an invalid escape");
    }
  }

  /** Only the last forwarded address counts: a proxy appends it to what its caller has sent. */
  #callerOf({ headers, remoteAddress }: HttpRequest): string {
    const forwarded = this.#options.trustsForwardedFor ? headers.get("x-forwarded-for") : undefined;
    if (forwarded !== undefined) return addressOf(forwarded.split(",").at(-1)!);
    return remoteAddress.replace(/^\[?(.*?)\]?:\d+$/, "$1");
  }

  /** Invariant: a change that a caller may not read does not end its wait. */
  async #read(exchange: Exchange): Promise<StreamedReply> {
    const { request } = exchange;
    const { group, signal } = this.#options;
    const path = this.#admit("metadata", request);
    const query = { group, address: this.#callerOf(request), path };
    const waits = queryOf(request).get("wait")?.toLowerCase() === "true";
    const since = Number(queryOf(request).get("prev_version"));
    // A waiting request keeps a hash, because views can be large.
    let known: string | undefined;
    const look = async (): Promise<StreamedReply | View["mayHaveChanged"]> => {
      const { view, version, bytes } = await exchange.run(this.#view(exchange, query));
      // A higher version comes from another server, or from before a restore.
      const isOutdated = known === undefined && since > 0 && since !== version;
      const mayWait = waits && !isOutdated && !signal.aborted;
      const digest = mayWait ? await exchange.run(digestOf(view)) : null;
      if (digest === null || digest !== (known ??= digest)) {
        return this.#reply("metadata", request, view.value ?? NOT_FOUND, version);
      }
      exchange.charge(-bytes);
      return view.mayHaveChanged;
    };
    try {
      for (;;) {
        const seen = await look();
        if (typeof seen !== "function") return seen;
        this.#waiters.add(exchange);
        await exchange.until(() => signal.aborted || seen());
      }
    } finally {
      this.#waiters.delete(exchange);
    }
  }

  /** The current view, and the bytes that `exchange` was charged for it. */
  *#view(exchange: Exchange, query: Query): Sliced<{ view: View; version: number; bytes: number }> {
    const { version } = this.#mirror;
    let bytes = 0;
    const view = yield* viewOf(this.#mirror, query, (more) => {
      exchange.charge(more);
      bytes += more;
    });
    return { view, version, bytes };
  }

  #checkWaiters(): void {
    this.#isCheckDue = false;
    for (const waiter of this.#waiters) waiter.wake();
  }

  /** `result` is null after a write. */
  #reply(
    api: Api,
    request: HttpRequest,
    result: Document | HttpError | null,
    version = this.#mirror.version,
  ): StreamedReply {
    const format = negotiate(request.headers.get("accept"));
    const status = result instanceof HttpError ? result.status : 200;
    const isOutcome = result === null || result instanceof HttpError;
    const document = isOutcome ? outcomeOf(result, format === "text/plain") : result;
    const isPretty = !["", "false"].includes(queryOf(request).get("pretty") ?? "");
    const id = `REQ-${++this.#requestCount}`;
    const headers: [string, string][] = [
      ["Content-Type", format],
      // The same URL has another answer for each caller.
      ["Cache-Control", "no-store"],
      // Otherwise a web page could load a value as a script.
      ["X-Content-Type-Options", "nosniff"],
      ["X-Metad-RequestID", id],
      ["X-Metad-Version", String(version)],
    ];
    if (status === 405) headers.push(["Allow", METHODS[api].join(", ")]);
    const { method, target, remoteAddress: from } = request;
    this.#options.platform.logger.log("debug", "request", { id, from, method, target, status });
    this.#requests.with(api, String(status)).add(1);
    return { status, headers, pieces: render(document, format, isPretty) };
  }
}

/** The parameters of a request as byte strings. */
function queryOf({ target }: HttpRequest): URLSearchParams {
  return queryBytes(/\?.*/s.exec(target)?.[0] ?? "");
}

function* digestOf({ value }: View): Sliced<string> {
  const hash = createHash("sha256");
  const chunks = chunksOf(value === undefined ? [] : render(value, "application/json"));
  for (;;) {
    const chunk = chunks.next();
    hash.update(chunk.value);
    if (chunk.done === true) return hash.digest("hex");
    yield;
  }
}

function outcomeOf(refusal: HttpError | null, isText: boolean): Document {
  if (isText) return refusal === null ? "OK" : `${refusal.message}\n`;
  const fields =
    refusal === null
      ? { code: 200, type: "OK" }
      : { code: refusal.status, message: refusal.message, type: "ERROR" };
  return new Map<string, Document>(Object.entries(fields));
}

function refusalOf(error: unknown): HttpError {
  if (error instanceof HttpError) return error;
  if (error instanceof EtcdError) return new HttpError(500, error.message);
  throw error;
}
