import { loginProblem } from "../base/secrets.ts";
import { trimAscii } from "../base/text.ts";
import { encodeMemberListRequestToBytes } from "../proto/gen/etcdserverpb.ts";
import { resolveAddress } from "./address-options.ts";
import { checkLimits, string, wrongType } from "./arguments.ts";
import { Auth } from "./admin/auth.ts";
import { Channel, closedError } from "./transport/channel.ts";
import type { CallOptions, ChannelOptions, Credentials } from "./transport/channel.ts";
import { Cluster } from "./admin/cluster.ts";
import { LocalMutexes } from "./concurrency/local-mutex.ts";
import type { ClientOptions } from "./client-options.ts";
import {
  CERTIFICATE_CREDENTIALS,
  fixedToken,
  PasswordCredentials,
} from "./transport/credentials.ts";
import { type Endpoint, parseEndpoint, unusedTlsProblem } from "./transport/endpoint.ts";
import {
  type ConnectionEvent,
  type ConnectionListener,
  ConnectionListeners,
} from "./transport/events.ts";
import { StartingWatches } from "./transport/starting-watches.ts";
import { TokenCheck } from "./transport/token-check.ts";
import { Watchdog } from "./transport/watchdog.ts";
import { failOver, PROBE_MS } from "./transport/failover.ts";
import { HistoryGuard } from "./transport/history-guard.ts";
import { waitingFor, within } from "./transport/within.ts";
import { KeySpace } from "./key-space.ts";
import type { Kv } from "./kv.ts";
import { KeepAlives } from "./lease/keep-alives.ts";
import type { Lease } from "./lease/lease.ts";
import { Maintenance } from "./admin/maintenance.ts";
import { loadCertificates } from "./tls.ts";
import { type Environment, optionsFromEnv } from "./node-environment.ts";
import { sharedAbortController } from "./node-signal.ts";
import { nodePlatform } from "./node-socket.ts";
import type { ClientPlatform, TlsOptions } from "./platform.ts";
import { Pool } from "./transport/pool.ts";
import { judgeProbe } from "./transport/read-replicas.ts";
import { RewindCheck } from "./transport/rewind-check.ts";
import { Rpc } from "./transport/rpc.ts";
import { type WatchBatch, Watches, type WatchOptions } from "./watch.ts";
import type { Bytes } from "./types.ts";
import { Namespace } from "./view.ts";
import type { ClientView } from "./view.ts";
import { Changes } from "./admin/changes.ts";
import { Federation } from "./admin/federation.ts";
import { Settings } from "./admin/settings.ts";
import { MAX_RECEIVE_BYTES, type Method, METHODS } from "./transport/method.ts";
import { ANSWER_LIFE_MS, ShardRouter } from "./shards/router.ts";
import { Shards } from "./shards/shards.ts";
import { checkOptions, type OptionTypes } from "./transport/options.ts";

/** Where a server with default settings listens. */
const DEFAULT_ENDPOINT = "127.0.0.1:2379";
/** Default request size limit. A server with default settings refuses larger requests. */
const MAX_SEND_BYTES = 2 * 1024 * 1024;
/** Maximum attempts per call, as in etcd's client. */
const RETRIES_MAX = 100;
/** A connection that takes longer to open is closed and dialled again. */
const CONNECT_TIMEOUT_MS = 5000;
/** Attempts per call of a connection check: one more for a new token. The guard repeats checks. */
const CHECK_ATTEMPTS_MAX = 2;

const CLIENT_OPTIONS: OptionTypes<ClientOptions> = {
  endpoints: "other",
  url: "string",
  clusters: "other",
  readReplicas: "other",
  tls: "other",
  auth: "other",
  token: "string",
  timeoutMs: "other",
  connectTimeoutMs: "number",
  keepalive: "other",
  maxSendBytes: "number",
  maxReceiveBytes: "number",
  retriesMax: "number",
  onRetry: "function",
  shardRouting: "boolean",
  platform: "other",
};

const RAW_OPTIONS: OptionTypes = { read: "boolean" };

const TLS_OPTIONS: OptionTypes<TlsOptions> = {
  ca: "other",
  caFile: "other",
  cert: "other",
  certFile: "other",
  key: "other",
  keyFile: "other",
  serverName: "string",
  insecureSkipVerify: "boolean",
};

function checkClientOptions(options: ClientOptions): void {
  if (options instanceof URL) throw new TypeError("pass the URL as a string");
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    throw wrongType(
      "options",
      `a URL, or an object such as { endpoints: "${DEFAULT_ENDPOINT}" }`,
      options,
    );
  }
  checkLimits(options);
  const { tls, keepalive } = checkOptions(options, CLIENT_OPTIONS);
  if (tls !== undefined) checkOptions(tls, TLS_OPTIONS);
  if (keepalive !== undefined && keepalive !== null) {
    checkOptions(keepalive, { timeMs: "number", timeoutMs: "number", withoutStream: "boolean" });
    if (keepalive.timeMs === undefined || keepalive.timeoutMs === undefined) {
      throw new TypeError("keepalive needs both timeMs and timeoutMs");
    }
  }
  if (options.auth === undefined) return;
  string(options.auth.username, "auth.username");
  // The message must not quote the password.
  if (typeof options.auth.password !== "string")
    throw new TypeError("auth.password must be a string");
  checkOptions(options.auth, { username: "string", password: "string" });
}

function endpointTexts(
  endpoints: readonly string[] | string,
  name = "endpoints",
): readonly string[] {
  const texts =
    typeof endpoints === "string" ? endpoints.split(",").map(trimAscii).filter(Boolean) : endpoints;
  if (!Array.isArray(texts)) throw wrongType(name, "a string or an array", texts);
  const problem = loginProblem("an endpoint", texts.join());
  if (problem !== null) throw new RangeError(`${problem}; in code, use the option url or auth`);
  return texts.map((text: string) => string(text, "an endpoint"));
}

/** The endpoints of each cluster. No list is empty. */
function endpointsByCluster({ endpoints, clusters, tls }: ClientOptions): Endpoint[][] {
  if (clusters !== undefined && !Array.isArray(clusters))
    throw wrongType("clusters", "an array with the endpoints of each cluster", clusters);
  const lists = (clusters ?? [endpoints === undefined ? DEFAULT_ENDPOINT : endpoints]).map((list) =>
    endpointTexts(list),
  );
  if (lists.length === 0 || lists.some((texts) => texts.length === 0))
    throw new RangeError("no endpoints given");
  return lists.map((texts) => parseEndpoints(texts, tls));
}

function parseEndpoints(texts: readonly string[], tls: ClientOptions["tls"]): Endpoint[] {
  const problem = texts.length === 0 ? null : unusedTlsProblem(texts, tls);
  if (problem !== null) throw new RangeError(problem);
  return texts.map((text) => parseEndpoint(text, tls !== undefined));
}

/** The list may be empty, so that a deployment without replicas can pass an empty setting. */
function replicaEndpoints({ readReplicas = [], clusters, tls }: ClientOptions): Endpoint[] {
  const texts = endpointTexts(readReplicas, "readReplicas");
  if (texts.length > 0 && clusters !== undefined)
    throw new TypeError("readReplicas needs endpoints, and does not work with clusters");
  return parseEndpoints(texts, tls);
}

/**
 * A client of one cluster at a time. It connects to all its endpoints, distributes calls
 * round-robin, and keeps the process alive until `close`.
 * @example
 * ```ts
 * const client = new Client({ endpoints: ["10.0.0.1:2379", "10.0.0.2:2379", "10.0.0.3:2379"] });
 * await client.kv.put("greeting", "hello");
 * client.close();
 * ```
 */
export class Client implements ClientView, Disposable, AsyncDisposable {
  readonly kv: Kv;
  readonly lease: Lease;
  readonly maintenance: Maintenance;
  readonly cluster: Cluster;
  readonly auth: Auth;
  /** Skein's opt-in features and their rules. */
  readonly settings: Settings;
  /** The stream of committed entries, for backups and copies. */
  readonly changes: Changes;
  /** Standby clusters: status, switch-over and promotion. */
  readonly federation: Federation;
  /** The shards of a cluster that was created with `--shards`. */
  readonly shards: Shards;
  readonly platform: ClientPlatform;
  readonly prefix: Uint8Array;
  readonly #channels: Channel[] = [];
  #pool: Pool;
  #connectTimeoutMs: number;
  #rpc: Rpc;
  #all: Namespace;
  #watches: Watches;
  readonly #listeners: ConnectionListeners;
  readonly #closing = sharedAbortController();

  /**
   * Connects as etcdctl would with the same `ETCDCTL_*` variables: endpoints, certificates, login
   * and timeouts. `options` take precedence. Throws like the constructor, also for a bad variable.
   */
  static fromEnv(options: ClientOptions = {}, env?: Environment): Client {
    checkClientOptions(options);
    return new Client(optionsFromEnv(options, env));
  }

  /**
   * A string stands for the option `url`.
   * @throws TypeError or RangeError for a wrong option; TlsConfigError for bad certificates.
   */
  constructor(urlOrOptions?: ClientOptions | string);
  constructor(...args: [(ClientOptions | string | undefined)?]) {
    // `new Client(process.env.UNSET)` must not mean the default endpoint.
    const [first] = args.length === 0 ? [{}] : args;
    const given = typeof first === "string" || first === undefined ? { url: first } : first;
    checkClientOptions(given);
    const options = resolveAddress(given);
    const clusters = endpointsByCluster(options);
    const replicas = replicaEndpoints(options);
    if (options.tls !== undefined && options.platform === undefined) loadCertificates(options.tls);
    const platform = options.platform ?? nodePlatform();
    this.platform = platform;
    const connectTimeoutMs = options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS;
    this.#connectTimeoutMs = connectTimeoutMs;
    this.#listeners = new ConnectionListeners(platform);
    this.#pool = new Pool({
      platform,
      endpoints: clusters[0]!,
      replicas,
      tls: options.tls ?? {},
      keepalive: options.keepalive ?? null,
      connectTimeoutMs,
      maxReceiveBytes: options.maxReceiveBytes ?? MAX_RECEIVE_BYTES,
      onEvent: (event) => this.#listeners.emit(event),
    });
    const pool = this.#pool;
    const shared = {
      platform,
      pool,
      startingWatches: new StartingWatches(),
      rewindCheck: new RewindCheck(platform),
      timeoutMs: options.timeoutMs,
      maxSendBytes: options.maxSendBytes ?? MAX_SEND_BYTES,
      retriesMax: options.retriesMax ?? RETRIES_MAX,
      onRetry: options.onRetry,
    };
    const credentials = this.#credentialsOf(options, { ...shared, credentials: null });
    const channel = { ...shared, credentials };
    this.#rpc = this.#openChannel(channel);
    // Watches have no time limit.
    const longLived = this.#openChannel({ ...channel, timeoutMs: Infinity });
    this.#watches = new Watches(longLived, platform, shared.startingWatches, shared.rewindCheck);
    this.#superviseConnections(channel, options);
    const keepAlives = new KeepAlives(this.#rpc, platform);
    const parts = {
      rpc: this.#rpc,
      watches: this.#watches,
      platform,
      keepAlives,
      turns: new LocalMutexes(),
      closed: this.closed,
      reconnections: () => pool.reconnections + keepAlives.recoveries,
      connectionErrors: () => pool.connectionErrors(),
    };
    this.#all = new Namespace(parts, new KeySpace(new Uint8Array(0)));
    this.prefix = this.#all.prefix;
    this.kv = this.#all.kv;
    this.lease = this.#all.lease;
    this.maintenance = new Maintenance(this.#rpc);
    this.cluster = new Cluster(this.#rpc);
    this.auth = new Auth(this.#rpc);
    this.settings = new Settings(this.#rpc);
    this.changes = new Changes(this.#rpc);
    this.federation = new Federation(this.#rpc);
    this.shards = new Shards(this.#rpc);
    if (options.clusters !== undefined) this.#failOverBetween(clusters, options, channel);
  }

  #openChannel(options: ChannelOptions): Rpc {
    const channel = new Channel(options);
    this.#channels.push(channel);
    return new Rpc(channel);
  }

  #credentialsOf({ token, auth, tls }: ClientOptions, plain: ChannelOptions): Credentials | null {
    if (token !== undefined) return fixedToken(token);
    if (auth === undefined) {
      return (tls?.cert ?? tls?.certFile) === undefined ? null : CERTIFICATE_CREDENTIALS;
    }
    const { username, password } = auth;
    const login = new PasswordCredentials(
      this.platform,
      username,
      password,
      this.#connectTimeoutMs,
    );
    login.bind(this.#openChannel(plain));
    return login;
  }

  #superviseConnections(channel: ChannelOptions, options: ClientOptions): void {
    const { platform, pool, credentials } = channel;
    // A probe uses the current token, but never logs in: the login may be the call that is stuck.
    const probes = this.#openChannel({ ...channel, credentials: null, retriesMax: 1 });
    const call = (method: Method, request: Uint8Array, timeoutMs: number) =>
      probes.unary(method, request, { timeoutMs, token: credentials?.token });
    const hasKeepalive = options.keepalive !== null;
    const hasPings = hasKeepalive && options.keepalive !== undefined;
    const probeRequest = encodeMemberListRequestToBytes({ linearizable: true });
    // With `needsLeader`, a member that is cut off fails the probe before it looks at the token.
    // So does etcd 3.4, which lists its members without asking the leader.
    const probe = (connection: object, timeoutMs: number) =>
      call({ ...METHODS.memberList, needsLeader: true, connection }, probeRequest, timeoutMs);
    const checks = this.#openChannel({ ...channel, credentials: null, onRetry: undefined });
    const tokenCheck =
      credentials instanceof PasswordCredentials
        ? new TokenCheck(platform, pool, checks, credentials)
        : undefined;
    pool.watchdog = new Watchdog({
      platform,
      pool,
      hasKeepalive,
      hasPings,
      probe,
      refusalOf: (error) => judgeProbe(error, credentials),
      onOverdue: tokenCheck && (() => tokenCheck.suspect()),
    });
    // A federation has no shards, and only the history guard may choose among its connections.
    if (options.shardRouting === false || options.clusters !== undefined) return;
    // The router would send writes to a replica, and reads to a voter.
    if (pool.hasReplicas) return;
    pool.router = new ShardRouter({
      clock: platform,
      pool,
      ask: (connection) =>
        call({ ...METHODS.shardRoutes, connection }, new Uint8Array(0), ANSWER_LIFE_MS),
    });
  }

  #failOverBetween(
    clusters: readonly Endpoint[][],
    options: ClientOptions,
    channel: ChannelOptions,
  ): void {
    const { platform, closed: signal } = this;
    const checks = this.#openChannel({
      ...channel,
      timeoutMs: this.#connectTimeoutMs,
      retriesMax: CHECK_ATTEMPTS_MAX,
      onRetry: undefined,
    });
    const guard = new HistoryGuard(platform, checks, () => this.#pool.wake());
    this.#pool.guard = guard;
    const { onRetry: _onRetry, ...shared } = options;
    // An auth token is valid in one cluster only, so each needs a client of its own.
    const probes = clusters.map((cluster) => {
      const endpoints = cluster.map(({ text }) => text);
      const client = new Client({ ...shared, clusters: undefined, endpoints });
      signal.addEventListener("abort", () => client.close());
      return () => client.federation.status({ timeoutMs: PROBE_MS });
    });
    // Watches and keep-alives resume, and log in again, as after the loss of a member.
    const use = (index: number): void => {
      this.#pool.setEndpoints(clusters[index]!);
      this.#pool.closeDropped("the client has moved to another cluster");
    };
    const onRefused = this.#pool.refuseWaiting.bind(this.#pool);
    void failOver({ platform, probes, use, guard, onRefused, signal });
  }

  /** Aborts when the client is closed. */
  get closed(): AbortSignal {
    return this.#closing.signal;
  }

  /**
   * Watches a key or a range. Events arrive exactly once and in order, even across connection and
   * member failures. Leave the loop to cancel the watch. The loop ends when the client is closed.
   * The watch starts with this call, and sees every write that this client begins after it.
   * @throws WatchCompactedError if the next revision was compacted; WatchRewoundError if the store
   * has gone back behind the watch; EtcdError if the server refuses the watch.
   * @example
   * ```ts
   * for await (const { events } of client.watch("lights/", { prefix: true })) {
   *   for (const { type, kv } of events) console.log(type, kv.keyText(), kv.text());
   * }
   * ```
   */
  watch(key: Bytes, options: WatchOptions = {}): AsyncGenerator<WatchBatch, void, undefined> {
    return this.#all.watch(key, options);
  }

  /**
   * A view of the keys under `prefix`; see `ClientView.namespace`.
   * @example
   * ```ts
   * await client.namespace("app/").kv.put("port", 80); // the key is "app/port"
   * ```
   */
  namespace(prefix: Bytes): ClientView {
    return this.#all.namespace(prefix);
  }

  /**
   * Requests a progress notification for every watch of this client. Each watch yields an empty
   * batch once it has caught up.
   */
  requestWatchProgress(): void {
    this.#watches.requestProgress();
  }

  /**
   * Calls any unary method with encoded messages: `call("/etcdserverpb.Lease/LeaseGrant", bytes)`.
   * It counts as a write, and is not repeated when its outcome is unknown, unless `read` says that
   * it changes nothing.
   */
  call(
    path: string,
    request: Uint8Array,
    options: { readonly read?: boolean } & CallOptions = {},
  ): Promise<Uint8Array> {
    const policy = options.read === true ? "read" : "write";
    return this.#rpc.unary({ path, policy, isSlow: true, options: RAW_OPTIONS }, request, options);
  }

  /** Calls any server-streaming method with encoded messages. */
  callStream(
    path: string,
    request: Uint8Array,
    options: CallOptions = {},
  ): AsyncIterableIterator<Uint8Array> {
    // A gRPC proxy ends a watch whose caller has closed its side of the stream.
    const isOpen = path === METHODS.watch.path;
    return this.#rpc.stream({ path, policy: "read", isOpen }, request, options);
  }

  /**
   * Logs in now instead of on the first call. Does nothing without the `auth` option. Rejects with
   * EtcdError if the credentials are wrong or no member responds within `connectTimeoutMs`.
   */
  login(): Promise<void> {
    const limits = {
      platform: this.platform,
      timeoutMs: this.#connectTimeoutMs,
      call: "Auth.Authenticate",
      explain: waitingFor(`a login at ${this.#pool.names}`, this),
    };
    return within(limits, (signal) => this.#rpc.renewToken(signal));
  }

  /**
   * Calls `listener` when the state of an endpoint changes; see `ConnectionEvent`. The client
   * reconnects by itself, so the events are only for logs and metrics.
   * @example
   * ```ts
   * client.on("disconnected", ({ endpoint, reason }) => console.warn(endpoint, reason));
   * ```
   */
  on(event: ConnectionEvent["type"], listener: ConnectionListener): this {
    this.#listeners.add(event, listener);
    return this;
  }

  /** Removes a listener that `on` has added. */
  off(event: ConnectionEvent["type"], listener: ConnectionListener): this {
    this.#listeners.remove(event, listener);
    return this;
  }

  /** See `ClientView.reconnections`. */
  get reconnections(): number {
    return this.#all.reconnections;
  }

  /** The last connection error of each unreachable endpoint; empty if there is none. */
  connectionErrors(): string {
    return this.#pool.connectionErrors();
  }

  /**
   * Ends all watch loops, fails in-flight calls with `Canceled`, and releases all connections and
   * timers. Leases are not revoked; they expire.
   */
  close(): void {
    for (const channel of this.#channels) channel.close();
    this.#closing.abort(closedError());
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }
}
