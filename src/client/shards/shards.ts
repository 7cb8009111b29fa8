import { decodeHashKVResponse } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/skeinpb.ts";
import { id64 } from "../arguments.ts";
import { withJson } from "../json.ts";
import { toBytes } from "../keys.ts";
import { headerOf } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Policy } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";
import type { Bytes, HashKvResult, Id, ResponseHeader } from "../types.ts";
import { callOptionsOf } from "../transport/options.ts";

/** What one member holds. */
export interface ShardMember {
  readonly id: bigint;
  readonly name: string;
  /** If false, `replicas` is what the member should hold, and the other figures are 0. */
  readonly reachable: boolean;
  readonly replicas: number;
  readonly leaders: number;
  readonly keys: number;
  /** The size of the database file that holds all shards of this member, in bytes. */
  readonly dbSize: number;
  readonly dbSizeInUse: number;
  /** True if the member gives up its replicas, and gets no new ones. */
  readonly drained: boolean;
  /** The member's `--shard-zone`. */
  readonly zone: string;
}

/** How far a member is drained. */
export interface DrainStatus {
  readonly header: ResponseHeader;
  readonly drained: boolean;
  /** The number of shards that the member may still hold. At 0, the member can be removed. */
  readonly replicas: number;
  /** How many replicas each shard has on the members that are not drained. */
  readonly replicaCount: number;
  /** True if `replicaCount` is less than `--shard-replicas`. */
  readonly reduced: boolean;
}

/** One shard. Members are given by their ids. */
export interface ShardInfo {
  readonly shard: number;
  /** The member that leads the shard. 0n if no reachable member does; writes then wait. */
  readonly leader: bigint;
  /** The members that should hold the shard. */
  readonly members: readonly bigint[];
  /** The reachable members that have a voting replica. */
  readonly available: readonly bigint[];
  /** True while the shard's replicas are moving to `members`. */
  readonly moving: boolean;
  /**
   * The Raft group that holds the shard. All shards of a group have the same `leader`, `members`,
   * `available` and `moving`.
   */
  readonly group: number;
  /** The number of keys in all shards of this shard's Raft group. */
  readonly groupKeys: number;
}

/** The state of the shards, as reported by the members that the answering member can reach. */
export interface ShardStatus {
  readonly header: ResponseHeader;
  /** The number of shards; 0 if the cluster is not sharded. */
  readonly shardCount: number;
  /** How many replicas each shard should have. */
  readonly replicaCount: number;
  readonly members: readonly ShardMember[];
  /** The shards that are moving, or lack a leader or a replica. With `all`, every shard. */
  readonly shards: readonly ShardInfo[];
}

/** Keys with `prefix` are in one shard if they agree in their first `segments` path segments. */
export interface ShardRule {
  readonly prefix: Uint8Array;
  readonly segments: number;
}

/** All routing rules, by prefix. */
export interface ShardRules {
  readonly header: ResponseHeader;
  readonly rules: readonly ShardRule[];
}

/**
 * Operates a sharded cluster. With authentication on, any user may call `status`. The other methods
 * require the root role. etcd does not have this API.
 */
export class Shards {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Asks every member about its replicas. It needs no quorum. */
  async status(options: CallOptions & { readonly all?: boolean } = {}): Promise<ShardStatus> {
    const request = pb.encodeShardStatusRequestToBytes({ all: options.all ?? false });
    const reply = await this.#call(
      "Status",
      "read",
      request,
      callOptionsOf(options, { all: "boolean" }),
    );
    const status = pb.decodeShardStatus(reply, 0, reply.length);
    return withJson({ ...status, header: headerOf(status) });
  }

  /** Lists the routing rules. */
  async rules(options: CallOptions = {}): Promise<ShardRules> {
    return rulesOf(await this.#call("Rules", "read", new Uint8Array(0), options));
  }

  /**
   * Sets a routing rule: keys with `prefix` are in the same shard if their first `segments` path
   * segments are equal. Segments count from the start of the key. For example,
   * `setRule("/pods/", 2)` keeps all keys under `/pods/a/` together. With 0 segments, the rule is
   * removed.
   *
   * Fails if the prefix has keys or uncompacted history, or overlaps the prefix of another rule.
   */
  async setRule(prefix: Bytes, segments: number, options: CallOptions = {}): Promise<ShardRules> {
    if (segments !== segments >>> 0) throw new RangeError("segments must be an integer from 0 up");
    const request = pb.encodeShardRuleToBytes({ prefix: toBytes(prefix, "prefix"), segments });
    return rulesOf(await this.#call("SetRule", "write", request, options));
  }

  /** Hashes all current keys with their values, revisions and leases, to verify a backup. */
  async keyHash(options: CallOptions = {}): Promise<HashKvResult> {
    const method = { path: "/skeinpb.Shards/KeyHash", policy: "read", isSlow: true } as const;
    const reply = await this.#rpc.unary(method, new Uint8Array(0), options);
    const response = decodeHashKVResponse(reply, 0, reply.length);
    return withJson({ ...response, header: headerOf(response) });
  }

  /** Begins to move all replicas off a member. Fails if no other member could take them. */
  drain(id: Id, options: CallOptions = {}): Promise<DrainStatus> {
    return this.#drain(id, pb.ShardDrainRequestAction.DRAIN, options);
  }

  /** Lets a drained member take replicas again. */
  undrain(id: Id, options: CallOptions = {}): Promise<DrainStatus> {
    return this.#drain(id, pb.ShardDrainRequestAction.UNDO, options);
  }

  /** Tells whether a member is drained, and how many replicas it still has. */
  drainStatus(id: Id, options: CallOptions = {}): Promise<DrainStatus> {
    return this.#drain(id, pb.ShardDrainRequestAction.GET, options);
  }

  /** Repeating any of the actions is harmless. */
  async #drain(id: Id, action: number, options: CallOptions): Promise<DrainStatus> {
    const bytes = pb.encodeShardDrainRequestToBytes({ id: id64(id, "id"), action });
    const policy = action === pb.ShardDrainRequestAction.GET ? "read" : "repeatable";
    const reply = await this.#call("Drain", policy, bytes, options);
    const status = pb.decodeShardDrainResponse(reply, 0, reply.length);
    return withJson({ ...status, header: headerOf(status) });
  }

  #call(name: string, policy: Policy, request: Uint8Array, options: CallOptions) {
    return this.#rpc.unary({ path: `/skeinpb.Shards/${name}`, policy }, request, options);
  }
}

function rulesOf(reply: Uint8Array): ShardRules {
  const response = pb.decodeShardRules(reply, 0, reply.length);
  return withJson({ ...response, header: headerOf(response) });
}
