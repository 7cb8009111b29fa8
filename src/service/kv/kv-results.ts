import { NOBODY } from "../../consensus/group/proposal-table.ts";
import type { GrantedLease } from "../../state/apply/lease-entries.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import type { ApplyResults, DeletedResult } from "../../state/apply/results.ts";
import { NO_CHUNKS, writeDeleted, writePrevKv, type TxnResult } from "../../state/kv/txn/result.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { Alarm } from "../../state/membership/alarms.ts";
import { newLeaseId, splitLeaseId } from "../../state/lease/lease-id.ts";
import { encodeAlarmMemberToBytes } from "../../proto/gen/etcdserverpb.ts";
import { SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { HeaderWriter } from "../header.ts";
import { LeaseTag, writeIdField, writeNumberField } from "../lease/lease-fields.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import type { CompactionWaits } from "./compaction-waits.ts";
import { type LargeReplies } from "./large-replies.ts";
import type { AccessControl } from "../auth/access-control.ts";
import type { AuthRequest } from "../../state/apply/auth-entries.ts";

/** AlarmResponse.alarms. */
const TAG_ALARMS = 0x12;

export interface KvResultsOptions {
  readonly header: HeaderWriter;
  readonly proposer: Proposer;
  readonly sink: ReplySink;
  readonly compactions: CompactionWaits;
  readonly replies: LargeReplies;
  readonly access: Pick<AccessControl, "refuse">;
  readonly onAuth: ApplyResults["auth"];
}

/** Turns the results of applied entries into replies for the calls that wait on this member. */
export class KvResults implements ApplyResults {
  readonly #options: KvResultsOptions;
  readonly #out = new ByteWriter();
  readonly #id = newLeaseId();

  constructor(options: KvResultsOptions) {
    this.#options = options;
  }

  wants(requestId: number): boolean {
    return this.#options.proposer.wants(requestId);
  }

  put(requestId: number, revision: number, prevKv: Uint8Array | null): void {
    const callId = this.#take(requestId);
    if (callId === NOBODY) return;
    const out = this.#begin(revision);
    writePrevKv(prevKv, out);
    this.#reply(callId);
  }

  deleted(requestId: number, revision: number, result: DeletedResult): void {
    const callId = this.#take(requestId);
    if (callId === NOBODY) return;
    const out = this.#begin(revision);
    const { deleted, prevKvs } = result;
    const isSmall = prevKvs.bytes <= SMALL_REPLY_BYTES;
    writeDeleted(deleted, isSmall ? prevKvs : NO_CHUNKS, out);
    if (isSmall) this.#reply(callId);
    else this.#options.replies.chunks(callId, out.bytes.slice(0, out.length), prevKvs);
  }

  txn(requestId: number, revision: number, result: TxnResult): void {
    const callId = this.#take(requestId);
    if (callId === NOBODY) return;
    this.#options.replies.txn(callId, this.#begin(revision), result);
  }

  compacted(requestId: number, revision: number): void {
    const callId = this.#take(requestId);
    if (callId === NOBODY) return;
    const out = this.#begin(revision);
    const message = out.bytes.slice(0, out.length);
    this.#options.compactions.afterWork(callId, () => {
      this.#options.sink.reply(callId, message, 0, message.length);
    });
  }

  alarms(requestId: number, revision: number, alarms: readonly Alarm[]): void {
    const callId = this.#take(requestId);
    if (callId === NOBODY) return;
    const out = this.#begin(revision);
    for (const alarm of alarms) writeAlarm(alarm, out);
    this.#reply(callId);
  }

  leaseGranted(requestId: number, revision: number, { id, ttl }: GrantedLease): void {
    const callId = this.#take(requestId);
    if (callId === NOBODY) return;
    const out = this.#begin(revision);
    splitLeaseId(id, this.#id);
    writeIdField(out, LeaseTag.id, this.#id.high, this.#id.low);
    writeNumberField(out, LeaseTag.ttl, ttl);
    this.#reply(callId);
  }

  leaseRevoked(requestId: number, revision: number): void {
    const callId = this.#take(requestId);
    if (callId === NOBODY) return;
    this.#begin(revision);
    this.#reply(callId);
  }

  auth(requestId: number, request: AuthRequest, index: number): void {
    this.#options.onAuth(requestId, request, index);
  }

  done(requestId: number): void {
    this.#take(requestId);
  }

  failed(requestId: number, error: RequestError): void {
    const callId = this.#options.proposer.take(requestId, error);
    if (callId === NOBODY) return;
    const { code, message } = this.#options.access.refuse(error)!;
    this.#options.compactions.afterWork(callId, () => {
      this.#options.sink.finish(callId, code, message);
    });
  }

  #take(requestId: number): CallId {
    return this.#options.proposer.take(requestId);
  }

  #begin(revision: number): ByteWriter {
    const out = this.#out;
    out.reset();
    this.#options.header.write(out, revision);
    return out;
  }

  #reply(callId: CallId): void {
    this.#options.sink.reply(callId, this.#out.bytes, 0, this.#out.length);
  }
}

function writeAlarm({ memberId, type }: Alarm, out: ByteWriter): void {
  const member = encodeAlarmMemberToBytes({ memberID: memberId, alarm: type });
  out.byte(TAG_ALARMS);
  out.varint(member.length);
  out.raw(member, 0, member.length);
}
