/**
 * The life of a claim. Whoever calls Lock or Campaign claims the key `name/lease`: it is put as a
 * client would do that. While older keys of that name are there, the claim waits in a line
 * (`lines/`). When none is left it has what it wants, and is answered, after a look whether its key
 * is still there. A client that hears nothing asks again with the same lease, here or at another
 * member, and gives up its first call, maybe just as that wins. So all claims here that want one
 * key share one record of it (`claimed-keys.ts`): the key goes with the last of them that gives up,
 * unless one of them has won, or a call at another member may have.
 */
import { ByteWriter } from "../../base/byte-writer.ts";
import { compareSpans, copyOf, newSpan } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { valueOf } from "../../state/kv/range/key-value.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { newKeyState } from "../../state/mvcc/types.ts";
import { encodeLeaderKeyToBytes } from "../../proto/gen/v3electionpb.ts";
import type { Consensus } from "../consensus.ts";
import { type WireError, WIRE_ERRORS } from "../../rpc/errors.ts";
import type { HeaderWriter } from "../header.ts";
import type { PendingReads } from "../reads.ts";
import type { ReplySink, CallId, Caller } from "../../rpc/rpc.ts";
import type { WaiterKey, WaiterKeys } from "./waiter-keys.ts";
import { LOCK_ERRORS, withoutCode } from "./errors.ts";
import { keyOf, prefixOf } from "./key-names.ts";
import type { Turn } from "./wait-queue.ts";
import type { Lines } from "./wait-queues.ts";
import type { InProcessClient } from "./in-process-client.ts";
import { etcdWaiterBytes, putTxn, touchTxn } from "./transactions.ts";

/** LockResponse.key and CampaignResponse.leader. */
const TAG_RESULT = 0x12;
/** Memory of a waiting caller, besides the bytes it sent. */
const WAITER_BYTES = 1024;
/** From this size on it is checked whether etcd would accept the name and value. */
const LARGE_BYTES = 64 * 1024;
/** Bytes of a log entry besides a large transaction. */
const ENTRY_BYTES = 18;

/** What a caller wants to hold: a lock, or the leadership of an election. */
export interface WaiterRequest {
  readonly kind: "lock" | "campaign";
  /** Valid during the call only, as `value`. */
  readonly name: Uint8Array;
  /** 0n: a new lease is granted. */
  readonly lease: bigint;
  readonly value: Uint8Array;
}

export interface WaitersOptions {
  readonly store: KvStore;
  readonly header: HeaderWriter;
  readonly consensus: Consensus;
  readonly reads: PendingReads;
  readonly sink: ReplySink;
  readonly client: InProcessClient;
  readonly lines: Lines;
  readonly keys: WaiterKeys;
  /** Limits the memory of all waiting callers. */
  readonly memory: MemoryAccount;
  readonly maxRequestBytes: number;
}

/**
 * One caller.
 *   claiming    its key is being put, or its value
 *   waiting     others are before it
 *   confirming  it is first, and looks whether its key is still there
 *   over        answered, or gone
 */
interface Claim extends Turn {
  readonly callId: CallId;
  readonly caller: Caller;
  readonly kind: WaiterRequest["kind"];
  prefix: Uint8Array;
  state: "claiming" | "waiting" | "confirming" | "over";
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
}

/**
 * Callers of Lock and Campaign. Each has a key, and owns the lock or election when its key is the
 * oldest.
 */
export class Claims {
  readonly #options: WaitersOptions;
  readonly #claims = new Map<CallId, Claim>();
  readonly #state = newKeyState();
  readonly #span = newSpan();
  readonly #out = new ByteWriter();

  constructor(options: WaitersOptions) {
    this.#options = options;
  }

  /** Number of callers without an answer yet. */
  get size(): number {
    return this.#claims.size;
  }

  start(callId: CallId, { kind, name, lease, value }: WaiterRequest): void {
    const heldBytes = WAITER_BYTES + 3 * name.length + value.length;
    if (!this.#options.memory.tryTake(heldBytes)) {
      const { code, message } = LOCK_ERRORS.tooMany;
      this.#options.sink.finish(callId, code, message);
      return;
    }
    const claim: Claim = {
      ...{ callId, kind, lease, heldBytes, state: "claiming", prefix: prefixOf(name) },
      ...{ value: copyOf(value), from: 0, place: -1, line: null },
      revision: 0,
      key: null,
      caller: this.#options.sink.caller(callId),
      first: (behindRevision) => this.#first(claim, behindRevision),
    };
    this.#claims.set(callId, claim);
    const failed = (error: WireError): void => this.#fail(claim, error);
    this.#options.client.session(claim.caller, lease, (id) => this.#claim(claim, id), failed);
  }

  /** The call is dead. */
  cancel(callId: CallId): void {
    const claim = this.#claims.get(callId);
    if (claim === undefined) return;
    this.#claims.delete(callId);
    const { state } = claim;
    claim.state = "over";
    // Requests that are in flight are taken care of when they are answered.
    if (state === "claiming") return;
    this.#giveUp(claim);
  }

  /**
   * Answers all waiting callers. Their keys, and so their places in the line, stay until their
   * leases end.
   */
  stop(): void {
    for (const claim of [...this.#claims.values()]) {
      this.#options.lines.leave(claim);
      this.#finish(claim, WIRE_ERRORS.stopped);
    }
  }

  #claim(claim: Claim, lease: bigint): void {
    if (claim.state === "over") {
      this.#giveUp(claim);
      return;
    }
    claim.lease = lease;
    const { kind, prefix, value } = claim;
    const put = { key: keyOf(prefix, lease), value: value ?? NO_VALUE, lease };
    const { maxRequestBytes, client } = this.#options;
    if (
      put.key.length + put.value.length > LARGE_BYTES &&
      etcdWaiterBytes(kind, prefix, put) + ENTRY_BYTES > maxRequestBytes
    ) {
      this.#fail(claim, WIRE_ERRORS.requestTooLarge);
      return;
    }
    const claimed = (isNew: boolean): void => this.#claimed(claim, isNew);
    const failed = (error: WireError): void => this.#fail(claim, error);
    // The key may be put after its caller was told that it took too long: then it is deleted again.
    const txn = putTxn({ key: put.key, createRevision: 0 }, put.value, lease);
    client.txn(claim.caller, txn, claimed, failed, claimed);
  }

  #claimed(claim: Claim, isNew: boolean): void {
    const isOver = claim.state === "over";
    // A key that existed before may be held by an earlier call.
    if (isOver && !isNew) {
      this.#giveUp(claim);
      return;
    }
    this.#find(keyOf(claim.prefix, claim.lease));
    claim.revision = this.#options.store.currentRevision;
    if (!isNew) {
      this.#take(claim, () => this.#claim(claim, claim.lease));
      return;
    }
    const key = this.#join(claim);
    key.modRevision = key.createRevision;
    // Nobody has it yet.
    key.freeRevision = key.createRevision;
    if (isOver) this.#giveUp(claim);
    else this.#enter(claim);
  }

  /**
   * The key exists already, put for another call: this member has to become responsible for it
   * (`claimed-keys.ts`). `again` is called when the key is gone meanwhile.
   */
  #take(claim: Claim, again: () => void): void {
    const { keys } = this.#options;
    const { createRevision, modRevision } = this.#state;
    claim.state = "claiming";
    // An earlier call with this lease may just have been given up.
    const owned = { key: keyOf(claim.prefix, claim.lease), createRevision };
    if (!keys.keep(owned, again)) return;
    const key = this.#join(claim);
    const { kind, value, lease } = claim;
    if (kind === "campaign" && value !== null && !this.#isValue(value)) {
      // As in etcd, a candidate that cannot write its new value resigns.
      const failed = (error: WireError): void =>
        keys.resign(key, modRevision, () => this.#fail(claim, error));
      this.#putAgain(claim, putTxn(owned, value, lease), again, failed);
    } else if (keys.isOurs(key, modRevision)) {
      // That stays true when this member is not alone any more.
      keys.adopt(key, modRevision);
      this.#enter(claim);
    } else this.#putAgain(claim, touchTxn(owned), again, (error) => this.#fail(claim, error));
  }

  /** Joins the key whose state was just read. */
  #join(claim: Claim): WaiterKey {
    const { keys } = this.#options;
    const key = keys.join(claim.caller, claim.prefix, claim.lease, this.#state.createRevision);
    if (claim.key !== null) keys.leave(claim.key);
    claim.key = key;
    // The same bytes, which are kept once.
    claim.prefix = key.prefix;
    return key;
  }

  /** True when the key whose state was just read has this value. */
  #isValue(value: Uint8Array): boolean {
    this.#options.store.readKeyValue(this.#state, this.#span);
    return compareSpans(valueOf(this.#span), newSpan(value)) === 0;
  }

  /** Puts an existing key again: from then on this member is responsible for it. */
  #putAgain(
    claim: Claim,
    txn: Uint8Array,
    gone: () => void,
    failed: (error: WireError) => void,
  ): void {
    const done = (succeeded: boolean): void => {
      if (succeeded) {
        this.#find(keyOf(claim.prefix, claim.lease));
        this.#join(claim).modRevision = this.#state.modRevision;
      }
      if (claim.state === "over") this.#giveUp(claim);
      else if (succeeded) this.#enter(claim);
      else gone();
    };
    // As in `#claim`: a key that is put too late is deleted again, unless it may be held.
    const late = (succeeded: boolean): void => {
      if (claim.state === "over") done(succeeded);
    };
    this.#options.client.txn(claim.caller, txn, done, failed, late);
  }

  #enter(claim: Claim): void {
    const valueBytes = claim.value?.length ?? 0;
    this.#options.memory.release(valueBytes);
    claim.heldBytes -= valueBytes;
    claim.value = null;
    claim.state = "waiting";
    claim.from = claim.key!.createRevision;
    if (this.#options.lines.enter(claim.prefix, claim)) this.#succeed(claim);
  }

  #first(claim: Claim, behindRevision: number): void {
    const { keys, consensus } = this.#options;
    keys.sawFree(claim.key!, behindRevision);
    const look = (): void => this.#look(claim);
    // Another call with this lease may just have been given up, and the key with it.
    if (!keys.keep(claim.key!, look)) return;
    // As in etcd, it is not checked for a leader whether its key still exists. With several members
    // it is: a call with its lease that was given up elsewhere may have deleted the key.
    if (claim.kind === "campaign" && consensus.readNow()) this.#succeed(claim);
    else look();
  }

  #look(claim: Claim): void {
    if (claim.state === "over") {
      this.#giveUp(claim);
      return;
    }
    claim.state = "confirming";
    const { consensus, reads } = this.#options;
    // It may have its answer meanwhile, as the member is stopping.
    const whileWanted = (next: () => void) => (): void => {
      if (claim.state === "confirming") next();
    };
    const confirm = whileWanted(() => this.#confirm(claim));
    const lose = whileWanted(() => this.#lose(claim));
    if (consensus.readNow()) confirm();
    else reads.add(confirm, lose, claim.callId);
  }

  /**
   * Checks that the key still exists: it may have been deleted while the caller waited, with its
   * lease or by somebody.
   */
  #confirm(claim: Claim): void {
    const { keys, store } = this.#options;
    const key = claim.key!;
    if (claim.kind === "lock") claim.revision = store.currentRevision;
    if (!this.#find(key.key)) {
      this.#finish(claim, LOCK_ERRORS[claim.kind === "lock" ? "sessionExpired" : "notLeader"]);
      return;
    }
    const { createRevision, modRevision } = this.#state;
    // Otherwise the key was created again, behind others (etcd would then have two holders); or
    // another member is responsible for it.
    if (createRevision === claim.from && keys.isOurs(key, modRevision)) this.#succeed(claim);
    else this.#take(claim, () => this.#look(claim));
  }

  /** It could not be confirmed that it is first. */
  #lose(claim: Claim): void {
    this.cancel(claim.callId);
    const { code, message } = withoutCode(WIRE_ERRORS.timeout);
    this.#options.sink.finish(claim.callId, code, message);
  }

  #succeed(claim: Claim): void {
    const { header, sink } = this.#options;
    const { prefix, lease, from, callId, revision } = claim;
    claim.key!.isHeld = true;
    const { key } = claim.key!;
    const name = prefix.subarray(0, -1);
    const result =
      claim.kind === "lock" ? key : encodeLeaderKeyToBytes({ name, key, rev: from, lease });
    const out = this.#out;
    out.reset();
    header.write(out, revision);
    out.byte(TAG_RESULT);
    out.varint(result.length);
    out.raw(result, 0, result.length);
    this.#end(claim);
    sink.reply(callId, out.bytes, 0, out.length);
  }

  #fail(claim: Claim, error: WireError): void {
    if (claim.state === "over") this.#release(claim);
    else this.#finish(claim, withoutCode(error));
  }

  #finish(claim: Claim, { code, message }: WireError): void {
    this.#end(claim);
    this.#options.sink.finish(claim.callId, code, message);
  }

  #end(claim: Claim): void {
    claim.state = "over";
    this.#claims.delete(claim.callId);
    this.#release(claim);
  }

  /** The call is dead: its key must not hold up others. */
  #giveUp(claim: Claim): void {
    const { key } = claim;
    const { lines, keys } = this.#options;
    const behindRevision = lines.leave(claim);
    if (key === null) {
      this.#release(claim);
      return;
    }
    keys.sawFree(key, behindRevision);
    claim.key = null;
    keys.giveUp(key, () => this.#release(claim));
  }

  /** The claim is over: gives back its key and its memory. */
  #release(claim: Claim): void {
    this.#leave(claim);
    this.#options.memory.release(claim.heldBytes);
    claim.heldBytes = 0;
  }

  #leave(claim: Claim): void {
    if (claim.key !== null) this.#options.keys.leave(claim.key);
    claim.key = null;
  }

  /** Reads the key's present state; false when it does not exist. */
  #find(key: Uint8Array): boolean {
    const { store } = this.#options;
    return store.find(newSpan(key), store.currentRevision, this.#state);
  }
}

const NO_VALUE = new Uint8Array(0);
