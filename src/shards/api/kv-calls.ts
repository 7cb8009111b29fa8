// The KV service of a sharded cluster. Gets and most writes travel in batches. Every other call
// becomes a transaction for the coordinator.

import type { Sliced } from "../../base/sliced.ts";
import { type ByteSpan, copyOf, copyOfSpan } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { RequestField } from "../../proto/log-request.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import { SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { checkRange } from "../../service/kv/check.ts";
import { isSerializable } from "../../service/kv/kv-service.ts";
import { type DecodedWrite, KvWrites, type WriteTarget } from "../../service/kv/kv-writes.ts";
import { MemoryWaits } from "../../service/memory-waits.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { copyRequest } from "../../service/range/range-messages.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { AuthInfo } from "../../state/auth/auth-store.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { refusedByAlarm, txnCost } from "../../state/kv/gate.ts";
import { STEP_BYTES, STEP_KEYS } from "../../state/kv/steps.ts";
import { type Chunks, NO_CHUNKS } from "../../state/kv/txn/result.ts";
import type { WriteRequest } from "../protocol/direct-write.ts";
import { Footprint, txnOf } from "../protocol/footprint.ts";
import { sortInSteps } from "../protocol/sort.ts";
import { type CallMemories, type CallMemory, MemoryShort } from "./call-memory.ts";
import type { Coordinator, Job, Outcome } from "./coordinator.ts";
import type { CutReader } from "./cut-reader.ts";
import { DirectCalls, WRITE_KINDS } from "./direct-calls.ts";
import { Failure, failOn, type Flow, type Flows } from "./flows.ts";
import { GetBatches, isGet } from "./get-batches.ts";
import type { GroupClient } from "./group-client.ts";
import type { Permissions } from "./permissions.ts";
import { Windows } from "./windows.ts";
import {
  encodeInSteps,
  encodeResponse,
  type Response,
  weightOf,
} from "./response/response-chunks.ts";
import type { Sequencer } from "./sequencer.ts";
import type { WriteBatches } from "./write-batches.ts";

/** The memory that a request needs for each group that one of its operations goes to. */
const GROUP_OPERATION_BYTES = 256;
/** The limit for the memory of operations, with keys and compared values. One commit holds all. */
const FAN_OUT_BYTES_MAX = 8 * 1024 * 1024;
/** Transactions are encoded again, which recurses. Only a raised `--max-txn-ops` allows more. */
const NESTING_MAX = 400;

const WRITES_BY_FIELD = {
  [RequestField.put]: { kind: "requestPut", decode: pb.decodePutRequest },
  [RequestField.deleteRange]: { kind: "requestDeleteRange", decode: pb.decodeDeleteRangeRequest },
  [RequestField.txn]: { kind: "requestTxn", decode: pb.decodeTxnRequest },
} as const;

export interface KvCallsOptions {
  readonly host: KeySpaceHost;
  readonly flows: Flows;
  readonly coordinator: Coordinator;
  readonly sequencer: Sequencer;
  readonly permissions: Permissions;
  readonly memories: CallMemories;
  readonly quota: Quota;
  readonly client: GroupClient;
  readonly batches: WriteBatches;
}

/** An encoded response. */
type Message = Uint8Array | Chunks;

/** A request as the dispatcher lends it. */
type Raw = readonly [callId: CallId, bytes: Uint8Array, start: number, end: number];

/** Each method may throw ProtoError. */
export class KvCalls implements WriteTarget {
  readonly partsMax = FAN_OUT_BYTES_MAX / GROUP_OPERATION_BYTES;
  readonly writes: KvWrites;
  readonly #direct: DirectCalls;
  readonly #gets: GetBatches;
  readonly #options: KvCallsOptions;
  /** The keys of a lease come without pages, so a client lists each lease once at a time. */
  readonly #listings: Windows;
  readonly #memoryWaits: MemoryWaits;

  constructor(options: KvCallsOptions) {
    this.#options = options;
    this.#listings = new Windows(options.flows, { places: 1 });
    const { host, flows, client, sequencer, batches, permissions, quota } = options;
    const { scheduler, sink, access, gate, noSpace } = host.service;
    const { store, config } = host;
    const { maxTxnOps } = config;
    const { clock, memory } = host.platform;
    this.#memoryWaits = new MemoryWaits({ clock, scheduler, sink }, memory.account("pendingReads"));
    // The control group's store has no keys, so the groups estimate the work of a transaction.
    this.writes = new KvWrites(
      { store, scheduler, sink, access, gate, quota, noSpace, maxTxnOps, maxTxnRepeatedKeys: 0 },
      this,
    );
    const onDeclined = this.#coordinate.bind(this);
    this.#direct = new DirectCalls({ host, sequencer, batches, permissions, onDeclined });
    const onSkipped = (callId: CallId, key: Uint8Array): void => {
      const request = { ...pb.createRangeRequest(), key, serializable: true };
      this.#runRange(callId, request, key.length);
    };
    this.#gets = new GetBatches({ host, flows, client, sequencer, onSkipped });
  }

  range(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const request = pb.decodeRangeRequest(bytes, start, end);
    const error = checkRange(request);
    if (error !== null) this.fail(callId, WIRE_ERRORS[error]);
    else if (isGet(request)) this.#gets.add(callId, request);
    else this.#runRange(callId, copyRequest(request), end - start);
  }

  write(callId: CallId, field: RequestField, raw: ByteSpan, decoded: DecodedWrite | null): void {
    const { access, gate } = this.#options.host.service;
    const error = gate.earlyErrorOf(callId, raw.end - raw.start);
    if (error !== null) return this.fail(callId, access.refuseCall(callId, error));
    const { kind, decode } = WRITES_BY_FIELD[field as keyof typeof WRITES_BY_FIELD];
    const borrowed = decoded && ({ case: kind, value: decoded } as WriteRequest);
    if (borrowed !== null && this.#direct.start(callId, borrowed, raw)) return;
    const value = decode(copyOfSpan(raw), 0, raw.end - raw.start);
    this.#coordinate(callId, { case: kind, value } as WriteRequest);
  }

  readTxn(callId: CallId, _txn: pb.TxnRequest, raw: ByteSpan): void {
    const bytes = copyOfSpan(raw);
    this.#runRead("ReadonlyTxn", callId, bytes.length, () => {
      const txn = pb.decodeTxnRequest(bytes, 0, bytes.length);
      return this.#encodeTxn(callId, this.#read(callId, txn, bytes.length));
    });
  }

  /** Frees what an ended call holds. A write that was sent cannot be taken back. */
  cancel(callId: CallId): void {
    this.writes.cancel(callId);
    this.#memoryWaits.cancel(callId);
    this.#options.memories.cancel(callId);
  }

  /** It has the errors of a write. The coordinator finds that it changes nothing. */
  readNested(callId: CallId, raw: ByteSpan): void {
    this.write(callId, RequestField.txn, raw, null);
  }

  /** The keys are those of the lease's groups. The rest comes from the unsharded service. */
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
    this.#options.flows.run(flow, (outcome) => {
      onEnd?.(!(outcome instanceof Failure));
      this.#answer(callId, outcome);
    });
  }

  /** See `LargeReplies.chunks` for `readRefusal`. */
  #answer(callId: CallId, outcome: Message | Failure, readRefusal?: WireError): void {
    const { host } = this.#options;
    const { replies } = host.service;
    if (outcome instanceof Failure) return this.refuse(callId, outcome);
    if ("parts" in outcome) return replies.chunks(callId, EMPTY_BYTES, outcome, readRefusal);
    const bytes = outcome.length;
    if (bytes <= SMALL_REPLY_BYTES) host.service.sink.reply(callId, outcome, 0, bytes);
    else replies.chunks(callId, outcome, NO_CHUNKS, readRefusal);
  }

  /** Ends a call with a failure, which counts in the metrics if it is a denial. */
  refuse(callId: CallId, { code }: Failure): void {
    this.fail(callId, this.#options.host.service.access.refuseCall(callId, code));
  }

  fail(callId: CallId, { code, message }: WireError): void {
    this.#options.host.service.sink.finish(callId, code, message);
  }

  #runTimed(type: string, callId: CallId, flow: Flow<Message>, sinceMs?: number): void {
    const { flows, host } = this.#options;
    const startMs = sinceMs ?? flows.nowMs;
    this.run(callId, flow, (isDone) => host.observeRequest(type, isDone, flows.nowMs - startMs));
  }

  #runRange(callId: CallId, request: pb.RangeRequest, bytes: number): void {
    this.#runRead("Range", callId, bytes, () => this.#range(callId, request, bytes));
  }

  /** Like `#runTimed`, for a read. If memory is short, the read waits and starts a new flow. */
  #runRead(type: string, callId: CallId, requestBytes: number, start: () => Flow<Message>): void {
    const { flows, host } = this.#options;
    const sinceMs = flows.nowMs;
    const attempt = (): void =>
      flows.run(start(), (outcome) => {
        if (outcome instanceof MemoryShort) {
          const { bytes } = outcome;
          return this.#memoryWaits.add(callId, { requestBytes, bytes, sinceMs, retry: attempt });
        }
        host.observeRequest(type, !(outcome instanceof Failure), flows.nowMs - sinceMs);
        this.#answer(callId, outcome, WIRE_ERRORS.tooManyRequests);
      });
    attempt();
  }

  *#range(callId: CallId, request: pb.RangeRequest, bytes: number): Flow<Message> {
    const value = yield* this.read(callId, request, bytes);
    return yield* this.#encode(callId, { case: "responseRange", value });
  }

  *#encodeTxn(callId: CallId, flow: Flow<Outcome>): Flow<Message> {
    const { header } = this.#options.host.service;
    const { revision, response } = yield* flow;
    const value = { ...response, header: header.toObject(revision) };
    return yield* this.#encode(callId, { case: "responseTxn", value });
  }

  #read(callId: CallId, txn: pb.TxnRequest, bytes: number): Flow<Outcome> {
    const { access } = this.#options.host.service;
    // oxlint-disable-next-line require-yield
    function* check(): Flow<void> {
      failOn(access.verdict(callId, { case: "txn", value: txn }));
    }
    const footprint = new Footprint(txn);
    const job = { txn, footprint, untilMs: this.#deadlineMs(), check };
    const { coordinator } = this.#options;
    return this.#counted(callId, job, bytes, (own) =>
      coordinator.readTxn(own, isSerializable(txn)),
    );
  }

  /** `sentMs` is set if the write was already sent to its group then, and was declined. */
  #coordinate(callId: CallId, request: WriteRequest, sentMs?: number): void {
    const { host, coordinator, permissions } = this.#options;
    const { request: kind, metric } = WRITE_KINDS[request.case];
    const txn = txnOf(request);
    const footprint = new Footprint(txn);
    const refusal = (user: AuthInfo): RequestError | null =>
      refusedByAlarm(host.alarms, kind, txnCost(txn)) ??
      host.authorizer.check(user, { case: "txn", value: txn });
    const demand = { user: callId, right: "write", leases: footprint.leases, refusal } as const;
    const check = (untilMs: number): Flow<void> => permissions.check(demand, untilMs);
    const job = { txn, footprint, untilMs: this.#deadlineMs(sentMs), check };
    const bytes = footprint.puts.reduce((sum, { value }) => sum + value.length, 0);
    const isWanted = (): boolean => host.service.isLive(callId);
    const flow = this.#counted(callId, job, bytes, (own) =>
      coordinator.writeTxn({ ...own, isWanted }, sentMs !== undefined),
    );
    const encoded = kind === "txn" ? this.#encodeTxn(callId, flow) : this.#encodeOnly(callId, flow);
    this.#runTimed(metric, callId, encoded, sentMs);
  }

  /** Runs a job if it is within the limits, and counts its memory meanwhile. */
  *#counted(
    callId: CallId,
    job: Omit<Job, "memory">,
    requestBytes: number,
    run: (job: Job) => Flow<Outcome>,
  ): Flow<Outcome> {
    const { footprint } = job;
    const { memories, sequencer } = this.#options;
    const { routing } = sequencer.ledger;
    if (footprint.depth > NESTING_MAX) throw new Failure("tooManyOps");
    let fanOutBytes = 0;
    for (const keys of footprint.all) {
      const bytes = GROUP_OPERATION_BYTES + keys.key.length + (keys.rangeEnd?.length ?? 0);
      fanOutBytes += bytes * routing.groupsOf(keys).length;
    }
    for (const compare of footprint.compares) {
      const { targetUnion: operand } = compare;
      if (operand?.case === "value")
        fanOutBytes += operand.value.length * routing.groupsOf(compare).length;
    }
    if (fanOutBytes > FAN_OUT_BYTES_MAX) throw new Failure("requestTooLarge");
    using request = memories.forRequest(callId, requestBytes + fanOutBytes);
    using memory = memories.forAnswers(callId);
    return yield* run({ ...job, request, memory });
  }

  /** The response of a call that was made into a transaction of one operation. */
  *#encodeOnly(callId: CallId, flow: Flow<Outcome>): Flow<Message> {
    const { revision, response } = yield* flow;
    const only = response.responses[0]!.response!;
    only.value.header = this.#options.host.service.header.toObject(revision);
    return yield* this.#encode(callId, only);
  }

  /** A large response is encoded in steps, and counted meanwhile. */
  *#encode(callId: CallId, response: Response): Flow<Message> {
    const bytes = weightOf(response);
    if (bytes <= STEP_BYTES) return encodeResponse(response);
    using memory = this.#options.memories.forAnswers(callId);
    memory.take(2 * bytes);
    return yield* this.#options.flows.sliced(encodeInSteps(response));
  }

  *#withKeys(callId: CallId, response: pb.LeaseTimeToLiveResponse): Flow<Uint8Array> {
    using request = this.#options.memories.forRequest(callId);
    const flow = this.#readKeys(callId, response, request);
    const name = `${response.id} ${request.client}`;
    return yield* this.#listings.within(name, request, this.#deadlineMs(), flow);
  }

  *#readKeys(
    callId: CallId,
    response: pb.LeaseTimeToLiveResponse,
    request: CallMemory,
  ): Flow<Uint8Array> {
    const { coordinator, sequencer, flows, memories } = this.#options;
    const { id, grantedTTL } = response;
    using memory = memories.forAnswers(callId);
    const read = (cut: CutReader): Flow<Uint8Array[]> => {
      const groups = grantedTTL > 0 ? sequencer.ledger.leaseGroups(id)?.groups : undefined;
      return cut.leaseKeys(id, groups ?? [], memory);
    };
    // The call for the time has already waited for a read index.
    const keys = yield* coordinator.read(true, this.#deadlineMs(), read, { request });
    return yield* flows.sliced(this.#listing(callId, { ...response, keys }, memory));
  }

  /** Checks, sorts and encodes a lease's keys. Many answers can arrive in one iteration. */
  *#listing(
    callId: CallId,
    response: pb.LeaseTimeToLiveResponse,
    memory: CallMemory,
  ): Sliced<Uint8Array> {
    const { host, permissions } = this.#options;
    for (let at = 0; at < response.keys.length; at += STEP_KEYS) {
      if (at > 0) yield;
      memory.failIfClosed();
      permissions.checkKeys(callId, "read", response.keys.slice(at, at + STEP_KEYS));
    }
    host.service.access.record(callId, null);
    const keys = yield* sortInSteps(response.keys, compareBytes);
    return pb.encodeLeaseTimeToLiveResponseToBytes({ ...response, keys });
  }

  #deadlineMs(startMs = this.#options.flows.nowMs): number {
    return startMs + proposalTimeoutMs(this.#options.host.config.electionTimeoutMs);
  }
}

/** Decodes a copy, because the request outlives the call of its handler. @throws ProtoError */
export function decodeOwn<T>(
  decode: (bytes: Uint8Array, start: number, end: number) => T,
  [, bytes, start, end]: Raw,
): T {
  return decode(copyOf(bytes, start, end), 0, end - start);
}
