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
  /** Of the file with all its shards, in bytes. */
  readonly dbSize: number;
  readonly dbSizeInUse: number;
  /** It gives up its replicas, and gets no new ones. */
  readonly drained: boolean;
  /** Its `--shard-zone`. */
  readonly zone: string;
}

/** How far a member is drained. */
export interface DrainStatus {
  readonly header: ResponseHeader;
  readonly drained: boolean;
  /** The shards that the member may still hold. At 0 it can be removed. */
  readonly replicas: number;
  /** How many replicas each shard has on the members that are not drained. */
  readonly replicaCount: number;
  /** That is less than `--shard-replicas`. */
  readonly reduced: boolean;
}

/** One shard. Members are given by their ids. */
export interface ShardInfo {
  readonly shard: number;
  /** 0n if no reachable member leads the shard. Writes to it then wait. */
  readonly leader: bigint;
  /** The members that should hold the shard. */
  readonly members: readonly bigint[];
  /** The reachable members that have a voting replica. */
  readonly available: readonly bigint[];
  /** Its replicas are changing to `members`. */
  readonly moving: boolean;
  /** The Raft group that has the shard. The fields above are the same for all its shards. */
  readonly group: number;
  /** The keys of all shards of that group. */
  readonly groupKeys: number;
}

/** The shards, as far as the answering member can reach the others. */
export interface ShardStatus {
  readonly header: ResponseHeader;
  /** 0 if the cluster is not sharded. */
  readonly shardCount: number;
  /** How many replicas each shard should have. */
  readonly replicaCount: number;
  readonly members: readonly ShardMember[];
  /** Those that move, or lack a leader or replicas; or all, if that was requested. */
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

/** Operates a sharded cluster. `status` needs a user, the rest the root role. etcd lacks it. */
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
   * Keeps the keys with `prefix` in one shard for each value of their first `segments` path
   * segments, counted from the start of the key. 0 removes the rule. Fails while the prefix has
   * keys or uncompacted history, or overlaps that of another rule.
   */
  async setRule(prefix: Bytes, segments: number, options: CallOptions = {}): Promise<ShardRules> {
    if (segments !== segments >>> 0) throw new RangeError("segments must be an integer from 0 up");
    const request = pb.encodeShardRuleToBytes({ prefix: toBytes(prefix, "prefix"), segments });
    return rulesOf(await this.#call("SetRule", "write", request, options));
  }

  /** A hash of all current keys, with their values, revisions and leases. It checks a backup. */
  async keyHash(options: CallOptions = {}): Promise<HashKvResult> {
    const reply = await this.#call("KeyHash", "read", new Uint8Array(0), options);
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
