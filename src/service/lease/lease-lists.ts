import type { Sliced } from "../../base/sliced.ts";
import type { ByteWriter } from "../../base/byte-writer.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import type { StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import { NO_SLOT } from "../../state/lease/lease-table.ts";
import type { Lessor } from "../../state/lease/lessor.ts";
import type { RangeContext } from "../range/range-service.ts";
import type { CallId } from "../../rpc/rpc.ts";
import type { UnreadReplies } from "../unread-replies.ts";
import { type ListBody, writeKeys, writeLeases } from "./list-bodies.ts";
import { SharedList } from "./shared-list.ts";
import type { KeySet } from "../../state/auth/key-set.ts";

/** Lists of up to this many leases are built inline if the time slice allows. */
const AT_ONCE_LEASES = 100;
/** The same for keys. */
const AT_ONCE_KEYS = 500;
/**
 * Lists that are made at a time: several, so that a short one can overtake a long one; few, to
 * bound memory.
 */
export const LISTS_MAX = 4;

export interface LeaseListsOptions extends Pick<
  RangeContext,
  "clock" | "store" | "scheduler" | "sink"
> {
  readonly lessor: Lessor;
  /** Limits the memory of lists that are not read yet. */
  readonly memory: MemoryAccount;
  readonly unread: UnreadReplies;
}

/**
 * Sends lists that may be long: the keys of a lease, or all leases. Long lists are queued, and
 * calls that wait for the same list share it.
 */
export class LeaseLists {
  readonly #options: LeaseListsOptions;
  /** Lists not yet started, keyed by their subject, oldest first. */
  readonly #queue = new Map<string, SharedList>();
  /** The list that each call waits for. */
  readonly #listOf = new Map<CallId, SharedList>();
  /** Tasks that make lists. */
  #makers = 0;

  constructor(options: LeaseListsOptions) {
    this.#options = options;
  }

  /**
   * Answers with `head` and the keys of the lease. Keys outside `readable` are left out: they were
   * attached after the call was authorized. Such a list is not shared with other calls.
   */
  keys(callId: CallId, head: ByteWriter, slot: number, readable: KeySet | null = null): void {
    const { lessor } = this.#options;
    const lease = { slot, life: lessor.lifeOf(slot) };
    const write = (body: ListBody): Sliced<void> => writeKeys(this.#options, lease, body, readable);
    if (lessor.keyCountOf(slot) <= AT_ONCE_KEYS && this.#answer(callId, head, write)) return;
    this.#wait(callId, head, readable === null ? `${slot}/${lease.life}` : `call ${callId}`, write);
  }

  /** Answers with `head` and all leases, those that expire first at the front. */
  leases(callId: CallId, head: ByteWriter): void {
    const { lessor } = this.#options;
    const write = (body: ListBody): Sliced<void> => writeLeases(lessor, body);
    if (lessor.size <= AT_ONCE_LEASES && this.#answer(callId, head, write)) return;
    this.#wait(callId, head, `${NO_SLOT}`, write);
  }

  /** Removes a cancelled call. A list without waiting calls is not built. */
  cancel(callId: CallId): void {
    this.#listOf.get(callId)?.cancel(callId);
    this.#listOf.delete(callId);
  }

  /** Tries to answer at once; false, with `head` unchanged, when one step is not enough. */
  #answer(callId: CallId, head: ByteWriter, write: (body: ListBody) => Sliced<void>): boolean {
    if (!this.#options.scheduler.hasTime("request")) return false;
    const headBytes = head.length;
    const isWritten = write({ out: head, workBytes: 0 }).next().done === true;
    if (isWritten) this.#options.sink.reply(callId, head.bytes, 0, head.length);
    else head.length = headBytes;
    return isWritten;
  }

  #wait(
    callId: CallId,
    head: ByteWriter,
    what: string,
    write: (body: ListBody) => Sliced<void>,
  ): void {
    let list = this.#queue.get(what);
    if (list === undefined) {
      const { sink, memory, unread } = this.#options;
      list = new SharedList({ write, sink, memory, unread, onAnswered: this.#onAnswered });
      this.#queue.set(what, list);
    }
    list.add(callId, head.bytes.slice(0, head.length));
    this.#listOf.set(callId, list);
    if (this.#makers === LISTS_MAX) return;
    this.#makers += 1;
    this.#options.scheduler.add(this.#newMaker());
  }

  /** A task that makes one list after the other. */
  #newMaker(): Task {
    let list: SharedList | undefined;
    const step = (): StepOutcome => {
      list ??= this.#takeOldest();
      if (list === undefined) {
        this.#makers -= 1;
        return "done";
      }
      if (list.step() === "done") list = undefined;
      return "again";
    };
    return { step };
  }

  #takeOldest(): SharedList | undefined {
    for (const [what, list] of this.#queue) {
      this.#queue.delete(what);
      return list;
    }
    return undefined;
  }

  readonly #onAnswered = (callId: CallId): void => {
    this.#listOf.delete(callId);
  };
}
