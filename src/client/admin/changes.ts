import * as pb from "../../proto/gen/skeinpb.ts";
import { id64 } from "../arguments.ts";
import { withJson } from "../json.ts";
import type { CallOptions } from "../transport/channel.ts";
import type { Method } from "../transport/method.ts";
import { callOptionsOf } from "../transport/options.ts";
import type { Rpc } from "../transport/rpc.ts";
import type { Id, ResponseHeader } from "../types.ts";

const STREAM: Method = { path: "/skeinpb.Changes/Stream", policy: "read" };
const SNAPSHOT: Method = { path: "/skeinpb.Changes/Snapshot", policy: "read" };

/** Identifies a committed entry, and the state after it. Store all fields to continue later. */
export interface ChangePosition {
  readonly clusterId: bigint;
  readonly index: number;
  readonly term: number;
  readonly checksum: number;
}

/** An entry of the Raft log, in etcd's format. */
export interface CommittedEntry {
  /** 0 for a request, 1 for a change of membership. */
  readonly type: number;
  readonly term: number;
  readonly index: number;
  readonly data: Uint8Array;
}

/** What an entry of a sharded cluster did to keys and leases, or a part of that. */
export interface EntryEffect {
  readonly index: number;
  /** The number of this part, from 0. The last part is in the same batch as the entry. */
  readonly part: number;
  /** The revision after the entry. */
  readonly revision: number;
  /** A `skeinpb.EffectData`. */
  readonly data: Uint8Array;
}

/** One message of a change stream. Times are the member's, in ms since the Unix epoch. */
export interface ChangeBatch {
  /**
   * The response header, with the revision at `appliedIndex`. The revision is 0 if the member may
   * already have applied a part of the next entry.
   */
  readonly header: ResponseHeader;
  /** The entries that follow the previous batch, without a gap. Empty in a progress message. */
  readonly entries: readonly CommittedEntry[];
  /**
   * What the entries did to keys and leases; empty unless the cluster is sharded. To replay an
   * entry that has effects, apply the effects instead of the entry.
   */
  readonly effects: readonly EntryEffect[];
  /** Where to continue after this batch. */
  readonly position: ChangePosition;
  /** The last entry that the member has applied. */
  readonly appliedIndex: number;
  /** The entries were committed before this time. */
  readonly timeMs: number;
  /**
   * The stream has delivered all entries that were committed before this time, as a quorum has
   * confirmed. It is 0 if this batch has no new confirmation.
   */
  readonly completeMs: number;
}

/** A database snapshot that is being sent, and its exact place in the log. */
export interface PositionedSnapshot {
  /** The response header, with the revision of the snapshot. */
  readonly header: ResponseHeader;
  readonly position: ChangePosition;
  /** The member's clock when it opened the snapshot, in ms since the Unix epoch. */
  readonly timeMs: number;
  readonly isSharded: boolean;
  /** The size of the database, without the SHA-256 that `chunks` yields after it. */
  readonly totalBytes: number;
  /** The same bytes as from `maintenance.snapshot`. Read them, or abort the call's signal. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

/**
 * The committed entries of a Skein cluster, for backups and copies. While authentication is
 * enabled, both methods require the root role. An etcd server answers `Unimplemented`.
 */
export class Changes {
  readonly #rpc: Rpc;

  constructor(rpc: Rpc) {
    this.#rpc = rpc;
  }

  /** Begins a snapshot. The member gives it up if its chunks are not read for 30 s. */
  async snapshot(options: CallOptions = {}): Promise<PositionedSnapshot> {
    const call = this.#rpc.stream(SNAPSHOT, new Uint8Array(0), options);
    const { value: message = new Uint8Array(0) } = await call.next();
    const first = pb.decodeSeedResponse(message, 0, message.length);
    const { header, position, timeMs, isSharded, remainingBytes: totalBytes } = first;
    if (header === undefined || position === undefined) {
      await call.return();
      throw new TypeError("the server sent a snapshot without a position");
    }
    async function* chunks(): AsyncGenerator<Uint8Array, void, undefined> {
      for await (const each of call) yield pb.decodeSeedResponse(each, 0, each.length).blob;
    }
    return withJson({ header, position, timeMs, isSharded, totalBytes, chunks: chunks() });
  }

  /**
   * Yields the entries after a position, from one member, and a batch without entries about once a
   * second. It ends only with an error. To continue, call it again with the last batch's position.
   * @throws EtcdError with the code `OutOfRange` if that member no longer has the entries (another
   * may), or `FailedPrecondition` if the position is not in this cluster's history. After other
   * errors, try again.
   */
  async *stream(
    after: Omit<ChangePosition, "clusterId"> & { readonly clusterId: Id },
    options: CallOptions & { readonly withoutEffects?: boolean } = {},
  ): AsyncGenerator<ChangeBatch, void, undefined> {
    const clusterId = id64(after.clusterId, "clusterId");
    const callOptions = callOptionsOf(options, { withoutEffects: "boolean" });
    const { withoutEffects = false } = options;
    const request = pb.encodeChangesRequestToBytes({
      after: { ...after, clusterId },
      withoutEffects,
    });
    for await (const message of this.#rpc.stream(STREAM, request, callOptions)) {
      yield withJson(pb.decodeChangesResponse(message, 0, message.length) as ChangeBatch);
    }
  }
}
