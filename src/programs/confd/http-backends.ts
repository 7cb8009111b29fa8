// The backends with an HTTP API and long polling: metad, and etcd's v2 API.

import { setTimeout as sleep } from "node:timers/promises";
import { lossyText, toByteString } from "../../base/text.ts";
import type { TlsOptions } from "../../client/platform.ts";
import { type HttpAnswer, type HttpOptions, sendHttp } from "../common/http-client.ts";
import { type Backend, BackendError, firstOf, isWithin, type Reading } from "./backend.ts";

/** A node that is silent for this long during a read counts as down. */
const READ_TIMEOUT_MS = 10_000;
/** A long poll cannot tell a hung node from idle keys, so a new read follows after this time. */
const LONG_POLL_MS = 60_000;
/** etcd's default storage quota is larger, but no configuration is. */
const RESPONSE_BYTES_MAX = 256 * 1024 * 1024;
const V2_KEY_NOT_FOUND = 100;

/** What differs between the two APIs. */
export interface HttpApi {
  readonly root: string;
  readonly readQuery: string;
  readonly versionHeader: string;
  waitQuery(version: bigint): string;
  /** The highest path whose response includes `path`. */
  topOf(path: string): string;
  /** The keys in the response for `path`, as ordinary text. @throws SyntaxError, TypeError */
  entries(path: string, status: number, body: string): Iterable<readonly [string, string]>;
}

/** The metadata API of metad: https://github.com/yunify/metad */
export const METAD_API: HttpApi = {
  root: "",
  readQuery: "",
  versionHeader: "x-metad-version",
  waitQuery: (version) => `?wait=true&prev_version=${version}`,
  topOf: () => "/",
  entries: (path, status, body) => (status === 404 ? [] : flatten(path, JSON.parse(body))),
};

/** etcd's v2 API. */
export const V2_API: HttpApi = {
  root: "/v2/keys",
  readQuery: "?recursive=true&quorum=true",
  versionHeader: "x-etcd-index",
  waitQuery: (index) => `?wait=true&recursive=true&waitIndex=${index + 1n}`,
  // Listings and watches leave out hidden nodes, whose names begin with an underscore.
  topOf: (path) => /^.*\/_[^/]*/s.exec(path)?.[0] ?? "/",
  entries(_path, _status, body) {
    const { node, errorCode } = JSON.parse(body) as { node: V2Node; errorCode?: number };
    return errorCode === V2_KEY_NOT_FOUND ? [] : leaves(node);
  },
};

interface V2Node {
  readonly key: string;
  readonly value?: string;
  readonly dir?: boolean;
  readonly nodes?: readonly V2Node[];
}

function* leaves(node: V2Node): Generator<readonly [string, string]> {
  if (node.dir !== true) yield [node.key, node.value ?? ""];
  for (const child of node.nodes ?? []) yield* leaves(child);
}

function* flatten(path: string, json: unknown): Generator<readonly [string, string]> {
  if (typeof json !== "object" || json === null) return yield [path, String(json)];
  for (const [name, child] of Object.entries(json)) {
    yield* flatten(`${path === "/" ? "" : path}/${name}`, child);
  }
}

interface Access {
  readonly tls?: TlsOptions | undefined;
  /** `user:password`, for basic authentication. */
  readonly auth?: string;
}

/** Uses one node until it fails, and then the next. */
export class HttpBackend implements Backend {
  readonly #api: HttpApi;
  readonly #nodes: readonly URL[];
  readonly #options: Access;
  #current = 0;

  constructor(api: HttpApi, nodes: readonly URL[], options: Access = {}) {
    this.#api = api;
    this.#nodes = nodes;
    this.#options = options;
  }

  async read(paths: readonly string[], signal: AbortSignal): Promise<Reading> {
    const problems: string[] = [];
    const first = this.#current;
    for (let tried = 0; tried < this.#nodes.length; tried++) {
      const index = (first + tried) % this.#nodes.length;
      try {
        const groups = [...Map.groupBy(paths, (path) => this.#api.topOf(path)).values()];
        const readings = await Promise.all(
          groups.map((group) => this.#readFrom(this.#nodes[index]!, group, signal)),
        );
        this.#current = index;
        const waits = readings.map((each) => (own: AbortSignal) => each.changed(own));
        const values = new Map(readings.flatMap((each) => [...each.values]));
        return { values, changed: (stop) => firstOf(stop, waits) };
      } catch (error) {
        if (signal.aborted || (error instanceof BackendError && error.isDenied)) throw error;
        // Node's own remedy is a flag that confd does not have.
        const message = (error as Error).message.replace(/; if the root CA .*/, "; set --cacert");
        problems.push(`${this.#nodes[index]!.origin}: ${message}`);
      }
    }
    throw new BackendError(problems.join("; "));
  }

  /** Neither API can read an older version, so one request reads the paths' common ancestor. */
  async #readFrom(node: URL, paths: readonly string[], signal: AbortSignal): Promise<Reading> {
    const api = this.#api;
    const ancestor = lossyText(commonAncestor(paths));
    const target = api.root + ancestor.split("/").map(encodeURIComponent).join("/");
    const limits = { signal, timeout: READ_TIMEOUT_MS };
    const { status, headers, body } = await this.#get(node, target + api.readQuery, limits);
    const version = String(headers[api.versionHeader]);
    // Without the header, a 404 comes from another server, and must not be taken for "no keys".
    if ((status !== 200 && status !== 404) || !/^\d+$/.test(version)) {
      let hint = /^\d+$/.test(version) ? "" : ` without ${api.versionHeader}; check --backend`;
      if (status === 401) hint = "; check --username, --password and the user's permissions";
      const message = `GET ${target} answered ${status}${hint}`;
      throw new BackendError(message, status === 401 || status === 403);
    }
    const values = new Map<string, string>();
    for (const [name, value] of api.entries(ancestor, status, String(body))) {
      const key = toByteString(name);
      if (paths.some((path) => isWithin(key, path))) values.set(key, toByteString(value));
    }
    // A version means something only to the node that gave it. If the poll fails, the next read
    // finds another node, or reports the failure.
    const poll = (own: AbortSignal): Promise<unknown> =>
      this.#get(node, target + api.waitQuery(BigInt(version)), { signal: own }).catch(() => {});
    const expire = (own: AbortSignal): Promise<void> =>
      sleep(LONG_POLL_MS, undefined, { signal: own });
    return { values, changed: (stop) => firstOf(stop, [poll, expire]) };
  }

  #get(node: URL, path: string, limits: HttpOptions): Promise<HttpAnswer> {
    const headers = { accept: "application/json" };
    const { tls, auth } = this.#options;
    const responseBytesMax = RESPONSE_BYTES_MAX;
    return sendHttp(node, { ...limits, path, headers, tls, auth, responseBytesMax });
  }
}

function commonAncestor(paths: readonly string[]): string {
  let ancestor = paths[0]!;
  while (!paths.every((path) => isWithin(path, ancestor))) {
    ancestor = ancestor.slice(0, ancestor.lastIndexOf("/")) || "/";
  }
  return ancestor;
}
