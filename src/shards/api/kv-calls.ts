// The KV service of a sharded cluster. Every call becomes a transaction for the coordinator.

import { copyOf } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import type { RequestObserver } from "../../replica/metrics/request-metrics.ts";
import type { WireError } from "../../rpc/errors.ts";
import { SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { entryBytes } from "../../service/auth/write-gate.ts";
import { checkDeleteRange, checkPut, checkRange, checkTxn } from "../../service/kv/check.ts";
import { isReadOnly } from "../../service/kv/check.ts";
import { isSerializable } from "../../service/kv/kv-service.ts";
import type { LargeReplies } from "../../service/kv/large-replies.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { AuthInfo } from "../../state/auth/auth-store.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { refusedByAlarm, txnCost } from "../../state/kv/gate.ts";
import { STEP_BYTES } from "../../state/kv/steps.ts";
import { type Chunks, NO_CHUNKS } from "../../state/kv/txn/result.ts";
import { Footprint } from "../protocol/footprint.ts";
import type { Check, Coordinator, Outcome } from "./coordinator.ts";
import { Failure, failOn, type Flow, type Flows } from "./flows.ts";
import type { Permissions } from "./permissions.ts";
import { encodeInSteps, encodeResponse, type Response, weightOf } from "./response-chunks.ts";
import type { Sequencer } from "./sequencer.ts";

/** The memory that a request needs for each shard that one of its operations goes to. */
const SHARD_OPERATION_BYTES = 256;
/** The limit for that memory, with keys and compared values. One commit must hold them all. */
const FAN_OUT_BYTES_MAX = 8 * 1024 * 1024;
/** Transactions are encoded again, which recurses. Only a raised `--max-txn-ops` allows more. */
const NESTING_MAX = 400;

export interface KvCallsOptions {
  readonly host: KeySpaceHost;
  readonly flows: Flows;
  readonly coordinator: Coordinator;
  readonly sequencer: Sequencer;
  readonly permissions: Permissions;
  readonly quota: Quota;
  readonly replies: LargeReplies;
  readonly onAnswered: RequestObserver;
}

/** An encoded response. */
type Message = Uint8Array | Chunks;

/** A request as the dispatcher lends it. */
type Raw = readonly [callId: CallId, bytes: Uint8Array, start: number, end: number];

/** Validates in the order of the unsharded service. Each method may throw ProtoError. */
export class KvCalls {
  readonly #options: KvCallsOptions;
  readonly #memory: MemoryAccount;
  readonly #encoding: MemoryAccount;

  constructor(options: KvCallsOptions) {
    this.#options = options;
    this.#memory = options.host.platform.memory.account("proposals");
    this.#encoding = options.host.platform.memory.account("ranges");
  }

  range(...raw: Raw): void {
    const request = decodeOwn(pb.decodeRangeRequest, raw);
    this.#runTimed("Range", raw[0], this.#range(raw[0], request, sizeOf(raw)));
  }

  put(...raw: Raw): void {
    const value = decodeOwn(pb.decodePutRequest, raw);
    const flow = this.#write(
      raw[0],
      "put",
      txnOf({ case: "requestPut", value }),
      checkPut(value),
      sizeOf(raw),
    );
    this.#runTimed("Put", raw[0], this.#encodeOnly(flow));
  }

  deleteRange(...raw: Raw): void {
    const value = decodeOwn(pb.decodeDeleteRangeRequest, raw);
    const txn = txnOf({ case: "requestDeleteRange", value });
    const flow = this.#write(raw[0], "deleteRange", txn, checkDeleteRange(value), sizeOf(raw));
    this.#runTimed("DeleteRange", raw[0], this.#encodeOnly(flow));
  }

  txn(...raw: Raw): void {
    const txn = decodeOwn(pb.decodeTxnRequest, raw);
    const error = checkTxn(txn, this.#options.host.config.maxTxnOps);
    const isRead = error === null && isReadOnly(txn);
    const flow = isRead
      ? this.#read(raw[0], txn, sizeOf(raw))
      : this.#write(raw[0], "txn", txn, error, sizeOf(raw));
    this.#runTimed(isRead ? "ReadonlyTxn" : "Txn", raw[0], this.#encodeTxn(flow));
  }

  /** The keys are those of the lease's shards. The rest comes from the unsharded service. */
  timeToLiveWithKeys(callId: CallId, id: bigint): void {
    const { inProcess, sink } = this.#options.host.service;
    const request = pb.encodeLeaseTimeToLiveRequestToBytes({ id, keys: false });
    inProcess.call("etcdserverpb.Lease/LeaseTimeToLive", sink.caller(callId), request, {
      answered: (bytes, start, end) => {
        this.run(
          callId,
          this.#withKeys(callId, pb.decodeLeaseTimeToLiveResponse(bytes, start, end)),
        );
      },
      refused: (error) => this.fail(callId, error),
    });
  }

  /** Reads a range at one cut. The response has its header. */
  *read(callId: CallId, request: pb.RangeRequest, bytes: number): Flow<pb.RangeResponse> {
    // Outside of transactions, every revision below 1 means the newest.
    const value = { ...request, revision: Math.max(0, request.revision) };
    const txn = txnOf({ case: "requestRange", value });
    const { revision, response } = yield* this.#read(callId, txn, bytes);
    const header = this.#options.host.service.header.toObject(revision);
    return { ...(response.responses[0]!.response!.value as pb.RangeResponse), header };
  }

  /** Answers a unary call with the message or the failure of `flow`. */
  run(callId: CallId, flow: Flow<Message>, onEnd?: (isSuccess: boolean) => void): void {
    const { host, flows, replies } = this.#options;
    flows.run(flow, (outcome) => {
      onEnd?.(!(outcome instanceof Failure));
      if (outcome instanceof Failure) return this.refuse(callId, outcome);
      if ("parts" in outcome) return replies.chunks(callId, EMPTY_BYTES, outcome);
      const bytes = outcome.length;
      if (bytes <= SMALL_REPLY_BYTES) host.service.sink.reply(callId, outcome, 0, bytes);
      else replies.chunks(callId, outcome, NO_CHUNKS);
    });
  }

  /** Ends a call with a failure, which counts in the metrics if it is a denial. */
  refuse(callId: CallId, { code }: Failure): void {
    this.fail(callId, this.#options.host.service.access.refuseCall(callId, code));
  }

  fail(callId: CallId, { code, message }: WireError): void {
    this.#options.host.service.sink.finish(callId, code, message);
  }

  #runTimed(type: string, callId: CallId, flow: Flow<Message>): void {
    const { flows, onAnswered } = this.#options;
    const startMs = flows.nowMs;
    this.run(callId, flow, (isSuccess) => onAnswered(type, isSuccess, flows.nowMs - startMs));
  }

  *#range(callId: CallId, request: pb.RangeRequest, bytes: number): Flow<Message> {
    failOn(checkRange(request));
    const value = yield* this.read(callId, request, bytes);
    return yield* this.#encode({ case: "responseRange", value });
  }

  *#encodeTxn(flow: Flow<Outcome>): Flow<Message> {
    const { header } = this.#options.host.service;
    const { revision, response } = yield* flow;
    const value = { ...response, header: header.toObject(revision) };
    return yield* this.#encode({ case: "responseTxn", value });
  }

  #read(callId: CallId, txn: pb.TxnRequest, bytes: number): Flow<Outcome> {
    const { access } = this.#options.host.service;
    // oxlint-disable-next-line require-yield
    return this.#execute(txn, new Footprint(txn), bytes, function* () {
      failOn(access.verdict(callId, { case: "txn", value: txn }));
    });
  }

  *#write(
    callId: CallId,
    kind: "put" | "deleteRange" | "txn",
    txn: pb.TxnRequest,
    invalid: RequestError | null,
    bytes: number,
  ): Flow<Outcome> {
    const { host, quota, flows, permissions } = this.#options;
    const cost = txnCost(txn);
    if (
      !quota.admits(cost) &&
      host.service.gate.denialOf(callId, { case: "txn", value: txn }) === null
    ) {
      const error = yield* flows.wait<RequestError>(Infinity, (done) =>
        host.service.noSpace.refuse(done),
      );
      throw new Failure(error!);
    }
    failOn(invalid);
    if (entryBytes(bytes, permissions.userOf(callId)) > host.config.maxRequestBytes)
      throw new Failure("requestTooLarge");
    const footprint = new Footprint(txn);
    const refusal = (user: AuthInfo): RequestError | null =>
      refusedByAlarm(host.alarms, kind, cost) ??
      host.authorizer.check(user, { case: "txn", value: txn });
    const demand = { user: callId, right: "write", leases: footprint.leases, refusal } as const;
    const untilMs = this.#deadlineMs();
    return yield* this.#execute(txn, footprint, bytes, () => permissions.check(demand, untilMs));
  }

  *#execute(
    txn: pb.TxnRequest,
    footprint: Footprint,
    requestBytes: number,
    check: Check,
  ): Flow<Outcome> {
    const { sequencer, coordinator } = this.#options;
    const { routing } = sequencer.ledger;
    if (footprint.depth > NESTING_MAX) throw new Failure("tooManyOps");
    let fanOutBytes = 0;
    for (const keys of footprint.all) {
      const bytes = SHARD_OPERATION_BYTES + keys.key.length + (keys.rangeEnd?.length ?? 0);
      fanOutBytes += bytes * routing.shardsOf(keys).length;
    }
    for (const compare of footprint.compares) {
      const { targetUnion: operand } = compare;
      if (operand?.case === "value")
        fanOutBytes += operand.value.length * routing.shardsOf(compare).length;
    }
    if (fanOutBytes > FAN_OUT_BYTES_MAX) throw new Failure("requestTooLarge");
    const heldBytes = requestBytes + fanOutBytes;
    if (!this.#memory.tryTake(heldBytes)) throw new Failure("tooManyRequests");
    try {
      const job = { txn, footprint, untilMs: this.#deadlineMs(), check };
      return yield* isReadOnly(txn)
        ? coordinator.readTxn(job, isSerializable(txn))
        : coordinator.writeTxn(job);
    } finally {
      this.#memory.release(heldBytes);
    }
  }

  /** The response of a call that was made into a transaction of one operation. */
  *#encodeOnly(flow: Flow<Outcome>): Flow<Message> {
    const { revision, response } = yield* flow;
    const only = response.responses[0]!.response!;
    only.value.header = this.#options.host.service.header.toObject(revision);
    return yield* this.#encode(only);
  }

  /** A large response is encoded in steps, and counted meanwhile. */
  *#encode(response: Response): Flow<Message> {
    const bytes = weightOf(response);
    if (bytes <= STEP_BYTES) return encodeResponse(response);
    this.#encoding.take(2 * bytes);
    try {
      return yield* this.#options.flows.sliced(encodeInSteps(response));
    } finally {
      this.#encoding.release(2 * bytes);
    }
  }

  *#withKeys(callId: CallId, response: pb.LeaseTimeToLiveResponse): Flow<Uint8Array> {
    const { coordinator, sequencer, permissions } = this.#options;
    const { id, grantedTTL } = response;
    // The call for the time has already waited for a read index.
    const keys = yield* coordinator.read(true, this.#deadlineMs(), (cut) => {
      const shards = grantedTTL > 0 ? sequencer.ledger.leaseShards(id)?.shards : undefined;
      return cut.leaseKeys(id, shards ?? [], 0);
    });
    permissions.checkKeys(callId, "read", keys);
    this.#options.host.service.access.record(callId, null);
    return pb.encodeLeaseTimeToLiveResponseToBytes({ ...response, keys: keys.sort(compareBytes) });
  }

  #deadlineMs(): number {
    const { flows, host } = this.#options;
    return flows.nowMs + proposalTimeoutMs(host.config.electionTimeoutMs);
  }
}

/** Decodes a copy, because the request outlives the call of its handler. @throws ProtoError */
export function decodeOwn<T>(
  decode: (bytes: Uint8Array, start: number, end: number) => T,
  [, bytes, start, end]: Raw,
): T {
  return decode(copyOf(bytes, start, end), 0, end - start);
}

function sizeOf([, , start, end]: Raw): number {
  return end - start;
}

function txnOf(request: pb.RequestOpRequest): pb.TxnRequest {
  return { compare: [], success: [{ request }], failure: [] };
}
