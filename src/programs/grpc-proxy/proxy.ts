// The gRPC proxy as a service of the dispatcher: which handler serves which method.
//
// Behavior that the guide leaves out:
// - With `--cache-max-staleness`, a client never gets data that was written after its last check.
//   Writes and permission changes through this proxy take effect at once.
// - With authentication, members count each probe as a refused request, and audit it.
// - Below a `--memory-limit` of 576 MiB, a member's largest batch of events does not fit.
// - At shutdown, watches and lease streams end with `Unavailable`. Other calls get two seconds.

import type { Pool } from "../../client/transport/pool.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { createShardRoutes, encodeShardRoutesToBytes } from "../../proto/gen/skeinpb.ts";
import type { Call, Handler, RpcService } from "../../rpc/call.ts";
import type { Dispatcher } from "../../rpc/dispatcher.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { MethodPath, RpcMethod } from "../../rpc/methods.ts";
import { isRead } from "../../rpc/reads.ts";
import { Code } from "../../rpc/rpc.ts";
import { coalesce } from "./coalesce.ts";
import { forwardStream, KeepAliveStream, streamHandler, unaryHandler } from "./handlers.ts";
import { Namespace } from "./namespace.ts";
import { ResponseQueues } from "./response-queue.ts";
import { type Login, OwnCalls } from "./own-calls.ts";
import { headerOf, RangeCache } from "./range-cache.ts";
import { isReadOnlyTxn, type Metadata, metadataOf, type Responder, Upstream } from "./upstream.ts";
import { ProxyWatchHub } from "./watch-hub.ts";
import { WatchLimit } from "./watch-limit.ts";
import { ProxyWatchStream } from "./watch-stream.ts";
import { storeRevision } from "./store-revision.ts";
import { ResponseMemory } from "./response-memory.ts";

/** What a member adds to its request limit for the size of a watch fragment. */
const FRAGMENT_EXTRA_BYTES = 512 * 1024;
/** Attempts per endpoint to find a member that is not behind. */
const ORDERING_ATTEMPTS_PER_ENDPOINT = 5;
/** Logins that are remembered. The calls of an older token count as those without a user. */
const TOKENS_MAX = 8192;
const NO_GREATER_REVISION: WireError = {
  code: Code.unknown,
  message:
    "etcdclient: no cluster members have a revision higher than the previously received revision",
};

export interface GrpcProxyOptions {
  readonly pool: Pool;
  /** The prefix of all keys; may be empty. */
  readonly namespace: string;
  readonly maxSendBytes: number;
  /** The most different watches; see `WatchLimit`. */
  readonly watchesMax?: number | undefined;
  /** 0 turns the cache off. */
  readonly cacheEntriesMax: number;
  readonly cacheStalenessMaxMs: number;
  /** Serializable reads never go back in revision. */
  readonly ordersReads: boolean;
  /** What MemberList shows instead of the members. Null: the members. */
  readonly advertised: { readonly name: string; readonly url: string } | null;
  /** If not empty, MemberList shows the proxies that are registered under it. */
  readonly resolverPrefix: string;
  readonly login: Login | undefined;
  /** See `UpstreamOptions`. */
  readonly lendsCertificate?: boolean;
}

/** A proxy is no member, so its clients have nothing to choose. A member still checks the token. */
function withoutRoutes(forward: Responder): Responder {
  return (request, metadata, done) =>
    forward(request, metadata, (reply) => {
      if (!(reply instanceof Uint8Array)) return done(reply);
      done(encodeShardRoutesToBytes({ ...createShardRoutes(), header: headerOf(reply) }));
    });
}

/** Serves etcd's API from a cluster. Attach it to the dispatcher that it was created with. */
export class GrpcProxy implements RpcService {
  readonly handlers: readonly (Handler | null)[];
  readonly own: OwnCalls;
  readonly #platform: ProcessPlatform;
  readonly #options: GrpcProxyOptions;
  readonly #upstream: Upstream;
  readonly #responseQueues: ResponseQueues;
  readonly #hub: ProxyWatchHub;
  readonly #cache: RangeCache | null = null;
  /** The users of the tokens that members have issued through this proxy, oldest first. */
  readonly #users = new Map<string, string>();
  /** The latest of those tokens for each user. */
  readonly #newestTokens = new Map<string, string>();
  /** The highest revision that a read has returned, with `ordersReads`. */
  #readRevision = 0;

  constructor(platform: ProcessPlatform, dispatcher: Dispatcher, options: GrpcProxyOptions) {
    const { clock, memory, metrics, logger } = platform;
    const { pool, maxSendBytes, cacheEntriesMax: entriesMax } = options;
    this.#platform = platform;
    this.#options = options;
    const prefix = new TextEncoder().encode(options.namespace);
    const namespace = prefix.length === 0 ? null : new Namespace(prefix);
    const responses = new ResponseMemory(platform);
    this.#upstream = new Upstream({
      clock,
      logger,
      responses,
      pool,
      namespace,
      maxSendBytes,
      lendsCertificate: options.lendsCertificate,
    });
    this.own = new OwnCalls(this.#upstream, options.login, logger);
    this.#responseQueues = new ResponseQueues(dispatcher.calls, memory.account("replyBuffers"));
    this.#hub = new ProxyWatchHub(this.#upstream, metrics, ({ caller }) =>
      caller?.user ? this.#newestTokens.get(caller.user) : undefined,
    );
    if (entriesMax > 0) {
      const limits = { entriesMax, stalenessMaxMs: options.cacheStalenessMaxMs };
      const account = memory.account("ranges");
      this.#cache = new RangeCache({ hub: this.#hub, metrics, memory: account, ...limits });
    }
    this.handlers = dispatcher.methods.map((method) => this.#handlerOf(method));
  }

  /** Starts calls to the cluster. */
  get upstream(): Upstream {
    return this.#upstream;
  }

  userOf(token: string | undefined): string | null {
    return this.#users.get(token ?? "") ?? null;
  }

  /** Refuses nothing. It names the user for fair shares; members decide about access. */
  admit(call: Call): null {
    const user = this.userOf(metadataOf(this.#responseQueues.calls, call.id).token);
    if (user === null) return null;
    call.caller = { ...call.caller, user };
    this.#platform.memory.clients.identify(call.caller.address, user);
    return null;
  }

  /** Ends the calls that a graceful shutdown cannot wait for, so that their clients move on. */
  endLongLivedCalls(): void {
    const { calls } = this.#responseQueues;
    for (const callId of calls.select(({ method }) => method.isLongLived)) {
      if (!calls.pulled.has(callId)) calls.abort(callId, WIRE_ERRORS.stopped);
    }
  }

  #handlerOf(method: RpcMethod): Handler | null {
    const { clock, memory, metrics } = this.#platform;
    const responseQueues = this.#responseQueues;
    const path = method.path as MethodPath;
    if (method.kind === "unary") {
      return unaryHandler(
        responseQueues.calls,
        this.#upstream.options.responses,
        this.#responderOf(path),
      );
    }
    if (method.kind === "serverStream") return forwardStream(responseQueues, this.#upstream, path);
    if (path === "etcdserverpb.Watch/Watch") {
      const fragmentBytes = this.#options.maxSendBytes + FRAGMENT_EXTRA_BYTES;
      const context = {
        hub: this.#hub,
        responseQueues,
        memory: memory.account("watchers"),
        limit: new WatchLimit(clock, memory.limitLog, this.#options.watchesMax),
        limitLog: memory.limitLog,
        fragmentBytes,
        readRevision: coalesce(this.#upstream, storeRevision(this.#upstream), () => {}),
      };
      return streamHandler((callId) => new ProxyWatchStream(context, callId));
    }
    if (path !== "etcdserverpb.Lease/LeaseKeepAlive") return null;
    const merged = metrics.counter({
      name: "skein_grpc_proxy_renewals_coalesced_total",
      help: "Lease renewals that shared the call of another renewal.",
    });
    const renew = coalesce(this.#upstream, this.#upstream.responder(path), () => merged.add(1));
    const context = {
      responseQueues,
      renew,
      memory: memory.account("keepAlives"),
      counts: new Map(),
    };
    return streamHandler((callId) => new KeepAliveStream(context, callId));
  }

  #responderOf(path: MethodPath): Responder {
    const forward = this.#upstream.responder(path);
    if (path === "etcdserverpb.Cluster/MemberList") return this.#listingProxies(forward);
    if (path === "etcdserverpb.KV/Range") {
      return this.#ordered(this.#cache?.respond ?? forward, () => true);
    }
    if (path === "etcdserverpb.Auth/Authenticate") return this.#notingUsers(forward);
    if (path === "skeinpb.Shards/Routes") return withoutRoutes(forward);
    if (isRead(path)) return forward;
    const write: Responder = (request, metadata, done) =>
      forward(request, metadata, (reply) => {
        this.#cache?.forgetChecks();
        done(reply);
      });
    return path === "etcdserverpb.KV/Txn" ? this.#ordered(write, isReadOnlyTxn) : write;
  }

  #notingUsers(login: Responder): Responder {
    return (request, metadata, done) =>
      login(request, metadata, (reply) => {
        if (!(reply instanceof Uint8Array)) return done(reply);
        const { name } = pb.decodeAuthenticateRequest(request, 0, request.length);
        const { token } = pb.decodeAuthenticateResponse(reply, 0, reply.length);
        if (token !== "") this.#noteLogin(name, token);
        done(reply);
      });
  }

  #noteLogin(name: string, token: string): void {
    this.#users.set(token, name);
    this.#newestTokens.set(name, token);
    if (this.#users.size <= TOKENS_MAX) return;
    const [oldest, itsUser] = this.#users.entries().next().value!;
    this.#users.delete(oldest);
    if (this.#newestTokens.get(itsUser) === oldest) this.#newestTokens.delete(itsUser);
  }

  /** With `ordersReads`, repeats a read whose revision is below that of an earlier reply. */
  #ordered(respond: Responder, mayRepeat: (request: Uint8Array) => boolean): Responder {
    if (!this.#options.ordersReads) return respond;
    return (request, metadata, done) => {
      const least = this.#readRevision;
      let attemptsLeft = ORDERING_ATTEMPTS_PER_ENDPOINT * this.#options.pool.size;
      const attempt = (sent: Metadata): (() => void) =>
        respond(request, sent, (reply) => {
          if (!(reply instanceof Uint8Array)) return done(reply);
          const { revision } = headerOf(reply);
          this.#readRevision = Math.max(this.#readRevision, revision);
          if (revision >= least || !mayRepeat(request)) done(reply);
          else if (--attemptsLeft === 0) done(NO_GREATER_REVISION);
          else cancel = attempt({ ...metadata, connection: this.#options.pool.pick() });
        });
      let cancel = attempt(metadata);
      return () => cancel();
    };
  }

  /** Lists proxies, so that clients that follow the member list stay with them. */
  #listingProxies(forward: Responder): Responder {
    const { advertised, resolverPrefix } = this.#options;
    if (advertised === null) return forward;
    const self = { ...pb.createMember(), name: advertised.name, clientURLs: [advertised.url] };
    // The call goes to a member all the same, which checks the token.
    return (request, metadata, done) => {
      let isCanceled = false;
      const answer = async (reply: Uint8Array): Promise<void> => {
        const found = resolverPrefix === "" ? [] : await this.own.registered(resolverPrefix);
        const list = { header: headerOf(reply), members: found.length > 0 ? found : [self] };
        if (!isCanceled) done(pb.encodeMemberListResponseToBytes(list));
      };
      const fail = (error: unknown): void => done(this.#upstream.fault(error));
      const cancel = forward(request, metadata, (reply) =>
        reply instanceof Uint8Array ? void answer(reply).catch(fail) : done(reply),
      );
      return () => {
        isCanceled = true;
        cancel();
      };
    };
  }
}
