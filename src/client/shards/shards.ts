import * as pb from "../../proto/gen/skeinpb.ts";
import { withJson } from "../json.ts";
import { headerOf } from "../ops.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Policy } from "../transport/method.ts";
import type { Rpc } from "../transport/rpc.ts";
import type { ResponseHeader } from "../types.ts";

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
  readonly keys: number;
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

/** Operates a sharded cluster. `status` needs a user, the rest the root role. etcd lacks it. */
export class Shards {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Asks every member about its replicas. It needs no quorum. */
  async status(options: CallOptions & { readonly all?: boolean } = {}): Promise<ShardStatus> {
    const request = pb.encodeShardStatusRequestToBytes({ all: options.all ?? false });
    const reply = await this.#call("Status", "read", request, options);
    const status = pb.decodeShardStatus(reply, 0, reply.length);
    return withJson({ ...status, header: headerOf(status) });
  }

  #call(name: string, policy: Policy, request: Uint8Array, options: CallOptions) {
    return this.#rpc.unary({ path: `/skeinpb.Shards/${name}`, policy }, request, options);
  }
}
