/**
 * Sends a request to a member that has its keys, so that no member has to forward it. Every member
 * serves every request, so a wrong choice costs no more than round-robin does.
 *
 * While there are many calls, the router asks every connection for the routes once a second. An
 * answer also shows which member is behind the connection, and that this member works.
 *
 * Invariant: no call waits for the router.
 * Invariant: the router only chooses among the pool's connections. An advertised URL could bypass a
 * proxy and its namespace, or reach another cluster with the same ids.
 */
import { decodeShardRoutes, type GroupRoute, type ShardRoutes } from "../../proto/gen/skeinpb.ts";
import { shardOf } from "../../proto/shard-hash.ts";
import { ProtoError } from "../../proto/wire.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import type { Connection } from "../transport/connection.ts";
import type { Pool } from "../transport/pool.ts";
import { keysOf, ROUTED_REQUESTS } from "./request-keys.ts";

/** The least time between two rounds of requests. An election takes about as long. */
const REFRESH_MS = 1000;
/** How long an answer counts. So a member that misses one round gets no more routed calls. */
export const ANSWER_LIFE_MS = 2 * REFRESH_MS;
/**
 * A round needs this many calls for each endpoint within `ANSWER_LIFE_MS`. So rounds add at most
 * 6 % to the calls, and a client that is quiet or short-lived never asks.
 */
const CALLS_PER_ENDPOINT_MIN = 16;
/** How etcd, and a load balancer with a list of allowed methods, refuse the request. */
const LASTING_REFUSALS: readonly number[] = [GrpcCode.unimplemented, GrpcCode.permissionDenied];

export interface ShardRouterOptions {
  readonly clock: { monotonicMs(): number };
  readonly pool: Pool;
  /**
   * Calls skeinpb.Shards/Routes on `connection`, with `hasleader` and a time limit. Rejects with
   * EtcdError. An empty response ends all routing.
   */
  readonly ask: (connection: Connection) => Promise<Uint8Array>;
}

/** Chooses connections for the client library and the gRPC proxy. It has no timer. */
export class ShardRouter {
  readonly #options: ShardRouterOptions;
  /** By member id: the connection on which the member has answered, and when it was asked. */
  readonly #members = new Map<
    bigint,
    { readonly connection: Connection; readonly askedMs: number }
  >();
  #routes: ShardRoutes | null = null;
  #routesAskedMs = -Infinity;
  #roundMs = -Infinity;
  #calls = 0;
  #countingSinceMs = -Infinity;
  #isOff = false;

  constructor(options: ShardRouterOptions) {
    this.#options = options;
  }

  /**
   * A ready connection for the first attempt of a call, or null if any will do. A write goes to its
   * group's leader. Reads go to the replicas in turn, so that they share the load of a hot key.
   */
  pick(path: string, request: Uint8Array): Connection | null {
    const { clock, pool } = this.#options;
    const message = this.#isOff || pool.size === 1 ? undefined : ROUTED_REQUESTS.get(path);
    if (message === undefined) return null;
    const nowMs = clock.monotonicMs();
    this.#count(nowMs);
    const found = nowMs - this.#routesAskedMs < ANSWER_LIFE_MS ? keysOf(message, request) : null;
    if (found === null) return null;
    const group = groupOf(found.keys, this.#routes!);
    if (group === undefined) return null;
    if (found.mayWrite) return this.#connectionTo(group.leader, nowMs);
    const replica = group.replicas.shift() ?? 0n;
    group.replicas.push(replica);
    return this.#connectionTo(replica, nowMs);
  }

  #connectionTo(id: bigint, nowMs: number): Connection | null {
    const member = this.#members.get(id);
    if (member === undefined || nowMs - member.askedMs >= ANSWER_LIFE_MS) return null;
    return isUsable(member.connection) ? member.connection : null;
  }

  #count(nowMs: number): void {
    const { pool } = this.#options;
    if (nowMs - this.#countingSinceMs >= ANSWER_LIFE_MS) {
      this.#calls = 0;
      this.#countingSinceMs = nowMs;
    }
    if (++this.#calls < CALLS_PER_ENDPOINT_MIN * pool.size) return;
    if (nowMs - this.#roundMs < REFRESH_MS) return;
    this.#calls = 0;
    this.#countingSinceMs = nowMs;
    this.#roundMs = nowMs;
    for (const [id, { askedMs }] of this.#members) {
      if (nowMs - askedMs >= ANSWER_LIFE_MS) this.#members.delete(id);
    }
    for (const connection of pool.connections()) void this.#ask(connection, nowMs);
  }

  async #ask(connection: Connection, askedMs: number): Promise<void> {
    // The call that has started the round gets its stream first.
    await Promise.resolve();
    if (!isUsable(connection)) return;
    try {
      const reply = await this.#options.ask(connection);
      this.#learn(decodeShardRoutes(reply, 0, reply.length), connection, askedMs);
    } catch (error) {
      if (!(error instanceof EtcdError || error instanceof ProtoError)) throw error;
      this.#isOff ||= error instanceof ProtoError || LASTING_REFUSALS.includes(error.grpcCode);
    }
  }

  #learn(routes: ShardRoutes, connection: Connection, askedMs: number): void {
    const { header, groups } = routes;
    if (header === undefined || groups.length === 0) {
      this.#isOff = true;
      return;
    }
    this.#members.set(header.memberId, { connection, askedMs });
    // Within a round, the member that lags least is right. A restore can lower the revision.
    const lead = askedMs - this.#routesAskedMs || header.revision - this.#routes!.header!.revision;
    if (lead > 0) {
      this.#routes = routes;
      this.#routesAskedMs = askedMs;
    }
  }
}

function isUsable(connection: Connection): boolean {
  return connection.ready && !connection.isSlow;
}

/** The group that has all `keys`, if there is one. */
function groupOf(
  keys: readonly Uint8Array[],
  { groups, rules }: ShardRoutes,
): GroupRoute | undefined {
  let group: GroupRoute | undefined;
  for (const key of keys) {
    const shard = shardOf(key, rules, groups.at(-1)!.end);
    group ??= groups.find(({ end }) => shard < end);
    if (group === undefined || shard < group.first || shard >= group.end) return undefined;
  }
  return group;
}
