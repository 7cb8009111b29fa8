// A group's part of the protocol: it gives slots to requests, and executes them once the control
// group has resolved those (docs/design/shards.md).
//
//     apply ──▶ unevaluated ──▶ evaluated ──▶ finished
//                     evaluate: gives     execute: needs the
//                     a slot, or none     resolution of the slot
import { assert } from "../../base/assert.ts";
import { Queue } from "../../base/queue.ts";
import type { Sliced } from "../../base/sliced.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/read.ts";
import { STEP_BYTES } from "../../state/kv/steps.ts";
import type { TxnPlan } from "../../state/kv/txn/plan.ts";
import type { Prefetch } from "../../state/mvcc/index/prefetch.ts";
import type { Backend, BackendReader } from "../../storage/backend/backend.ts";
import { type DirectWrite, Latches, type PlannedWrite, readWrite } from "./direct-write.ts";
import { txnOf } from "./footprint.ts";
import type { GroupIndex } from "./group-index.ts";
import { GroupKeys, type WriteBody } from "./group-keys.ts";
import { answerOf } from "./group-reader.ts";

const PROGRESS_KEY = new TextEncoder().encode("progress");
const REVOKED_KEY = new TextEncoder().encode("revoked");
/** The entries that are applied and not yet finished, by index. */
const QUEUE_BUCKET = "cluster";
/** A write with a lease is declined if it has missed more revocations than this. */
const REVOKED_MAX = 512;
/** An evaluation or an execution counts as so many bytes of a step: 512 take a millisecond. */
const REQUEST_BYTES = 512;
/** Puts whose keys are prefetched together, as in an unsharded member. */
const PREFETCH_PUTS = 32;
/** The first byte of a Command with resolutions. */
const TAG_RESOLUTIONS = 0x1a;

/** An entry between its commit and its execution. The member that proposed it sets a callback. */
export interface Ticket {
  /** True for a freeze that has to wait for another. Replicas may differ in this. */
  readonly isQueued: boolean;
  /** A freeze is answered twice, first with FROZEN. */
  onAnswer: ((answer: pb.Answer) => void) | null;
  /** Gets the outcome of each write, in order. `revision` is 0 for one that was declined. */
  onResult: ((revision: number, body: WriteBody) => void) | null;
}

interface PendingEntry extends Ticket {
  readonly index: number;
  readonly bytes: Uint8Array;
  /** How many of its requests are not finished. */
  left: number;
  isStored: boolean;
}

interface Pending {
  readonly entry: PendingEntry;
  /** Null for a freeze. */
  readonly write: DirectWrite | null;
  readonly fence: number;
  readonly policy: number;
  hasSlot: boolean;
  /** Set when a write that is not a plain put gets its slot. */
  plan: TxnPlan | null;
}

/**
 * The replicated state of one group. A request is first evaluated, which gives it the next slot
 * unless it changes nothing. It is executed when the revision of that slot is known.
 *
 * Invariant: slots and results are those of executing the log serially, whenever resolutions come.
 * Invariant: the store holds exactly the effects of the first `executed` slots.
 * Invariant: a freeze gets its slot when all earlier ones are executed, and none follows before it
 * is executed itself.
 * Invariant: no evaluation depends on a slotted write, so the control group may still decline it.
 * Invariant: all slotted writes have the same policy.
 * Invariant: no request is executed after a barrier of which its coordinator did not know.
 */
export class GroupState {
  readonly keys: GroupKeys;
  /** Bytes of the entries that wait for evaluation or execution. */
  pendingBytes = 0;
  readonly #backend: Backend;
  readonly #prefetch: Prefetch;
  readonly #progress: pb.Progress;
  readonly #revoked: pb.Revoked;
  /** Oldest first. */
  readonly #entries = new Set<PendingEntry>();
  readonly #unevaluated = new Queue<Pending>();
  readonly #evaluated = new Queue<Pending>();
  /** The evaluated writes that have a slot: their number, their policy and their keys. */
  #slotted = 0;
  #policy = 0;
  readonly #written = new Latches();
  /** The freeze that holds, and the number of those that are not finished. */
  #freeze: Pending | null = null;
  #freezes = 0;
  /** The work that has paused. */
  #work: Sliced<void> | null = null;
  /** The last step ended within a write. This one ends after it, so that a commit gets its turn. */
  #wasWriting = false;
  #stepBytes = 0;
  /** The resolutions of this step, and those of the entry that `mustCatchUpFor` holds back. */
  #resolutions: readonly pb.Resolution[] = [];
  #awaited: readonly pb.Resolution[] = [];

  /** Continues from what `backend` holds. Evaluations are not stored, but repeated. */
  constructor(backend: Backend, index: GroupIndex) {
    this.#backend = backend;
    this.keys = new GroupKeys(backend, index);
    this.#prefetch = this.keys.store.newPrefetch();
    this.#progress = readRecord(backend, PROGRESS_KEY, pb.decodeProgress);
    this.#revoked = readRecord(backend, REVOKED_KEY, pb.decodeRevoked);
    for (const cursor = backend.cursor(QUEUE_BUCKET); cursor.next();) {
      const at = new DataView(copyOfSpan(cursor.key).buffer).getFloat64(0);
      const bytes = copyOfSpan(cursor.value);
      this.#enqueue(pb.decodeCommand(bytes, 0, bytes.length), at, bytes).isStored = true;
    }
    for (let at = 0; at < this.#progress.finished; at += 1)
      this.#unevaluated.shift()!.entry.left -= 1;
  }

  get progress(): Readonly<pb.Progress> {
    return this.#progress;
  }

  /** The slot of the freeze that holds; 0 if there is none. */
  get frozenSlot(): number {
    return this.#freeze === null ? 0 : this.#progress.executed + 1;
  }

  /** The log index of the freeze that holds; 0 if there is none. */
  get frozenIndex(): number {
    return this.#freeze?.entry.index ?? 0;
  }

  /** How many slots the control group may number. A freeze is resolved by its commit or abort. */
  get slots(): number {
    return this.#progress.executed + this.#slotted;
  }

  /** The policy under which the slotted writes were checked. */
  get policy(): number {
    return this.#policy;
  }

  /** True if `apply` would execute entries without a pause. Then `step` until it is idle first. */
  mustCatchUpFor(bytes: Uint8Array): boolean {
    if (bytes[0] !== TAG_RESOLUTIONS) return false;
    const { list } = pb.decodeCommand(bytes, 0, bytes.length).command!.value as pb.Resolutions;
    if (this.#progress.executed >= lastSlotOf(list)) return false;
    this.#awaited = list;
    return true;
  }

  /** Applies a committed entry, and keeps `bytes`. Writes and freezes are only queued. */
  apply(bytes: Uint8Array, index: number): Ticket | null {
    const decoded = pb.decodeCommand(bytes, 0, bytes.length);
    const { command } = decoded;
    assert(command !== undefined, "group: the log needs a newer version of Skein");
    this.setIndex(index);
    if (command.case === "resolutions") {
      const last = lastSlotOf(command.value.list);
      if (this.#progress.executed < last && this.mustCatchUpFor(bytes)) this.advance([]);
      this.#progress.logged = Math.max(this.#progress.logged, last);
    } else if (command.case !== "import") return this.#enqueue(decoded, index, bytes);
    else if (!this.#progress.hasRequests && command.value.slot === this.#progress.executed + 1) {
      this.keys.import(command.value);
      this.#progress.executed = this.#progress.logged = command.value.slot;
    }
    return null;
  }

  /** Records that the state reflects the log up to `index`. */
  setIndex(index: number): void {
    this.#progress.index = index;
  }

  /** Writes what a restart needs besides the keys. Call it before each commit of the backend. */
  save(): void {
    assert(!this.keys.isWriting, "group: the state is saved within a write");
    for (const entry of this.#entries) {
      if (!entry.isStored) this.#backend.put(QUEUE_BUCKET, queueKey(entry.index), entry.bytes);
      entry.isStored = true;
    }
    this.#backend.put("meta", PROGRESS_KEY, pb.encodeProgressToBytes(this.#progress));
  }

  /** Evaluates and executes as far as `resolutions`, which are in order, allow. */
  advance(resolutions: readonly pb.Resolution[]): void {
    while (!this.step(resolutions));
  }

  /** A short part of `advance`. Returns true if nothing is left to do. */
  step(resolutions: readonly pb.Resolution[]): boolean {
    this.#resolutions = resolutions;
    this.#stepBytes = 0;
    this.#wasWriting = this.keys.isWriting;
    if ((this.#work ??= this.#advancing()).next().done !== true) return false;
    const hasGap = this.#progress.executed < lastSlotOf(this.#awaited);
    assert(!hasGap, "group: the log has a gap in its resolutions");
    this.#awaited = [];
    this.#work = null;
    return true;
  }

  /** Completes the slot within which a step has ended, if any. */
  finishWrite(): void {
    while (this.keys.isWriting) this.step([]);
  }

  #enqueue({ command }: pb.Command, index: number, bytes: Uint8Array): PendingEntry {
    const isQueued = command?.case === "freeze" && this.#freezes++ > 0;
    const entry = {
      index,
      bytes,
      isQueued,
      left: 0,
      isStored: false,
      onAnswer: null,
      onResult: null,
    };
    const add = (write: DirectWrite | null, fence: number, policy: number): void => {
      this.#unevaluated.push({ entry, write, fence, policy, hasSlot: false, plan: null });
      entry.left += 1;
    };
    if (command?.case === "freeze") add(null, command.value.fence, 0);
    for (const batch of command?.case === "writes" ? command.value.batches : []) {
      for (const request of batch.requests) add(readWrite(request), batch.fence, batch.policy);
    }
    this.#entries.add(entry);
    this.#progress.hasRequests = true;
    this.pendingBytes += bytes.length;
    return entry;
  }

  *#advancing(): Sliced<void> {
    for (;;) {
      const work = this.#runShort();
      if (work === "idle") return;
      if (work !== "pause") yield* work;
      if (work === "pause" || this.#wasWriting) yield;
    }
  }

  /**
   * Handles requests until one needs a generator, and returns that. A generator for each plain put
   * would double its cost.
   */
  #runShort(): Sliced<void> | "pause" | "idle" {
    while (this.#stepBytes < STEP_BYTES) {
      this.#stepBytes += REQUEST_BYTES;
      const next = this.#unevaluated.peek();
      const first = this.#evaluated.peek();
      if (next !== undefined && this.#canEvaluate(next)) {
        const { write, fence } = next;
        if (fence < this.#progress.barrier) this.#decide(next, false);
        else if (write === null) this.#decide(next, true);
        else if (write.request === null) this.#decide(next, this.#mayAttach(write.lease, fence));
        else return this.#evaluate(next, write);
      } else if (first?.hasSlot === false) this.#finish(0, EMPTY_BYTES);
      else {
        const work = this.#executeNext(first);
        if (work !== null) return work;
      }
    }
    return "pause";
  }

  /** Executes the next slot and returns null, or returns the work that does. */
  #executeNext(first: Pending | undefined): Sliced<void> | "idle" | null {
    const slot = this.#progress.executed + 1;
    const resolution = resolutionOf(this.#resolutions, slot) ?? resolutionOf(this.#awaited, slot);
    if (resolution?.isBarrier === true) return this.#commit(resolution);
    if (resolution === null || first === undefined) return "idle";
    const { write } = first;
    if (write === null) return this.#commit(resolution);
    const revision = resolution.revision && resolution.revision + slot - resolution.slot;
    if (revision > 0) {
      if (write.request !== null) return this.#execute(first, write, revision);
      if ((slot - resolution.slot) % PREFETCH_PUTS === 0) this.#prefetchKeys();
      this.keys.put(write, revision);
      this.#stepBytes += write.value.end - write.value.start;
    }
    this.#progress.executed = slot;
    this.#finish(revision, EMPTY_BYTES);
    return null;
  }

  #prefetchKeys(): void {
    for (let at = 0; at < PREFETCH_PUTS && at < this.#evaluated.size; at += 1) {
      const { write } = this.#evaluated.at(at)!;
      if (write?.request === null) this.#prefetch.add(write.key);
    }
    this.#prefetch.forWrites();
  }

  *#execute({ plan, entry }: Pending, write: PlannedWrite, revision: number): Sliced<void> {
    const body = yield* this.keys.execute(plan!, revision, entry.onResult && write);
    this.#stepBytes += REQUEST_BYTES + (body?.length ?? 0);
    // Only now may reads rely on the slot.
    this.#progress.executed += 1;
    this.#finish(revision, body);
  }

  #canEvaluate({ write, fence, policy }: Pending): boolean {
    // The coordinator knew of a revocation that may be a barrier, which comes first.
    if (this.#freeze !== null || fence > this.#progress.executed) return false;
    if (write === null) return this.#evaluated.size === 0;
    if (this.#slotted > 0 && policy !== this.#policy) return false;
    return !this.#written.holdsAny(write.reads);
  }

  *#evaluate(pending: Pending, write: PlannedWrite): Sliced<void> {
    const leases = { has: (id: bigint) => this.#mayAttach(id, pending.fence) };
    pending.plan = yield* this.keys.evaluate(txnOf(write.request), leases);
    this.#decide(pending, pending.plan !== null);
  }

  /** Ends the evaluation of the next request. */
  #decide(pending: Pending, hasSlot: boolean): void {
    const { write, entry, policy } = pending;
    this.#evaluated.push(this.#unevaluated.shift()!);
    pending.hasSlot = hasSlot;
    if (!hasSlot) return;
    if (write === null) {
      assert(this.#slotted === 0, "group: a freeze begins before earlier slots are executed");
      this.#freeze = pending;
      entry.onAnswer?.(answerOf({ status: pb.AnswerStatus.FROZEN, slot: this.frozenSlot }));
      return;
    }
    assert(this.#slotted === 0 || policy === this.#policy, "group: slots have different policies");
    this.#slotted += 1;
    this.#policy = policy;
    this.#written.take(write.writes);
  }

  /** Executes the resolution of a freeze, or a barrier. */
  *#commit(resolution: pb.Resolution): Sliced<void> {
    const { slot, ended, isBarrier } = resolution;
    const answer = yield* this.keys.commit(resolution, Boolean(this.#freeze?.entry.onAnswer));
    this.#progress.executed = slot;
    if (ended.length > 0) this.#recordRevocations(ended, slot);
    if (!isBarrier) return this.#finish(0, EMPTY_BYTES, answer);
    this.#progress.barrier = slot;
    // These were evaluated with keys that the barrier has now deleted.
    while (this.#evaluated.size > 0) this.#finish(0, EMPTY_BYTES);
  }

  /**
   * Ends the first evaluated request: a write with `revision` and `body`, a freeze with `answer`.
   */
  #finish(revision: number, body: WriteBody, answer = DECLINED): void {
    const { entry, write, hasSlot } = this.#evaluated.shift()!;
    if (write === null) {
      this.#freeze = null;
      this.#freezes -= 1;
    } else if (hasSlot) {
      this.#slotted -= 1;
      this.#written.release(write.writes);
    }
    this.#progress.finished += 1;
    if (--entry.left === 0) {
      if (entry.isStored) this.#backend.delete(QUEUE_BUCKET, queueKey(entry.index));
      this.#entries.delete(entry);
      this.#progress.finished = 0;
      this.pendingBytes -= entry.bytes.length;
    }
    entry.onResult?.(revision, body);
    entry.onAnswer?.(answer);
  }

  /** The coordinator has seen the lease after the revocation in slot `fence`. Is it still there? */
  #mayAttach(lease: bigint, fence: number): boolean {
    if (lease === 0n) return true;
    const { forgotten, slots, leases } = this.#revoked;
    const firstMissed = slots.findLastIndex((slot) => slot <= fence) + 1;
    return fence >= forgotten && !leases.includes(lease, firstMissed);
  }

  #recordRevocations(ended: readonly pb.EndedLease[], slot: number): void {
    const revoked = this.#revoked;
    for (const { lease } of ended) {
      revoked.slots.push(slot);
      if (revoked.leases.push(lease) <= REVOKED_MAX) continue;
      revoked.leases.shift();
      revoked.forgotten = revoked.slots.shift()!;
    }
    this.#backend.put("meta", REVOKED_KEY, pb.encodeRevokedToBytes(revoked));
  }
}

const DECLINED = answerOf({ status: pb.AnswerStatus.DECLINED });

/** The last log entry that a stored group reflects; 0 if there is none. */
export function appliedIndexOf(backend: BackendReader): number {
  return readRecord(backend, PROGRESS_KEY, pb.decodeProgress).index;
}

/** A missing record has its default values. */
function readRecord<T>(
  backend: BackendReader,
  key: Uint8Array,
  decode: (bytes: Uint8Array, start: number, end: number) => T,
): T {
  const stored = newSpan();
  backend.get("meta", key, stored);
  return decode(stored.bytes, stored.start, stored.end);
}

/** 0 for an empty list. */
function lastSlotOf(resolutions: readonly pb.Resolution[]): number {
  const last = resolutions.at(-1);
  return last === undefined ? 0 : last.slot + last.slots - 1;
}

function resolutionOf(resolutions: readonly pb.Resolution[], slot: number): pb.Resolution | null {
  let low = 0;
  let high = resolutions.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    const resolution = resolutions[middle]!;
    if (slot < resolution.slot) high = middle;
    else if (slot >= resolution.slot + resolution.slots) low = middle + 1;
    else return resolution;
  }
  return null;
}

/** Positive doubles sort like their big-endian bytes. */
function queueKey(index: number): Uint8Array {
  const key = new DataView(new ArrayBuffer(8));
  key.setFloat64(0, index);
  return new Uint8Array(key.buffer);
}
