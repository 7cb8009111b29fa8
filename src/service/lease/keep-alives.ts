import { IdMap } from "../../base/id-map.ts";
import { ByteWriter } from "../../base/byte-writer.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import { joinLeaseId, type LeaseId, newLeaseId, splitLeaseId } from "../../state/lease/lease-id.ts";
import { type Lessor, Renewal } from "../../state/lease/lessor.ts";
import { Cursor, readPair, readTag, skipField } from "../../proto/wire.ts";
import type { Handler } from "../../rpc/call.ts";
import type { RequestError } from "../../state/kv/errors.ts";
import { WIRE_ERRORS, type WireError } from "../../rpc/errors.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { RangeContext } from "../range/range-service.ts";
import type { PendingReads } from "../reads.ts";
import type { KeyConsensus } from "../consensus.ts";
import { Code, type CallId, type ReplySink, ownerOf } from "../../rpc/rpc.ts";
import { clearCheckpoint } from "./checkpoints.ts";
import { LeaseTag, writeIdField, writeNumberField } from "./lease-fields.ts";
import type { KeeperFailure, LeaseKeeper } from "./lease-keeper.ts";
import type { LeadershipCheck } from "./leadership-check.ts";
import { type Batch, RenewalBatches } from "./renewal-batches.ts";
import type { ReadAccess } from "../auth/access-control.ts";

/**
 * A call may always queue this many requests. Clients renew all their leases at once, so it may
 * queue more while the memory account allows it.
 */
const WAITING_MAX = 256;
/** A queued request is three numbers: the two halves of its lease id, and its time of arrival. */
const REQUEST_NUMBERS = 3;
const REQUEST_BYTES = REQUEST_NUMBERS * Float64Array.BYTES_PER_ELEMENT;
/** Answers of one call in one step of a task: some 50 µs. */
const STEP_ANSWERS = 64;
/** The queued requests from which a batch is chosen. Clients repeat requests that are overdue. */
const SCANNED_MAX = 512;
const TAG_ID = 0x08;

/** Calls that wait until an expired lease is revoked. */
interface Ending {
  readonly id: bigint;
  readonly calls: Set<KeepAliveCall>;
}

/** A lease that was revoked or whose leader changed, and the calls to notify. */
interface Ended {
  readonly id: bigint;
  readonly isGone: boolean;
  readonly calls: Iterator<KeepAliveCall>;
}

/** One call. */
interface KeepAliveCall {
  readonly callId: CallId;
  /**
   * True while the call waits for a lease, the client or a time slice. New requests queue in `ids`.
   */
  isWaiting: boolean;
  /** The revocation that the call waits for, or null. `revision` goes in that response's header. */
  ending: Ending | null;
  revision: number;
  /** The queued requests, as `REQUEST_NUMBERS` numbers each, and where the next one is. */
  ids: number[];
  next: number;
  /** Queued renewals that were forwarded to the leader before their turn. */
  batch: Batch | null;
  isHeld: boolean;
  isHalfClosed: boolean;
  /** The lease of the request in progress; valid while `isUnanswered`. */
  readonly current: LeaseId;
  isUnanswered: boolean;
  /** When the request in progress arrived at this member, monotonic ms. */
  requestedMs: number;
  /** True from a `send` that returned false until `writable`. */
  isBlocked: boolean;
}

/** What a call takes along to the next service. `ids` holds all unanswered requests. */
type SuspendedCall = Pick<KeepAliveCall, "ids" | "isHalfClosed" | "isBlocked">;

/** Checks the caller's permission on the keys of a lease, if those are stored in shards. */
export interface RenewalCheck {
  isNeeded(callId: CallId): boolean;
  /** Reports a success only after it has returned. */
  check(callId: CallId, id: bigint, done: (error: WireError | null) => void): void;
  /** Frees what the check of an ended call holds. */
  cancel(callId: CallId): void;
}

export interface KeepAlivesOptions {
  readonly clock: RangeContext["clock"];
  readonly store: RangeContext["store"];
  readonly header: RangeContext["header"];
  readonly lessor: Lessor;
  readonly memory: MemoryAccount;
  readonly consensus: KeyConsensus;
  readonly scheduler: Scheduler;
  readonly reads: PendingReads<"keys">;
  readonly proposer: Proposer;
  readonly sink: ReplySink;
  readonly access: ReadAccess;
  readonly renewalCheck?: RenewalCheck | null;
  readonly keeper: LeaseKeeper;
  readonly leadership: LeadershipCheck;
  /** The gate FastLeaseKeepAlive is off: a renewal waits until committed entries are applied. */
  readonly renewsAfterApply?: boolean;
}

/**
 * LeaseKeepAlive: one answer per request, in order; TTL 0 for a lease that does not exist or has
 * expired. A renewal is not written to the log, and allocates nothing here.
 */
export class KeepAlives implements Handler {
  readonly #options: KeepAlivesOptions;
  readonly #calls = new Map<CallId, KeepAliveCall>();
  /** By id of the lease. */
  readonly #endings = new IdMap<Ending>();
  readonly #ended = new Set<Ended>();
  /** Calls with more requests than one step answers. */
  readonly #resumed = new Set<KeepAliveCall>();
  readonly #batches: RenewalBatches<KeepAliveCall>;
  readonly #task: Task = { step: () => this.#step() };
  /** The value of `Lessor.promotions` at the last tick. */
  #promotions = 0;
  readonly #out = new ByteWriter();
  readonly #cursor = new Cursor(new Uint8Array(0), 0, 0);
  readonly #id = newLeaseId();

  constructor(options: KeepAlivesOptions) {
    this.#options = options;
    this.#batches = new RenewalBatches<KeepAliveCall>({
      clock: options.clock,
      keeper: options.keeper,
      queuedIds: (call) => this.#renewableIds(call),
      ownerOf: ({ callId }) => ownerOf(options.sink.caller(callId)),
    });
  }

  /** Number of calls that wait until a lease is revoked. */
  get awaitingEnd(): number {
    let calls = 0;
    for (const ending of this.#endings.values()) calls += ending.calls.size;
    return calls;
  }

  open(callId: CallId): void {
    this.#calls.set(callId, {
      callId,
      isWaiting: false,
      ending: null,
      revision: 0,
      ...newQueue(),
      isHalfClosed: false,
      current: newLeaseId(),
      isUnanswered: false,
      requestedMs: 0,
      isBlocked: false,
    });
  }

  /** The request in progress is repeated later, which is safe because renewal is idempotent. */
  suspend(callId: CallId): SuspendedCall {
    const call = this.#calls.get(callId)!;
    const ids = call.ids.slice(call.next);
    if (call.isUnanswered) ids.unshift(call.current.high, call.current.low, call.requestedMs);
    this.#forget(call);
    return { ids, isHalfClosed: call.isHalfClosed, isBlocked: call.isBlocked };
  }

  resume(callId: CallId, state: SuspendedCall): void {
    this.open(callId);
    const call = Object.assign(this.#calls.get(callId)!, state);
    this.#options.memory.takeFor(callId, REQUEST_BYTES * queuedIn(call));
    if (call.isBlocked) call.isWaiting = true;
    else this.#proceed(call);
  }

  message(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    const call = this.#calls.get(callId);
    if (call === undefined) return;
    this.#readId(bytes, start, end);
    const { high, low } = this.#id;
    const nowMs = this.#options.clock.monotonicMs();
    if (call.isWaiting) return this.#queue(call, high, low, nowMs);
    call.requestedMs = nowMs;
    this.#renew(call, high, low);
  }

  #queue(call: KeepAliveCall, high: number, low: number, nowMs: number): void {
    const waiting = queuedIn(call);
    const { memory, lessor } = this.#options;
    if (waiting < WAITING_MAX) memory.takeFor(call.callId, REQUEST_BYTES);
    else if (!memory.tryTakeFor(call.callId, REQUEST_BYTES)) {
      this.#end(call, Code.resourceExhausted, "skein: too many keep-alives wait for their answers");
      return;
    }
    call.ids.push(high, low, nowMs);
    if (waiting >= STEP_ANSWERS) this.#hold(call, true);
    // The extension promises nothing, so it needs no confirmation of leadership.
    if (lessor.isPrimary && this.#mayRenewEarly(call, high, low)) lessor.extend(high, low, nowMs);
  }

  /** The ids of the next queued requests that may be forwarded before their turn. */
  *#renewableIds(call: KeepAliveCall): Iterable<bigint> {
    const { ids, next } = call;
    const end = Math.min(ids.length, next + SCANNED_MAX * REQUEST_NUMBERS);
    for (let at = next; at < end; at += REQUEST_NUMBERS) {
      if (!this.#mayRenewEarly(call, ids[at]!, ids[at + 1]!)) return;
      yield joinLeaseId(ids[at]!, ids[at + 1]!);
    }
  }

  /** True if the caller's permission lets a queued request act on its lease before its turn. */
  #mayRenewEarly({ callId }: KeepAliveCall, high: number, low: number): boolean {
    const { access, renewalCheck } = this.#options;
    if (renewalCheck?.isNeeded(callId) === true) return false;
    if (!access.isEnabled) return true;
    const value = { id: joinLeaseId(high, low) };
    return access.verdict(callId, { case: "leaseKeepAlive", value }) === null;
  }

  #hold(call: KeepAliveCall, isHeld: boolean): void {
    if (call.isHeld === isHeld) return;
    call.isHeld = isHeld;
    this.#options.sink.holdInput(call.callId, isHeld);
  }

  halfClose(callId: CallId): void {
    const call = this.#calls.get(callId);
    if (call === undefined) return;
    call.isHalfClosed = true;
    if (!call.isWaiting) this.#end(call, Code.ok, "");
  }

  cancel(callId: CallId): void {
    this.#options.renewalCheck?.cancel(callId);
    const call = this.#calls.get(callId);
    if (call !== undefined) this.#forget(call);
  }

  writable(callId: CallId): void {
    const call = this.#calls.get(callId);
    if (call === undefined || !call.isBlocked) return;
    call.isBlocked = false;
    this.#proceed(call);
  }

  /**
   * Call once per tick. An expired lease survives if leadership changes before its revocation
   * commits. Calls that wait for the revocation then retry their renewal.
   */
  tick(): void {
    const { isPrimary, promotions } = this.#options.lessor;
    if (isPrimary && promotions === this.#promotions) return;
    this.#promotions = promotions;
    if (this.#endings.size === 0) return;
    for (const { id, calls } of this.#endings.values()) {
      this.#ended.add({ id, isGone: false, calls: calls.values() });
    }
    this.#endings.clear();
    this.#work();
  }

  /**
   * A lease is revoked: answers the calls that waited for that, but not while an entry is applied.
   */
  leaseRevoked(id: bigint): void {
    const ending = this.#endings.get(id);
    if (ending === undefined) return;
    this.#endings.delete(id);
    this.#ended.add({ id, isGone: true, calls: ending.calls.values() });
    this.#work();
  }

  /**
   * Renews a lease. `isCurrent`: everything is applied that was committed when the request came.
   */
  #renew(call: KeepAliveCall, high: number, low: number, isCurrent = false): void {
    if (this.#options.access.isEnabled && !this.#authorize(call, joinLeaseId(high, low))) return;
    const { clock, lessor, store, leadership, reads } = this.#options;
    const revision = store.currentRevision;
    const nowMs = clock.monotonicMs();
    call.current.high = high;
    call.current.low = low;
    // A request that is still unanswered is being repeated, and has had this check.
    const needsCheck = !call.isUnanswered && this.#options.renewalCheck?.isNeeded(call.callId);
    call.isUnanswered = true;
    if (needsCheck) return this.#checkKeys(call, high, low);
    if (lessor.isPrimary && !leadership.isSure(call.requestedMs)) {
      lessor.extend(high, low, nowMs);
      call.isWaiting = true;
      const again = (): void => this.#again(call, high, low);
      reads.add(again, () => this.#fail(call, "timeout"), call.callId);
      return;
    }
    if (this.#options.renewsAfterApply && lessor.isPrimary && !isCurrent) {
      call.isWaiting = true;
      return this.#renewWhenApplied(call, high, low);
    }
    const ttl = lessor.renew(high, low, nowMs);
    if (ttl >= 0) {
      const id = this.#id;
      id.high = high;
      id.low = low;
      if (!this.#answer(call, id, ttl, revision)) call.isWaiting = true;
      return;
    }
    call.isWaiting = true;
    if (ttl === Renewal.unknown) this.#answerUnknown(call, high, low, isCurrent);
    else if (ttl === Renewal.ending) this.#awaitEnd(call, joinLeaseId(high, low), revision);
    else if (ttl === Renewal.checkpointed) this.#clearCheckpoint(call, high, low);
    else this.#forwardToLeader(call, high, low);
  }

  #checkKeys(call: KeepAliveCall, high: number, low: number): void {
    const { renewalCheck } = this.#options;
    call.isWaiting = true;
    renewalCheck!.check(call.callId, joinLeaseId(high, low), (error) => {
      if (error !== null) this.#end(call, error.code, error.message);
      else this.#again(call, high, low);
    });
  }

  /** Forwards the renewal to the leader. */
  #forwardToLeader(call: KeepAliveCall, high: number, low: number): void {
    const { store } = this.#options;
    const done = (result: number | KeeperFailure): void => {
      if (!this.#isLive(call)) return;
      if (result === "again") this.#again(call, high, low);
      else if (result === "timeout" || result === "noLeader") this.#fail(call, result);
      else {
        const ttl = result === "not found" ? 0 : result;
        if (this.#answer(call, { high, low }, ttl, store.currentRevision)) this.#proceed(call);
      }
    };
    const ttl = this.#batches.renew(call, joinLeaseId(high, low), done);
    if (ttl !== null)
      call.isWaiting = !this.#answer(call, { high, low }, ttl, store.currentRevision);
  }

  /**
   * The lease is unknown. It may have been granted by an entry that is not applied yet, so that is
   * waited for once.
   */
  #answerUnknown(call: KeepAliveCall, high: number, low: number, isCurrent: boolean): void {
    const { consensus, store } = this.#options;
    if (isCurrent || consensus.readNow()) {
      call.isWaiting = !this.#answer(call, { high, low }, 0, store.currentRevision);
      return;
    }
    this.#renewWhenApplied(call, high, low);
  }

  #renewWhenApplied(call: KeepAliveCall, high: number, low: number): void {
    const { reads } = this.#options;
    const again = (): void => this.#again(call, high, low, true);
    reads.add(again, () => this.#fail(call, "appliedTimeout"), call.callId);
  }

  #awaitEnd(call: KeepAliveCall, id: bigint, revision: number): void {
    let ending = this.#endings.get(id);
    if (ending === undefined) {
      ending = { id, calls: new Set() };
      this.#endings.set(id, ending);
    }
    ending.calls.add(call);
    call.ending = ending;
    call.revision = revision;
  }

  #clearCheckpoint(call: KeepAliveCall, high: number, low: number): void {
    clearCheckpoint(this.#options.proposer, joinLeaseId(high, low), (error) => {
      if (error === null) this.#again(call, high, low);
      else this.#fail(call, error);
    });
  }

  #again(call: KeepAliveCall, high: number, low: number, isCurrent = false): void {
    if (!this.#isLive(call)) return;
    call.isWaiting = false;
    this.#renew(call, high, low, isCurrent);
    if (!call.isWaiting) this.#proceed(call);
  }

  #work(): void {
    this.#options.scheduler.add(this.#task, "liveness");
  }

  /** Works on one call. */
  #step(): StepOutcome {
    if (this.#notifyNext()) return "again";
    for (const call of this.#resumed) {
      this.#resumed.delete(call);
      this.#proceed(call);
      return "again";
    }
    return "done";
  }

  /** Tells one call what happened to its lease; false when there is none. */
  #notifyNext(): boolean {
    for (const ended of this.#ended) {
      const next = ended.calls.next();
      if (next.done !== true) {
        const call = next.value;
        call.ending = null;
        splitLeaseId(ended.id, this.#id);
        if (!ended.isGone) this.#again(call, this.#id.high, this.#id.low);
        else if (this.#answer(call, this.#id, 0, call.revision)) this.#proceed(call);
        return true;
      }
      this.#ended.delete(ended);
    }
    return false;
  }

  /** Answers requests that came while the call waited: some now, and the rest in steps. */
  #proceed(call: KeepAliveCall): void {
    call.isWaiting = false;
    const { ids } = call;
    for (let left = STEP_ANSWERS; left > 0 && call.next < ids.length && !call.isWaiting; left--) {
      const at = call.next;
      call.next += REQUEST_NUMBERS;
      call.requestedMs = ids[at + 2]!;
      this.#options.memory.releaseFor(call.callId, REQUEST_BYTES);
      this.#renew(call, ids[at]!, ids[at + 1]!);
    }
    // Compact only occasionally, because it moves all queued requests.
    if (2 * call.next >= ids.length) {
      ids.splice(0, call.next);
      call.next = 0;
    }
    if (call.isWaiting) return;
    if (call.next < ids.length) {
      call.isWaiting = true;
      this.#resumed.add(call);
      this.#work();
      return;
    }
    call.batch = null;
    this.#hold(call, false);
    if (call.isHalfClosed) this.#end(call, Code.ok, "");
  }

  /** Sends an answer; false when the reader has to catch up before the next one. */
  #answer(
    call: KeepAliveCall,
    { high, low }: Readonly<LeaseId>,
    ttl: number,
    revision: number,
  ): boolean {
    const out = this.#out;
    out.reset();
    this.#options.header.write(out, revision);
    writeIdField(out, LeaseTag.id, high, low);
    writeNumberField(out, LeaseTag.ttl, ttl);
    call.isUnanswered = false;
    call.isBlocked = !this.#options.sink.send(call.callId, out.bytes, 0, out.length);
    // No account covers a batch, so a client that does not read must not keep one.
    if (call.isBlocked) call.batch = null;
    return !call.isBlocked;
  }

  /** Returns false, and ends the call, if the caller may not renew the lease. */
  #authorize(call: KeepAliveCall, id: bigint): boolean {
    const error = this.#options.access.check(call.callId, {
      case: "leaseKeepAlive",
      value: { id },
    });
    if (error === null) return true;
    // This stops the loop over its queued requests.
    call.isWaiting = true;
    this.#end(call, error.code, error.message);
    return false;
  }

  #fail(call: KeepAliveCall, error: RequestError): void {
    const { code, message } = WIRE_ERRORS[error];
    this.#end(call, code, message);
  }

  #end(call: KeepAliveCall, code: Code, message: string): void {
    if (!this.#isLive(call)) return;
    this.#forget(call);
    this.#options.sink.finish(call.callId, code, message);
  }

  #forget(call: KeepAliveCall): void {
    this.#calls.delete(call.callId);
    this.#options.reads.cancel(call.callId);
    this.#resumed.delete(call);
    this.#options.memory.releaseFor(call.callId, REQUEST_BYTES * queuedIn(call));
    Object.assign(call, newQueue());
    const { ending } = call;
    if (ending === null) return;
    ending.calls.delete(call);
    const isLast = ending.calls.size === 0 && this.#endings.get(ending.id) === ending;
    if (isLast) this.#endings.delete(ending.id);
  }

  #isLive(call: KeepAliveCall): boolean {
    return this.#calls.get(call.callId) === call;
  }

  /** Reads the id of a request into `#id`; if there are several, the last one counts. */
  #readId(bytes: Uint8Array, start: number, end: number): void {
    const cursor = this.#cursor;
    const id = this.#id;
    cursor.reset(bytes, start, end);
    id.high = id.low = 0;
    while (cursor.pos < cursor.end) {
      const tag = readTag(cursor);
      if (tag === TAG_ID) {
        readPair(cursor);
        id.high = cursor.high | 0;
        id.low = cursor.low | 0;
      } else skipField(cursor, tag);
    }
  }
}

/** The number of requests that wait behind the one in progress. */
function queuedIn({ ids, next }: KeepAliveCall): number {
  return (ids.length - next) / REQUEST_NUMBERS;
}

function newQueue(): Pick<KeepAliveCall, "ids" | "next" | "batch" | "isHeld"> {
  return { ids: [], next: 0, batch: null, isHeld: false };
}
