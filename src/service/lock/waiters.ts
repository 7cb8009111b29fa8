/**
 * The life cycle of a waiter: one call of Lock or Campaign.
 *
 * The waiter puts the key `name/lease`, as a client would. While older keys of that name exist, it
 * stays in a wait queue (`wait-queue.ts`). When its key is the oldest, it confirms that the key
 * still exists, and the call is granted ownership.
 *
 * A client may retry with the same lease, on any member, and cancel its first call just as that
 * call gains ownership. Local waiters for one key therefore share a record (`waiter-keys.ts`). The
 * key is deleted when the last of them is cancelled, unless a call on some member may have been
 * granted ownership.
 */
import { ByteWriter } from "../../base/byte-writer.ts";
import { compareSpans, copyOf, newSpan } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { encodeLeaderKeyToBytes } from "../../proto/gen/v3electionpb.ts";
import type { KeyConsensus } from "../consensus.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";
import type { HeaderWriter } from "../header.ts";
import type { PendingReads } from "../reads.ts";
import type { ReplySink, CallId, Caller } from "../../rpc/rpc.ts";
import type { WaiterKey, WaiterKeys } from "./waiter-keys.ts";
import { LOCK_ERRORS, withoutCode } from "./errors.ts";
import { keyOf, prefixOf, readBelow } from "./key-names.ts";
import type { QueuedWaiter } from "./wait-queue.ts";
import type { WaitQueues } from "./wait-queues.ts";
import type { InProcessClient, TxnDone } from "./in-process-client.ts";
import type { FoundKey, LockStore } from "./lock-store.ts";
import { etcdWaiterBytes, putTxn, touchTxn } from "./transactions.ts";
import type { ReadAccess } from "../auth/access-control.ts";
import { refusedByAlarm } from "../../state/kv/gate.ts";
import type { Alarms } from "../../state/membership/alarms.ts";

/** LockResponse.key and CampaignResponse.leader. */
const TAG_RESULT = 0x12;
/** Memory of a waiting caller, besides the bytes it sent. */
const WAITER_BYTES = 1024;
/** Requests of at least this size are checked against etcd's size limit. */
const LARGE_BYTES = 64 * 1024;
/** Bytes of a log entry besides a large transaction. */
const ENTRY_BYTES = 18;

/** What a caller wants to hold: a lock, or the leadership of an election. */
export interface WaiterRequest {
  readonly kind: "lock" | "campaign";
  /** Borrowed for the duration of `start`, like `value`. */
  readonly name: Uint8Array;
  /** 0n: a new lease is granted. */
  readonly lease: bigint;
  readonly value: Uint8Array;
}

export interface WaitersOptions {
  readonly store: KvStore;
  readonly lockStore: LockStore;
  readonly header: HeaderWriter;
  readonly consensus: KeyConsensus;
  readonly reads: PendingReads<"keys">;
  readonly sink: ReplySink;
  readonly access: ReadAccess;
  readonly alarms: Alarms;
  readonly client: InProcessClient;
  readonly queues: WaitQueues;
  readonly keys: WaiterKeys;
  /** Limits the memory of all waiting callers. */
  readonly memory: MemoryAccount;
  readonly maxRequestBytes: number;
  readonly hasEtcdPeer: () => boolean;
}

/**
 * One call of Lock or Campaign. Its states:
 * - writing: its key or value is being put.
 * - waiting: older keys exist.
 * - confirming: it is first in the queue, and checks that its key still exists.
 * - over: the call was answered or cancelled.
 */
interface Waiter extends QueuedWaiter {
  readonly callId: CallId;
  readonly caller: Caller;
  /** Null if authentication was off when the call began. */
  readonly user: string | null;
  readonly kind: WaiterRequest["kind"];
  prefix: Uint8Array;
  state: "writing" | "waiting" | "confirming" | "over";
  lease: bigint;
  /** The value to write; null when that is done. */
  value: Uint8Array | null;
  /** The create revision of its key when it began to wait. */
  from: number;
  /** The revision at which its key was put or found, for the answer to a new leader. */
  revision: number;
  /** Null before the key exists, and at the end. */
  key: WaiterKey | null;
  heldBytes: number;
  /** A candidate that may not read the other keys. As in etcd, it is refused after its put. */
  isDenied: boolean;
}

/** What a waiter takes along to the next service, when its member installs a Raft snapshot. */
type SuspendedWaiter = Omit<WaiterRequest, "value"> & Pick<Waiter, "from" | "revision">;

/**
 * Callers of Lock and Campaign. Each has a key, and owns the lock or election when its key is the
 * oldest.
 */
export class Waiters {
  readonly #options: WaitersOptions;
  readonly #waiters = new Map<CallId, Waiter>();
  readonly #out = new ByteWriter();

  constructor(options: WaitersOptions) {
    this.#options = options;
  }

  /** Number of callers without an answer yet. */
  get size(): number {
    return this.#waiters.size;
  }

  start(callId: CallId, request: WaiterRequest): void {
    const waiter = this.#add(callId, request);
    if (waiter === null) return;
    const failed = (error: WireError): void => this.#fail(waiter, error);
    this.#options.client.session(waiter, waiter.lease, (id) => this.#createKey(waiter, id), failed);
  }

  /** Forgets a call and leaves its key. Returns null if a write of the call may be in flight. */
  suspend(callId: CallId, reserve: (bytes: number) => boolean): SuspendedWaiter | null {
    const waiter = this.#waiters.get(callId);
    if (waiter === undefined || waiter.state === "writing") return null;
    const { kind, prefix, lease, from, revision } = waiter;
    if (!reserve(prefix.length)) return null;
    this.#options.reads.cancel(callId);
    this.#options.queues.leave(waiter);
    this.#end(waiter);
    return { kind, name: copyOf(prefix, 0, prefix.length - 1), lease, from, revision };
  }

  /**
   * Continues a call in the next service. It puts the key again, as a client's retry would. That
   * proves that the same key still exists, and makes this member responsible for it.
   */
  resume(callId: CallId, { kind, name, lease, from, revision }: SuspendedWaiter): void {
    const waiter = this.#add(callId, { kind, name, lease, value: NO_VALUE });
    if (waiter === null) return;
    // The revision in the answer to a Lock must not precede the previous holder's writes.
    waiter.revision = kind === "lock" ? 0 : revision;
    const failed = (error: WireError): void => this.#fail(waiter, error);
    const txn = touchTxn(this.#join(waiter, from));
    this.#putAgain(waiter, txn, () => this.#keyGone(waiter), failed);
  }

  /** Registers a call. Returns null, and ends the call, when memory is short. */
  #add(callId: CallId, { kind, name, lease, value }: WaiterRequest): Waiter | null {
    const heldBytes = WAITER_BYTES + 3 * name.length + value.length;
    if (!this.#options.memory.tryTakeFor(callId, heldBytes)) {
      const { code, message } = LOCK_ERRORS.tooMany;
      this.#options.sink.finish(callId, code, message);
      return null;
    }
    const waiter: Waiter = {
      callId,
      kind,
      lease,
      heldBytes,
      state: "writing",
      prefix: prefixOf(name),
      value: copyOf(value),
      from: 0,
      place: -1,
      queue: null,
      revision: 0,
      key: null,
      isDenied: false,
      caller: this.#options.sink.caller(callId),
      user: this.#options.access.loginOf(callId)?.name ?? null,
      first: (behindRevision) => this.#first(waiter, behindRevision),
    };
    this.#waiters.set(callId, waiter);
    return waiter;
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    const waiter = this.#waiters.get(callId);
    if (waiter === undefined) return;
    this.#waiters.delete(callId);
    const { state } = waiter;
    waiter.state = "over";
    // A write is in flight. Its callback cleans up.
    if (state === "writing") return;
    this.#giveUp(waiter);
  }

  /** Fails all waiting calls with `server stopped`, and cleans up as after a cancellation. */
  cancelAll(): void {
    for (const callId of [...this.#waiters.keys()]) {
      this.#options.reads.cancel(callId);
      this.cancel(callId);
      this.#options.sink.finish(callId, WIRE_ERRORS.stopped.code, WIRE_ERRORS.stopped.message);
    }
  }

  /** Ends all waiting calls. Their keys keep their queue positions until the leases expire. */
  stop(): void {
    for (const waiter of [...this.#waiters.values()]) {
      this.#options.queues.leave(waiter);
      this.#finish(waiter, WIRE_ERRORS.stopped);
    }
  }

  #createKey(waiter: Waiter, lease: bigint): void {
    if (waiter.state === "over") {
      this.#giveUp(waiter);
      return;
    }
    waiter.lease = lease;
    const { kind, prefix, value } = waiter;
    const put = { key: keyOf(prefix, lease), value: value ?? NO_VALUE, lease };
    const { maxRequestBytes, client } = this.#options;
    if (
      put.key.length + put.value.length > LARGE_BYTES &&
      etcdWaiterBytes(kind, prefix, put) + ENTRY_BYTES > maxRequestBytes
    ) {
      this.#fail(waiter, WIRE_ERRORS.requestTooLarge);
      return;
    }
    // If permissions change after this check, the transaction fails for its old auth revision.
    const refusal = this.#options.access.check(waiter.callId, readBelow(prefix));
    waiter.isDenied = kind === "campaign" && refusal === WIRE_ERRORS.permissionDenied;
    if (refusal !== null && !waiter.isDenied) return this.#fail(waiter, this.#alarmBefore(refusal));
    const onKeyPut: TxnDone = (isNew, revision) => {
      if (isNew) this.#onKeyCreated(waiter, revision);
      else this.#onKeyExists(waiter);
    };
    const failed = (error: WireError): void => this.#fail(waiter, error);
    // If the put is applied after the call has timed out, the key is deleted again.
    const txn = putTxn({ key: put.key, createRevision: 0 }, put.value, lease);
    client.txn(waiter, txn, onKeyPut, failed, onKeyPut);
  }

  /** etcd checks permissions when it applies the put, and checks the alarms before them. */
  #alarmBefore(refusal: WireError): WireError {
    const alarm = refusedByAlarm(this.#options.alarms, "txn", 1);
    return alarm === null || refusal === WIRE_ERRORS.invalidAuthToken
      ? refusal
      : WIRE_ERRORS[alarm];
  }

  #onKeyCreated(waiter: Waiter, revision: number): void {
    waiter.revision = revision;
    const key = this.#join(waiter, revision);
    key.modRevision = revision;
    // A new key has not been granted ownership yet. But Leader and Observe show a leader at once,
    // and an etcd member grants ownership to a retry without putting the key again.
    if (waiter.kind === "lock" && !this.#options.hasEtcdPeer()) key.freeRevision = revision;
    if (waiter.state === "over") this.#giveUp(waiter);
    else this.#enter(waiter);
  }

  #onKeyExists(waiter: Waiter): void {
    // A key that existed before may be held by an earlier call, so a cancelled one leaves it.
    if (waiter.state === "over") return this.#giveUp(waiter);
    const again = (): void => this.#createKey(waiter, waiter.lease);
    const done = (found: FoundKey | null, revision: number): void => {
      if (waiter.state === "over" || found === null) return again();
      waiter.revision = revision;
      this.#take(waiter, found, again);
    };
    const key = keyOf(waiter.prefix, waiter.lease);
    this.#options.lockStore.find(key, done, (error) => this.#fail(waiter, error));
  }

  /**
   * Makes this member responsible for a key that another call created (see `waiter-keys.ts`). Calls
   * `again` if the key is deleted meanwhile.
   */
  #take(waiter: Waiter, found: FoundKey, again: () => void): void {
    const { keys } = this.#options;
    const { createRevision, modRevision } = found;
    waiter.state = "writing";
    const { kind, value, lease } = waiter;
    let isOtherValue = false;
    if (kind === "campaign" && value !== null) {
      const stored = found.value(again);
      if (stored === null) return;
      // The candidate has brought its value, so it can replace one that is unreadable.
      isOtherValue = stored === "damaged" || compareSpans(stored, newSpan(value)) !== 0;
    }
    // An earlier call with this lease may just have been cancelled.
    const owned = { key: keyOf(waiter.prefix, waiter.lease), createRevision };
    if (!keys.keep(owned, again)) return;
    const key = this.#join(waiter, createRevision);
    if (value !== null && isOtherValue) {
      // As in etcd, a candidate that cannot write its new value resigns, unless it was cancelled.
      const failed = (error: WireError): void => {
        if (waiter.state === "over") this.#giveUp(waiter);
        else keys.resign(key, modRevision, () => this.#fail(waiter, error));
      };
      this.#putAgain(waiter, putTxn(owned, value, lease), again, failed);
    } else if (keys.isOurs(key, modRevision)) {
      // Record it, so that the key stays ours if the cluster grows.
      keys.adopt(key, modRevision);
      this.#enter(waiter);
    } else this.#putAgain(waiter, touchTxn(owned), again, (error) => this.#fail(waiter, error));
  }

  #join(waiter: Waiter, createRevision: number): WaiterKey {
    const { keys } = this.#options;
    const key = keys.join(waiter.caller, waiter.prefix, waiter.lease, createRevision);
    if (waiter.key !== null) keys.leave(waiter.key);
    waiter.key = key;
    // Share the bytes to save memory.
    waiter.prefix = key.prefix;
    return key;
  }

  /** Puts an existing key again: from then on this member is responsible for it. */
  #putAgain(
    waiter: Waiter,
    txn: Uint8Array,
    gone: () => void,
    failed: (error: WireError) => void,
  ): void {
    const { createRevision } = waiter.key!;
    const done: TxnDone = (succeeded, revision) => {
      if (succeeded) {
        const key = this.#join(waiter, createRevision);
        // The answers of a sharded cluster may overtake each other.
        key.modRevision = Math.max(key.modRevision, revision);
        waiter.revision ||= revision;
      }
      if (waiter.state === "over") this.#giveUp(waiter);
      else if (succeeded) this.#enter(waiter);
      else gone();
    };
    // As in `#createKey`: a key that is put too late is deleted again, unless it may be held.
    const late: TxnDone = (succeeded, revision) => {
      if (waiter.state === "over") done(succeeded, revision);
    };
    this.#options.client.txn(waiter, txn, done, failed, late);
  }

  #enter(waiter: Waiter): void {
    if (waiter.isDenied) return this.#fail(waiter, WIRE_ERRORS.permissionDenied);
    const valueBytes = waiter.value?.length ?? 0;
    this.#options.memory.releaseFor(waiter.callId, valueBytes);
    waiter.heldBytes -= valueBytes;
    waiter.value = null;
    waiter.state = "waiting";
    waiter.from = waiter.key!.createRevision;
    if (!this.#options.queues.enter(waiter.prefix, waiter)) return;
    const done = (found: FoundKey | null, revision: number): void => {
      // A queue without older keys proves nothing if the waiter's own key is gone too.
      if (found?.createRevision !== waiter.from) return this.#startConfirm(waiter);
      // The previous holder may have written and left since the put, and clients read at the
      // revision of the answer.
      if (waiter.kind === "lock") waiter.revision = revision;
      this.#succeed(waiter);
    };
    this.#options.lockStore.find(waiter.key!.key, done, (error) => this.#fail(waiter, error));
  }

  #first(waiter: Waiter, behindRevision: number): void {
    const { keys } = this.#options;
    keys.sawFree(waiter.key!, behindRevision);
    const startConfirm = (): void => this.#startConfirm(waiter);
    // Another call with this lease may just have been cancelled, which deletes the key.
    if (keys.keep(waiter.key!, startConfirm)) startConfirm();
  }

  #startConfirm(waiter: Waiter): void {
    if (waiter.state === "over") {
      this.#giveUp(waiter);
      return;
    }
    waiter.state = "confirming";
    const { consensus, reads, lockStore } = this.#options;
    // A shutdown may have ended the call meanwhile.
    const isWanted = (): boolean => waiter.state === "confirming";
    const lose = (): void => {
      if (isWanted()) this.#lose(waiter);
    };
    const done = (found: FoundKey | null, revision: number): void => {
      if (isWanted()) this.#confirm(waiter, found, revision);
    };
    const confirm = (): void => {
      if (isWanted()) lockStore.find(waiter.key!.key, done, lose);
    };
    if (consensus.readNow()) confirm();
    else reads.add(confirm, lose, waiter.callId);
  }

  /**
   * Checks that the key still exists. A client or a lease expiry may have deleted it during the
   * wait. etcd omits this check for a candidate, and then has two leaders.
   */
  #confirm(waiter: Waiter, found: FoundKey | null, revision: number): void {
    const { keys } = this.#options;
    const key = waiter.key!;
    if (waiter.kind === "lock") waiter.revision = revision;
    if (found === null) return this.#keyGone(waiter);
    const { createRevision, modRevision } = found;
    // Otherwise the key was created again, behind others (etcd would then have two holders); or
    // another member is responsible for it.
    if (createRevision === waiter.from && keys.isOurs(key, modRevision)) this.#succeed(waiter);
    else this.#take(waiter, found, () => this.#startConfirm(waiter));
  }

  #keyGone(waiter: Waiter): void {
    this.#finish(waiter, LOCK_ERRORS[waiter.kind === "lock" ? "sessionExpired" : "notLeader"]);
  }

  /** Fails a waiter whose confirming read has timed out. */
  #lose(waiter: Waiter): void {
    this.cancel(waiter.callId);
    const { code, message } = withoutCode(WIRE_ERRORS.timeout);
    this.#options.sink.finish(waiter.callId, code, message);
  }

  #succeed(waiter: Waiter): void {
    const { header, sink, access } = this.#options;
    const { prefix, lease, from, callId, revision, user } = waiter;
    // The token may expire during the wait, but the user must still have its permission.
    const refusal = access.recheck(callId, user, readBelow(prefix));
    if (refusal !== null) return this.#fail(waiter, refusal);
    waiter.key!.isHeld = true;
    const { key } = waiter.key!;
    const name = prefix.subarray(0, -1);
    const result =
      waiter.kind === "lock" ? key : encodeLeaderKeyToBytes({ name, key, rev: from, lease });
    const out = this.#out;
    out.reset();
    header.write(out, revision);
    out.byte(TAG_RESULT);
    out.varint(result.length);
    out.raw(result, 0, result.length);
    this.#end(waiter);
    sink.reply(callId, out.bytes, 0, out.length);
  }

  #fail(waiter: Waiter, error: WireError): void {
    if (waiter.state === "over") this.#release(waiter);
    else this.#finish(waiter, withoutCode(error));
  }

  #finish(waiter: Waiter, { code, message }: WireError): void {
    this.#end(waiter);
    this.#options.sink.finish(waiter.callId, code, message);
  }

  #end(waiter: Waiter): void {
    waiter.state = "over";
    this.#waiters.delete(waiter.callId);
    this.#release(waiter);
  }

  /** Cleans up after a cancelled call, so that its key does not block the queue. */
  #giveUp(waiter: Waiter): void {
    const { key } = waiter;
    const { queues, keys } = this.#options;
    const behindRevision = queues.leave(waiter);
    if (key === null) {
      this.#release(waiter);
      return;
    }
    keys.sawFree(key, behindRevision);
    waiter.key = null;
    keys.giveUp(key, () => this.#release(waiter));
  }

  /** Releases the key record and the memory of a finished waiter. */
  #release(waiter: Waiter): void {
    this.#leave(waiter);
    this.#options.memory.releaseFor(waiter.callId, waiter.heldBytes);
    waiter.heldBytes = 0;
  }

  #leave(waiter: Waiter): void {
    if (waiter.key !== null) this.#options.keys.leave(waiter.key);
    waiter.key = null;
  }
}

const NO_VALUE = new Uint8Array(0);
