import { EtcdError } from "../../client/errors.ts";
import { KeySpace } from "../../client/key-space.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import * as election from "../../proto/gen/v3electionpb.ts";
import * as lock from "../../proto/gen/v3lockpb.ts";
import { Cursor, ProtoError, readLength, readTag, skipField } from "../../proto/wire.ts";
import { unreadableRequest, WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { PARTS_PER_STEP } from "../../rpc/field-limit.ts";
import type { MethodPath } from "../../rpc/methods.ts";
import { Code } from "../../rpc/rpc.ts";

/** In a watch, an empty key stands for the lowest key. */
const LOWEST_KEY = Uint8Array.of(0);
/**
 * A transaction is rewritten in one piece, before a member has seen its token. This many compares
 * and operations take some 20 ms: twice what two levels hold with the default `--max-txn-ops`.
 */
const TXN_PARTS_MAX = PARTS_PER_STEP / 2;
/** The tag of `success` in a TxnRequest. */
const SUCCESS_TAG = 0x12;
/** The tag of `failure` in a TxnRequest. */
const FAILURE_TAG = 0x1a;
/** The tag of `request_txn` in a RequestOp. */
const NESTED_TAG = 0x22;

/** Counts the parts of an encoded transaction at all depths, without decoding them. */
function hasTooManyParts(txn: Uint8Array): boolean {
  // An operation is a field of its branch, and has one field itself.
  let fieldsLeft = 2 * TXN_PARTS_MAX;
  const visit = (cursor: Cursor, isTxn: boolean): void => {
    while (cursor.pos < cursor.end && --fieldsLeft >= 0) {
      const tag = readTag(cursor);
      if (isTxn ? tag === SUCCESS_TAG || tag === FAILURE_TAG : tag === NESTED_TAG) {
        const length = readLength(cursor);
        visit(new Cursor(txn, cursor.pos, cursor.pos + length), !isTxn);
        cursor.pos += length;
      } else skipField(cursor, tag);
    }
  };
  visit(new Cursor(txn, 0, txn.length), true);
  return fieldsLeft < 0;
}

/**
 * `--namespace`: adds a prefix to the keys of encoded requests, and strips it from responses. It
 * does not apply to Auth. etcd's proxy also leaves out Lock and Election, whose callers then get a
 * lock that a client-side mutex holds.
 */
export class Namespace {
  readonly #keys: KeySpace;

  constructor(prefix: Uint8Array) {
    this.#keys = new KeySpace(prefix);
  }

  /** The request for the cluster, or the error that a member would give for it. */
  request(path: MethodPath, bytes: Uint8Array): Uint8Array | WireError {
    try {
      if (path === "etcdserverpb.KV/Txn" && hasTooManyParts(bytes)) return WIRE_ERRORS.tooManyOps;
      return this.#request(path, bytes, bytes.length);
    } catch (error) {
      if (error instanceof EtcdError) return WIRE_ERRORS.emptyKey;
      // The stack overflows on a transaction that is nested thousands of levels deep.
      if (error instanceof RangeError) return WIRE_ERRORS.tooManyOps;
      if (!(error instanceof ProtoError)) throw error;
      return { code: Code.internal, message: unreadableRequest(error) };
    }
  }

  #request(path: string, bytes: Uint8Array, end: number): Uint8Array {
    const keys = this.#keys;
    switch (path) {
      case "etcdserverpb.KV/Range":
      case "etcdserverpb.KV/RangeStream":
        return pb.encodeRangeRequestToBytes(keys.select(pb.decodeRangeRequest(bytes, 0, end)));
      case "etcdserverpb.KV/Put":
        return pb.encodePutRequestToBytes(keys.one(pb.decodePutRequest(bytes, 0, end)));
      case "etcdserverpb.KV/DeleteRange": {
        const request = pb.decodeDeleteRangeRequest(bytes, 0, end);
        return pb.encodeDeleteRangeRequestToBytes(keys.select(request));
      }
      case "etcdserverpb.KV/Txn":
        return pb.encodeTxnRequestToBytes(keys.txn(pb.decodeTxnRequest(bytes, 0, end)));
      case "etcdserverpb.Watch/Watch": {
        const { requestUnion: request } = pb.decodeWatchRequest(bytes, 0, end);
        if (request?.case !== "createRequest") return bytes;
        if (request.value.key.length === 0) request.value.key = LOWEST_KEY;
        const value = keys.select(request.value);
        return pb.encodeWatchRequestToBytes({ requestUnion: { ...request, value } });
      }
      case "v3lockpb.Lock/Lock":
        return lock.encodeLockRequestToBytes(this.#named(lock.decodeLockRequest(bytes, 0, end)));
      case "v3lockpb.Lock/Unlock":
        return lock.encodeUnlockRequestToBytes(keys.one(lock.decodeUnlockRequest(bytes, 0, end)));
      case "v3electionpb.Election/Campaign": {
        const request = election.decodeCampaignRequest(bytes, 0, end);
        return election.encodeCampaignRequestToBytes(this.#named(request));
      }
      case "v3electionpb.Election/Leader":
      case "v3electionpb.Election/Observe": {
        const request = election.decodeLeaderRequest(bytes, 0, end);
        return election.encodeLeaderRequestToBytes(this.#named(request));
      }
      case "v3electionpb.Election/Proclaim": {
        const request = election.decodeProclaimRequest(bytes, 0, end);
        return election.encodeProclaimRequestToBytes(this.#withLeader(request));
      }
      case "v3electionpb.Election/Resign": {
        const request = election.decodeResignRequest(bytes, 0, end);
        return election.encodeResignRequestToBytes(this.#withLeader(request));
      }
      default:
        return bytes;
    }
  }

  /** Prefixes the name of a lock or an election. Unlike a key, it may be empty. */
  #named<T extends { readonly name: Uint8Array }>(request: T): T {
    return { ...request, name: this.#keys.below(request.name).prefix };
  }

  #withLeader<T extends election.ResignRequest>(request: T): T {
    const { leader } = request;
    return { ...request, leader: leader && this.#named(this.#keys.one(leader)) };
  }

  /** The response for the client. */
  response(path: string, bytes: Uint8Array): Uint8Array {
    const keys = this.#keys;
    const end = bytes.length;
    switch (path) {
      case "etcdserverpb.KV/Range": {
        const response = pb.decodeRangeResponse(bytes, 0, end);
        keys.strip(response.kvs);
        return pb.encodeRangeResponseToBytes(response);
      }
      case "etcdserverpb.KV/RangeStream": {
        const response = pb.decodeRangeStreamResponse(bytes, 0, end);
        keys.strip(response.rangeResponse?.kvs ?? []);
        return pb.encodeRangeStreamResponseToBytes(response);
      }
      case "etcdserverpb.KV/Put": {
        const response = pb.decodePutResponse(bytes, 0, end);
        keys.stripOne(response.prevKv);
        return pb.encodePutResponseToBytes(response);
      }
      case "etcdserverpb.KV/DeleteRange": {
        const response = pb.decodeDeleteRangeResponse(bytes, 0, end);
        keys.strip(response.prevKvs);
        return pb.encodeDeleteRangeResponseToBytes(response);
      }
      case "etcdserverpb.KV/Txn": {
        const response = pb.decodeTxnResponse(bytes, 0, end);
        this.#stripTxn(response);
        return pb.encodeTxnResponseToBytes(response);
      }
      case "etcdserverpb.Watch/Watch": {
        const response = pb.decodeWatchResponse(bytes, 0, end);
        for (const { kv, prevKv } of response.events) {
          keys.stripOne(kv);
          keys.stripOne(prevKv);
        }
        return pb.encodeWatchResponseToBytes(response);
      }
      case "etcdserverpb.Lease/LeaseTimeToLive": {
        const response = pb.decodeLeaseTimeToLiveResponse(bytes, 0, end);
        response.keys = [...keys.within(response.keys)];
        return pb.encodeLeaseTimeToLiveResponseToBytes(response);
      }
      case "v3lockpb.Lock/Lock": {
        const response = lock.decodeLockResponse(bytes, 0, end);
        keys.stripOne(response);
        return lock.encodeLockResponseToBytes(response);
      }
      case "v3electionpb.Election/Campaign": {
        const response = election.decodeCampaignResponse(bytes, 0, end);
        const { leader } = response;
        keys.stripOne(leader);
        if (leader !== undefined) leader.name = leader.name.subarray(keys.prefix.length);
        return election.encodeCampaignResponseToBytes(response);
      }
      case "v3electionpb.Election/Leader":
      case "v3electionpb.Election/Observe": {
        const response = election.decodeLeaderResponse(bytes, 0, end);
        keys.stripOne(response.kv);
        return election.encodeLeaderResponseToBytes(response);
      }
      default:
        return bytes;
    }
  }

  #stripTxn({ responses }: pb.TxnResponse): void {
    for (const { response } of responses) {
      if (response?.case === "responseRange") this.#keys.strip(response.value.kvs);
      else if (response?.case === "responsePut") this.#keys.stripOne(response.value.prevKv);
      else if (response?.case === "responseDeleteRange") this.#keys.strip(response.value.prevKvs);
      else if (response?.case === "responseTxn") this.#stripTxn(response.value);
    }
  }
}
