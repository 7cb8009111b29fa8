// One request of the HTTP API: its parameters, its caller, and its way to write.

import { lossyText } from "../../../base/text.ts";
import type { ClientPlatform } from "../../../client/index.ts";
import {
  type Answer,
  type Exchange,
  HttpError,
  SMALL_BODY_BYTES,
} from "../../../edge/http/exchange.ts";
import { clientOf } from "../../../platform/sched/fair-share.ts";
import { jsonBodyText, queryBytes, requestText, unescapeBytes } from "../../common/query.ts";
import { loginText } from "../../common/tokens.ts";
import type { LocalNode } from "../agent/local-node.ts";
import type { AgentMembership } from "../agent/membership.ts";
import { notSupported } from "../model/definitions.ts";
import type { Committed, ConsulWriter, Planner, Requester } from "../model/writer.ts";
import type { ConsulCaller, ConsulPermissions, Grant } from "../permissions.ts";
import type { ConsulMirror } from "../store/mirror.ts";
import type { Need } from "../store/plan.ts";
import { decodeJson, type Decoder } from "../store/schema.ts";
import { RECORD_BYTES_MAX } from "../store/state.ts";

/** Leaves room in each record for the output of a check, even if all of that needs escapes. */
const JSON_BYTES_MAX = RECORD_BYTES_MAX / 2;

/** What the endpoints use. */
export interface ApiParts {
  readonly mirror: ConsulMirror;
  readonly writer: ConsulWriter;
  readonly permissions: ConsulPermissions;
  readonly membership: AgentMembership;
  readonly local: LocalNode;
  /** `user:password` for callers without a token. */
  readonly defaultLogin: string | undefined;
  /** Ends the process, once the node has left. */
  readonly onLeft: () => void;
  readonly datacenter: string;
  readonly timers: ClientPlatform;
  readonly stopping: AbortSignal;
  /** The blocking queries that wait now. */
  readonly waiting: Set<Exchange>;
  /** By client: the requests that have called `awaitTurn`. The first one has the turn. */
  readonly turns: Map<string, Set<Exchange>>;
}

/** By method and path below `/v1/`. A path that ends with a slash is followed by a name. */
export type Endpoints = Readonly<
  Record<`${"GET" | "PUT" | "DELETE"} ${string}`, (request: ConsulRequest) => Promise<Answer>>
>;

const idOf = ({ action, prefix, key }: Need): string => `${action} ${prefix === true} ${key}`;

/** The argument of an endpoint. Its methods throw HttpError or EtcdError. */
export class ConsulRequest implements ConsulCaller, Requester {
  readonly parts: ApiParts;
  readonly exchange: Exchange;
  /** The parameters as byte strings, and as text. */
  readonly paramBytes: URLSearchParams;
  readonly params: URLSearchParams;
  /** The rest of the path as a byte string. */
  readonly nameBytes: string;
  readonly login: string | undefined;
  readonly address: string;
  /** The result of the last `grant`: null without authentication, undefined before the first. */
  user: string | null | undefined;
  /** True for a write to the agent's own state, which needs no quorum without authentication. */
  isLocal = false;
  readonly #authorized = new Set<string>();
  /** The key of this request in `parts.turns`. */
  #client = "";

  constructor(parts: ApiParts, exchange: Exchange, rest: string, query: string) {
    const { headers, remoteAddress } = exchange.request;
    this.parts = parts;
    this.exchange = exchange;
    this.paramBytes = queryBytes(query);
    this.params = new URLSearchParams();
    for (const [name, value] of this.paramBytes) this.params.append(name, lossyText(value));
    this.nameBytes = unescapeBytes(rest);
    this.address = remoteAddress;
    const header =
      headers.get("x-consul-token") ||
      /^Bearer (.*)$/i.exec(headers.get("authorization") ?? "")?.[1];
    this.login = loginText(this.paramBytes.get("token") || (header ?? "")) || parts.defaultLogin;
  }

  /** The rest of the path as text. @throws HttpError 400 for a write, unless it is UTF-8. */
  get name(): string {
    const isRead = this.exchange.request.method === "GET";
    return isRead ? lossyText(this.nameBytes) : requestText(this.nameBytes, "the name");
  }

  /** The name of this agent's node. */
  get node(): string {
    return this.parts.membership.node.Node;
  }

  /** If the cluster has just become reachable, waits for the registration of this agent's node. */
  async awaitNode(): Promise<void> {
    const { membership, mirror, stopping } = this.parts;
    if (membership.isAlive && this.parts.local.isRestored) return;
    await mirror.sync();
    if (!stopping.aborted) await membership.tick();
  }

  /** `name`. @throws HttpError 400 if it is empty. */
  required(what: string): string {
    if (this.name === "") throw new HttpError(400, `Missing ${what}`);
    return this.name;
  }

  /** A boolean parameter. Without a value it is true. @throws HttpError 400 */
  flag(name: string): boolean {
    const value = this.params.get(name) ?? "false";
    if (!/^(|1|t|true|0|f|false)$/i.test(value))
      throw new HttpError(400, `Invalid value for ?${name}`);
    return !/^[0f]/i.test(value);
  }

  /** @throws HttpError unless `name` is empty or this data centre. */
  checkDatacenter(name: string | null): void {
    if (name && name !== this.parts.datacenter)
      throw notSupported("No path to datacenter. Several data centres", 500);
  }

  /** See `ConsulPermissions.grant`. */
  async grant(scope: readonly Need[], isStale = false): Promise<Grant> {
    const { mirror, permissions } = this.parts;
    // This fails sooner than a call to the cluster, and says why.
    if (isStale ? !mirror.isLoaded : mirror.problem !== null) await mirror.sync();
    this.exchange.signal.throwIfAborted();
    const grant = await permissions.grant(this, scope, isStale);
    this.user = grant.user;
    if (grant.user !== null) this.exchange.identify(grant.user);
    return grant;
  }

  async #logIn(): Promise<void> {
    if (this.isLocal && (await this.parts.permissions.confirmOpen())) this.user = null;
    else await this.grant([]);
  }

  /** Reads the body and then checks the login. A large body is read only for a known caller. */
  async body(bytesMax: number): Promise<Buffer> {
    let body = await this.exchange.body(SMALL_BODY_BYTES);
    if (body === null) {
      await this.#logIn();
      body = await this.exchange.body(bytesMax);
    }
    if (body === null)
      throw new HttpError(413, `Request body too large, max size: ${bytesMax} bytes`);
    await this.#logIn();
    return body;
  }

  /** The body as JSON. With `isForDisplay`, invalid characters are replaced, and not refused. */
  async json<T>(decode: Decoder<T>, { isForDisplay = false } = {}): Promise<T> {
    const body = await this.body(JSON_BYTES_MAX);
    return this.step(() => decodeJson(decode, isForDisplay ? String(body) : jsonBodyText(body)));
  }

  /** See `ConsulPermissions.denial` for `isNamed`. */
  async authorize(needs: readonly Need[], isNamed = false): Promise<void> {
    if (this.user === undefined) await this.#logIn();
    if (this.user === null) return;
    const open = new Map(needs.map((need) => [idOf(need), need]));
    for (const id of this.#authorized) open.delete(id);
    await this.parts.permissions.require(this, [...open.values()], isNamed);
    for (const id of open.keys()) this.#authorized.add(id);
  }

  /** True if `authorize` has already accepted all of `needs`. */
  isAuthorized(needs: readonly Need[]): boolean {
    return this.user === null || needs.every((need) => this.#authorized.has(idOf(need)));
  }

  /** True if the caller may read the keys of all `needs`. */
  async mayRead(needs: readonly Need[]): Promise<boolean> {
    try {
      await this.authorize(needs.map(({ key }) => ({ action: "get", key })));
      return true;
    } catch (error) {
      if (error instanceof HttpError && error.status === 403) return false;
      throw error;
    }
  }

  /** Skips the work if the client has left, or the request has lost its memory. */
  step<T>(work: () => T): Promise<T> {
    return this.exchange.step(() => {
      this.exchange.signal.throwIfAborted();
      return work();
    });
  }

  /** Waits for the client's earlier requests. `endTurn` must follow, also after an error. */
  awaitTurn(): Promise<void> {
    const { exchange, parts, address, user = null } = this;
    this.#client = clientOf({ user, address });
    const queue = parts.turns.get(this.#client) ?? new Set();
    parts.turns.set(this.#client, queue.add(exchange));
    return exchange.until(() => queue.values().next().value === exchange);
  }

  /** Lets the client's next request go on. Does nothing without `awaitTurn`. */
  endTurn(): void {
    const queue = this.parts.turns.get(this.#client);
    if (!queue?.delete(this.exchange)) return;
    if (queue.size === 0) this.parts.turns.delete(this.#client);
    else queue.values().next().value!.wake();
  }

  /** Writes with the permissions of the caller. `needs` are checked before any work is done. */
  async write<T>(planner: Planner<T>, needs: readonly Need[] = []): Promise<Committed<T>> {
    await this.authorize(needs, true);
    return this.parts.writer.write(planner, this);
  }
}
