// A shard's part of the protocol: it gives slots to entries, and executes them once the control
// group has resolved those (ADR 0042).

import { assert } from "../../base/assert.ts";
import { Queue } from "../../base/queue.ts";
import { inOneGo, type Sliced } from "../../base/sliced.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import { bytesToKeyText } from "../../base/text.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import type { TxnPlan } from "../../state/kv/txn/plan.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { Footprint, keysOf, operationsOf } from "./footprint.ts";
import { isOneKey, type Keys } from "./routing.ts";
import { indexing, type ShardIndex } from "./shard-index.ts";
import { answerOf, ShardKeys } from "./shard-keys.ts";

const PROGRESS_KEY = new TextEncoder().encode("progress");
const REVOKED_KEY = new TextEncoder().encode("revoked");
/** The entries that are applied and not yet executed, by index. */
const QUEUE_BUCKET = "cluster";
/** A write with a lease is declined if it has missed more revocations than this. */
const REVOKED_MAX = 32;
/** Evaluations and executions of small entries in one step: less than a millisecond. */
const ENTRIES_PER_STEP = 32;
/** The first byte of a Command with resolutions. */
const TAG_RESOLUTIONS = 0x1a;

/** After a step: nothing is left to do, more is, or the step has ended within an entry. */
export type StepOutcome = "idle" | "more" | "paused";

/** A write or a freeze between its commit in the shard's log and its execution. */
export interface Ticket {
  /** True for a freeze that has to wait for another. Replicas may differ in this. */
  readonly isQueued: boolean;
  /** Set on the member that proposed it. A freeze is answered twice, first with FROZEN. */
  onAnswer: ((answer: pb.Answer) => void) | null;
}

interface Pending extends Ticket {
  readonly index: number;
  readonly bytes: number;
  /** Null for a freeze. */
  readonly write: pb.Write | null;
  /** The keys on which its evaluation depends. */
  readonly read: readonly Keys[];
  /** Set when a write gets its slot. */
  plan: TxnPlan | null;
}

/**
 * The replicated state of one shard. An entry is first evaluated, which gives it the next slot
 * unless it changes nothing. It is executed when the revision of that slot is known.
 *
 * Invariant: slots and results are those of executing the log serially, whenever resolutions come.
 * Invariant: the store holds exactly the effects of the first `executed` slots.
 * Invariant: a freeze gets its slot when all earlier ones are executed, and none follows before it
 * is executed itself.
 * Invariant: no evaluation depends on a slotted write, so the control group may still decline it.
 * Invariant: all slotted writes have the same policy.
 * Invariant: unless `keys.isWriting`, the backend holds everything that a restart needs.
 */
export class ShardState {
  readonly keys: ShardKeys;
  /** Bytes of the entries that wait for evaluation or execution. */
  pendingBytes = 0;
  readonly #backend: Backend;
  readonly #progress: pb.Progress;
  readonly #revoked: pb.Revoked;
  readonly #unevaluated = new Queue<Pending>();
  readonly #slotted = new Queue<Pending>();
  /** How many slotted writes change each key. The empty key stands for ranges. */
  readonly #written = new Map<string, number>();
  /** Freezes that are not executed yet. */
  #freezes = 0;
  /** The evaluation or execution that has paused. */
  #work: Sliced<boolean> | null = null;
  /** The resolutions of the entry that `mustCatchUpFor` holds back. */
  #awaited: readonly pb.Resolution[] = [];

  /** Continues from what `backend` holds. Evaluations are not stored, but repeated. */
  constructor(backend: Backend, hashSeed: number, indexed?: ShardIndex) {
    this.#backend = backend;
    this.keys = new ShardKeys(backend, indexed ?? inOneGo(indexing(backend, hashSeed)));
    this.#progress = readRecord(backend, PROGRESS_KEY, pb.decodeProgress);
    this.#revoked = readRecord(backend, REVOKED_KEY, pb.decodeRevoked);
    for (const cursor = backend.cursor(QUEUE_BUCKET); cursor.next();) {
      const index = new DataView(copyOfSpan(cursor.key).buffer).getFloat64(0);
      const bytes = copyOfSpan(cursor.value);
      this.#enqueue(pb.decodeCommand(bytes, 0, bytes.length), index, bytes.length);
    }
  }

  get progress(): Readonly<pb.Progress> {
    return this.#progress;
  }

  /** The slot of the freeze that holds; 0 if there is none. */
  get frozenSlot(): number {
    return this.#slotted.peek()?.write === null ? this.#progress.executed + 1 : 0;
  }

  /** The log index of the freeze that holds; 0 if there is none. */
  get frozenIndex(): number {
    return this.frozenSlot > 0 ? this.#slotted.peek()!.index : 0;
  }

  /** How many slots the control group may number. A freeze is resolved by its commit or abort. */
  get slots(): number {
    return this.#progress.executed + (this.frozenSlot > 0 ? 0 : this.#slotted.size);
  }

  /** The policy under which the slotted writes were checked. */
  get policy(): number {
    return this.#slotted.peek()?.write?.policy ?? 0;
  }

  /** True if `apply` would execute entries without a pause. Then `step` until it is idle first. */
  mustCatchUpFor(bytes: Uint8Array): boolean {
    if (bytes[0] !== TAG_RESOLUTIONS) return false;
    const { list } = pb.decodeCommand(bytes, 0, bytes.length).command!.value as pb.Resolutions;
    if (this.#progress.executed >= lastSlotOf(list)) return false;
    this.#awaited = list;
    return true;
  }

  /** Applies a committed entry. A write or a freeze is only queued, until the next `advance`. */
  apply(bytes: Uint8Array, index: number): Ticket | null {
    const decoded = pb.decodeCommand(bytes, 0, bytes.length);
    const { command } = decoded;
    let ticket: Ticket | null = null;
    if (command?.case === "resolutions") {
      const { list } = command.value;
      const last = lastSlotOf(list);
      if (this.#progress.executed < last && this.mustCatchUpFor(bytes)) this.advance([]);
      this.#progress.logged = Math.max(this.#progress.logged, last);
    } else {
      assert(command !== undefined, "shard: the log needs a newer version of Skein");
      this.#backend.put(QUEUE_BUCKET, queueKey(index), bytes);
      ticket = this.#enqueue(decoded, index, bytes.length);
    }
    this.setIndex(index);
    return ticket;
  }

  /** Records that the state reflects the log up to `index`. */
  setIndex(index: number): void {
    this.#progress.index = index;
    this.#storeProgress();
  }

  /** Evaluates and executes as far as `resolutions`, which are in order, allow. */
  advance(resolutions: readonly pb.Resolution[]): void {
    while (this.step(resolutions) !== "idle");
  }

  /** A short part of `advance`. */
  step(resolutions: readonly pb.Resolution[]): StepOutcome {
    return this.#run(resolutions, ENTRIES_PER_STEP);
  }

  /** Completes the entry within which a step has ended, if any. */
  finishEntry(): void {
    while (this.#work !== null) this.#run([], 1);
  }

  #run(resolutions: readonly pb.Resolution[], entriesMax: number): StepOutcome {
    const before = this.#progress.executed;
    let outcome: StepOutcome = "more";
    for (let entries = 0; entries < entriesMax && outcome === "more"; entries += 1) {
      const next = (this.#work ??= this.#next(resolutions)).next();
      if (next.done === true) this.#work = null;
      outcome = next.done !== true ? "paused" : next.value ? "more" : "idle";
    }
    if (this.#progress.executed > before) this.#storeProgress();
    if (outcome !== "idle") return outcome;
    const hasGap = this.#progress.executed < lastSlotOf(this.#awaited);
    assert(!hasGap, "shard: the log has a gap in its resolutions");
    this.#awaited = [];
    return outcome;
  }

  /** Returns false if no entry can be evaluated or executed. */
  *#next(resolutions: readonly pb.Resolution[]): Sliced<boolean> {
    return (yield* this.#evaluateNext()) || (yield* this.#executeNext(resolutions));
  }

  #enqueue({ command }: pb.Command, index: number, bytes: number): Pending {
    const write = command?.case === "write" ? command.value : null;
    const footprint = write === null ? null : new Footprint(write.txn!);
    assert(footprint?.namesRevision !== true, "shard: a write depends on the compaction point");
    const read = footprint === null ? [] : [...footprint.compares, ...footprint.needed];
    const isQueued = write === null && this.#freezes > 0;
    const pending = { index, bytes, write, read, isQueued, plan: null, onAnswer: null };
    if (write === null) this.#freezes += 1;
    this.#unevaluated.push(pending);
    this.pendingBytes += bytes;
    return pending;
  }

  *#evaluateNext(): Sliced<boolean> {
    const next = this.#unevaluated.peek();
    if (next === undefined || this.frozenSlot > 0) return false;
    const { write, read } = next;
    if (this.#slotted.size > 0 && write?.policy !== this.policy) return false;
    if (read.some((keys) => this.#isWritten(keys))) return false;
    this.#unevaluated.shift();
    if (write === null) {
      assert(this.#slotted.size === 0, "shard: a freeze begins before earlier slots are executed");
      this.#slotted.push(next);
      next.onAnswer?.(answerOf({ status: pb.AnswerStatus.FROZEN, slot: this.frozenSlot }));
      return true;
    }
    const leases = { has: (id: bigint) => this.#mayAttach(id, write.fence) };
    next.plan = yield* this.keys.evaluate(write.txn!, leases);
    if (next.plan === null) this.#finish(next, answerOf({ status: pb.AnswerStatus.DECLINED }));
    else {
      this.#slotted.push(next);
      assert(write.policy === this.policy, "shard: slotted writes have different policies");
      this.#countWritten(next.plan, 1);
    }
    return true;
  }

  *#executeNext(resolutions: readonly pb.Resolution[]): Sliced<boolean> {
    const slot = this.#progress.executed + 1;
    const next = this.#slotted.peek();
    if (next === undefined) return false;
    const resolution = resolutionOf(resolutions, slot) ?? resolutionOf(this.#awaited, slot);
    if (resolution === null) return false;
    const isWanted = next.onAnswer !== null;
    const { revision, revokedLease } = resolution;
    let answer: pb.Answer;
    if (revision === 0 && revokedLease === 0n) {
      answer = answerOf({ status: pb.AnswerStatus.DECLINED });
    } else if (next.plan !== null) {
      answer = yield* this.keys.execute(next.plan, revision + slot - resolution.slot, isWanted);
    } else answer = yield* this.keys.commit(resolution, isWanted);
    assert(!this.keys.isWriting, "shard: a slot counts as executed within its write");
    // Only now may reads rely on the slot.
    this.#slotted.shift();
    this.#progress.executed = slot;
    if (next.plan !== null) this.#countWritten(next.plan, -1);
    if (revokedLease !== 0n) this.#recordRevocation(revokedLease, slot);
    this.#finish(next, answer);
    return true;
  }

  #finish(pending: Pending, answer: pb.Answer): void {
    this.#backend.delete(QUEUE_BUCKET, queueKey(pending.index));
    this.pendingBytes -= pending.bytes;
    if (pending.write === null) this.#freezes -= 1;
    pending.onAnswer?.(answer);
  }

  /** The proposer has seen the lease after the revocation in slot `fence`. Is it still there? */
  #mayAttach(lease: bigint, fence: number): boolean {
    const { forgotten, slots, leases } = this.#revoked;
    return fence >= forgotten && !leases.some((id, at) => id === lease && slots[at]! > fence);
  }

  #recordRevocation(lease: bigint, slot: number): void {
    const revoked = this.#revoked;
    revoked.slots.push(slot);
    if (revoked.leases.push(lease) > REVOKED_MAX) {
      revoked.leases.shift();
      revoked.forgotten = revoked.slots.shift()!;
    }
    this.#backend.put("meta", REVOKED_KEY, pb.encodeRevokedToBytes(revoked));
  }

  /** True if a slotted write may change one of `keys`. */
  #isWritten(keys: Keys): boolean {
    const written = this.#written;
    if (written.size === 0) return false;
    return !isOneKey(keys) || written.has("") || written.has(bytesToKeyText(keys.key));
  }

  #countWritten(plan: TxnPlan, change: 1 | -1): void {
    for (const op of operationsOf(plan)) {
      if (op.request?.case === "requestRange") continue;
      const keys = keysOf(op);
      const name = isOneKey(keys) ? bytesToKeyText(keys.key) : "";
      const count = (this.#written.get(name) ?? 0) + change;
      if (count === 0) this.#written.delete(name);
      else this.#written.set(name, count);
    }
  }

  #storeProgress(): void {
    this.#backend.put("meta", PROGRESS_KEY, pb.encodeProgressToBytes(this.#progress));
  }
}

/** The last log entry that a stored shard reflects; 0 if there is none. */
export function appliedIndexOf(backend: Backend): number {
  return readRecord(backend, PROGRESS_KEY, pb.decodeProgress).index;
}

/** A missing record has its default values. */
function readRecord<T>(
  backend: Backend,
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
  let [low, high] = [0, resolutions.length];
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
