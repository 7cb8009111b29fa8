// The usual write: a short request for one group, which needs no wait before it is sent. It travels
// as the client's bytes, without a flow and without a timer of its own.
import { ByteWriter } from "../../base/byte-writer.ts";
import { type ByteSpan, copyOf } from "../../base/span.ts";
import { varintSize, writeVarint } from "../../base/varint.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import type { KeySpaceHost } from "../../replica/key-space/host.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { CallId } from "../../rpc/rpc.ts";
import { proposalTimeoutMs } from "../../service/propose/proposer.ts";
import { refusedByAlarm } from "../../state/kv/gate.ts";
import { OpTag } from "../../state/kv/txn/tags.ts";
import { ByteSlab } from "../protocol/byte-slab.ts";
import type { WriteRequest } from "../protocol/direct-write.ts";
import { Footprint, txnOf } from "../protocol/footprint.ts";
import type { Permissions } from "./permissions.ts";
import type { Sequencer } from "./sequencer.ts";
import type { WriteBatches, WriteOutcome } from "./write-batches.ts";

/** For each kind of write: its tag in a RequestOp, and its names for alarms and in the metrics. */
export const WRITE_KINDS = {
  requestPut: { tag: OpTag.put, request: "put", metric: "Put" },
  requestDeleteRange: { tag: OpTag.delete, request: "deleteRange", metric: "DeleteRange" },
  requestTxn: { tag: OpTag.txn, request: "txn", metric: "Txn" },
} as const;

export interface DirectCallsOptions {
  readonly host: KeySpaceHost;
  readonly sequencer: Sequencer;
  readonly batches: WriteBatches;
  readonly permissions: Permissions;
  /** The write has had no effect. It was received at `startMs`. */
  readonly onDeclined: (callId: CallId, request: WriteRequest, startMs: number) => void;
}

/** Sends writes, and answers their calls. */
export class DirectCalls {
  readonly #options: DirectCallsOptions;
  readonly #timeoutMs: number;
  readonly #requests = new ByteSlab();
  readonly #reply = new ByteWriter();

  constructor(options: DirectCallsOptions) {
    this.#options = options;
    this.#timeoutMs = proposalTimeoutMs(options.host.config.electionTimeoutMs);
  }

  /**
   * Takes a valid write whose permissions on keys were checked in this step. `raw` has its bytes.
   * Returns false if the write needs the coordinator.
   */
  start(callId: CallId, decoded: WriteRequest, raw: ByteSpan): boolean {
    const { host, sequencer, batches } = this.#options;
    const group = this.#groupOf(callId, decoded);
    if (group === null || refusedByAlarm(host.alarms, "txn", 1) !== null) return false;
    const { tag, metric } = WRITE_KINDS[decoded.case];
    const request = this.#requests.copy(raw, 1 + varintSize(raw.end - raw.start));
    request[0] = tag;
    writeVarint(raw.end - raw.start, request, 1);
    const { clock } = host.platform;
    const startMs = clock.monotonicMs();
    batches.add(group, {
      request,
      policy: sequencer.policy,
      fence: sequencer.ledger.count(group).fence,
      untilMs: startMs + this.#timeoutMs,
      isWanted: () => host.service.isLive(callId),
      done: (outcome) => {
        if (outcome === null) return this.#declined(callId, request, startMs);
        host.observeRequest(metric, typeof outcome !== "string", clock.monotonicMs() - startMs);
        this.#answer(callId, outcome);
      },
    });
    return true;
  }

  /** The one group that can take the write now; null if there is none. */
  #groupOf(callId: CallId, request: WriteRequest): number | null {
    const { routing } = this.#options.sequencer.ledger;
    if (request.case === "requestPut") {
      const group = routing.groupOf(request.value.key);
      return this.#mayAttach(callId, request.value, group) ? group : null;
    }
    const footprint = new Footprint(txnOf(request));
    const group = footprint.directGroup(routing);
    if (group === null) return null;
    return footprint.puts.every((put) => this.#mayAttach(callId, put, group)) ? group : null;
  }

  #mayAttach(callId: CallId, { lease }: pb.PutRequest, group: number): boolean {
    if (lease === 0n) return true;
    const { sequencer, permissions } = this.#options;
    return permissions.isExempt(callId) && sequencer.ledger.isRegistered(lease, group);
  }

  #declined(callId: CallId, bytes: Uint8Array, startMs: number): void {
    try {
      const { request } = pb.decodeRequestOp(bytes, 0, bytes.length);
      this.#options.onDeclined(callId, request as WriteRequest, startMs);
    } catch (error) {
      this.#options.host.service.sink.fault(callId, error);
    }
  }

  #answer(callId: CallId, outcome: NonNullable<WriteOutcome>): void {
    const { sink, header, replies } = this.#options.host.service;
    if (typeof outcome === "string") {
      return sink.finish(callId, WIRE_ERRORS[outcome].code, WIRE_ERRORS[outcome].message);
    }
    const { revision, body } = outcome;
    const out = this.#reply;
    out.reset();
    header.write(out, revision);
    if (body.length > SMALL_REPLY_BYTES) {
      const head = copyOf(out.bytes, 0, out.length);
      return replies.chunks(callId, head, { parts: [body], bytes: body.length });
    }
    out.all(body);
    sink.reply(callId, out.bytes, 0, out.length);
  }
}
