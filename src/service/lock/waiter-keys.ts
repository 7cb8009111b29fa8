import { Queue } from "../../base/queue.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import type { Caller } from "../../rpc/rpc.ts";
import type { KeyConsensus } from "../consensus.ts";
import { keyOf } from "./key-names.ts";
import type { FoundKey, LockStore } from "./lock-store.ts";
import type { WaitQueues } from "./wait-queues.ts";
import type { InProcessClient } from "./in-process-client.ts";
import { deleteUntouchedTxn, idOf, type OwnedKey } from "./transactions.ts";
import { isRefusal } from "../auth/access-control.ts";
import type { WireError } from "../../rpc/errors.ts";

/** Deletions in flight at a time: a thousand callers that give up at once must not delay others. */
const IN_FLIGHT_MAX = 64;

/**
 * A key shared by waiters on this member. `createRevision` distinguishes it from an earlier key of
 * the same name.
 */
export interface WaiterKey extends OwnedKey {
  readonly id: string;
  /** The caller that joined last. The key is deleted with its permissions. */
  caller: Caller;
  /** The prefix of all keys of the same lock or election. */
  readonly prefix: Uint8Array;
  /** Number of unanswered calls on this member that use the key. */
  calls: number;
  /** True once one of those calls was granted ownership. */
  isHeld: boolean;
  /** Revision of the last put of the key by this member; 0: there was none. */
  modRevision: number;
  /** The last revision at which this key was known not to have ownership; 0 if none. */
  freeRevision: number;
  /** The pending deletion of the key, if any. */
  deletion: Deletion | null;
}

interface Deletion {
  /** Callbacks for when the key is deleted, is used by another call, or may have ownership. */
  readonly ends: (() => void)[];
  isInFlight: boolean;
  /** True if the key is deleted even if it has ownership. */
  isResignation: boolean;
  /** True after a failed attempt, at which etcd would leave the key. */
  isLate: boolean;
}

export interface WaiterKeysOptions {
  readonly lockStore: LockStore;
  readonly consensus: KeyConsensus;
  readonly client: InProcessClient;
  readonly queues: WaitQueues;
  readonly scheduler: Scheduler;
  readonly hasEtcdPeer: () => boolean;
}

/**
 * The keys of this member's waiters. Calls with the same lease and name share a key, for example
 * when a client retries. The key stays if one of them is granted ownership. Otherwise it is deleted
 * when the last call is cancelled, so that it does not block the queue.
 *
 * Members do not know each other's calls. When a retry arrives at another member, that member puts
 * the key again, unchanged. An etcd member does not. Beside etcd, a key is therefore deleted only
 * by a transaction that finds an older key still there.
 *
 * Invariant: only the member that last put a key grants ownership for it or cleans it up.
 */
export class WaiterKeys implements Task {
  readonly #options: WaiterKeysOptions;
  /** By key and create revision. */
  readonly #all = new Map<string, WaiterKey>();
  /** Keys queued for deletion. Some of the deletions may have been cancelled since. */
  readonly #waiting = new Queue<WaiterKey>();
  #inFlight = 0;
  /** A deletion was refused: the next try is at the next tick. */
  #isPaused = false;
  #isStopped = false;

  constructor(options: WaiterKeysOptions) {
    this.#options = options;
  }

  /** Number of keys that are in use or await deletion. */
  get size(): number {
    return this.#all.size;
  }

  /** Registers a call as a user of the key with this lease and create revision. */
  join(caller: Caller, prefix: Uint8Array, lease: bigint, createRevision: number): WaiterKey {
    const key = keyOf(prefix, lease);
    const id = idOf({ key, createRevision });
    let one = this.#all.get(id);
    if (one === undefined) {
      one = {
        id,
        caller,
        key,
        prefix: key.subarray(0, prefix.length),
        createRevision,
        modRevision: 0,
        freeRevision: 0,
        calls: 0,
        isHeld: false,
        deletion: null,
      };
      this.#all.set(id, one);
    }
    one.calls += 1;
    one.caller = caller;
    return one;
  }

  /** Records that the key did not have ownership at `revision`. */
  sawFree(one: WaiterKey, revision: number): void {
    one.freeRevision = Math.max(one.freeRevision, revision);
  }

  /** True when this member is responsible for the key, which was found with this modRevision. */
  isOurs(one: WaiterKey, modRevision: number): boolean {
    // In a single-member cluster, all calls are local.
    return modRevision === one.modRevision || this.#options.consensus.isAlone();
  }

  /** Makes this member responsible for the key, which was found with this modRevision. */
  adopt(one: WaiterKey, modRevision: number): void {
    if (modRevision === one.modRevision) return;
    one.modRevision = modRevision;
    // The member that put the key may have granted ownership since then.
    one.freeRevision = 0;
  }

  /** Unregisters a call that was answered. */
  leave(one: WaiterKey): void {
    one.calls -= 1;
    this.#forget(one);
  }

  /**
   * Removes a cancelled call, and deletes the key if it is unused. Calls `end` when the key is
   * deleted, is used by another call, or may have ownership.
   */
  giveUp(one: WaiterKey, end: () => void): void {
    this.leave(one);
    if (one.calls > 0 || one.isHeld) end();
    else this.#delete(one, end);
  }

  /**
   * Deletes the key of a candidate that could not write its value, if it is unchanged since
   * `modRevision`, even if other calls use it. Calls `end` as `giveUp` does.
   */
  resign(one: WaiterKey, modRevision: number, end: () => void): void {
    one.modRevision = modRevision;
    one.freeRevision = modRevision;
    this.#delete(one, end);
    one.deletion!.isResignation = true;
  }

  /**
   * Cancels a queued deletion of the key. Returns false if the deletion is already in flight;
   * `settled` is then called when it ends.
   */
  keep(owned: OwnedKey, settled: () => void): boolean {
    const one = this.#all.get(idOf(owned));
    if (!one?.deletion) return true;
    if (one.deletion.isInFlight) {
      one.deletion.ends.push(settled);
      return false;
    }
    this.#end(one);
    return true;
  }

  /** Retries the deletions that were refused. */
  tick(): void {
    this.#isPaused = false;
    this.#schedule();
  }

  /** Deletes nothing more: the remaining keys end with their leases. */
  stop(): void {
    this.#isStopped = true;
  }

  /** Starts the next queued deletion. */
  step(): StepOutcome {
    if (this.#isStopped) return "done";
    if (this.#isPaused || this.#inFlight >= IN_FLIGHT_MAX) return "asleep";
    const next = this.#waiting.shift();
    if (next === undefined) return "done";
    if (next.deletion?.isInFlight === false) this.#begin(next, next.deletion);
    return "again";
  }

  #delete(one: WaiterKey, end: () => void): void {
    if (one.deletion !== null) {
      one.deletion.ends.push(end);
      return;
    }
    one.deletion = { ends: [end], isInFlight: false, isResignation: false, isLate: false };
    this.#all.set(one.id, one);
    this.#waiting.push(one);
    this.#schedule();
  }

  #begin(one: WaiterKey, deletion: Deletion): void {
    this.#inFlight += 1;
    deletion.isInFlight = true;
    this.#ifExists(one, () => this.#deleteIfFree(one));
  }

  #deleteIfFree(one: WaiterKey): void {
    const { freeRevision, modRevision } = one;
    const wasFree = freeRevision > 0 && freeRevision >= modRevision;
    if (wasFree && !this.#mayWinUnnoticed(one)) this.#send(one, null);
    else
      this.#options.queues.queryOldest(one.prefix, {
        oldest: (...found) => this.#deleteUnlessOldest(one, ...found),
      });
  }

  /** Deletes the key unless it is the oldest, which may have ownership. */
  #deleteUnlessOldest(one: WaiterKey, oldest: OwnedKey | null, revision: number): void {
    if (oldest === null || oldest.createRevision >= one.createRevision) {
      this.#settled(one);
      return;
    }
    this.sawFree(one, revision);
    this.#send(one, this.#mayWinUnnoticed(one) ? oldest : null);
  }

  /**
   * True if a client may learn that the key has ownership, although no member puts it again: from
   * Leader or Observe, from its own recipe with the same lease, or from an etcd member.
   */
  #mayWinUnnoticed({ deletion }: WaiterKey): boolean {
    if (deletion!.isLate) return true;
    return !deletion!.isResignation && this.#options.hasEtcdPeer();
  }

  /** Deletes the key if nobody has put it again, and if `older`, where given, still exists. */
  #send(one: WaiterKey, older: OwnedKey | null): void {
    const retry = (modRevision: number): void => {
      if (older !== null && modRevision === one.modRevision) this.#later(one);
      else this.#putByAnother(one, modRevision);
    };
    const done = (isDeleted: boolean): void => {
      if (isDeleted) this.#settled(one);
      else this.#ifExists(one, retry);
    };
    this.#options.client.txn(
      { caller: one.caller },
      deleteUntouchedTxn(one.key, one.modRevision, older),
      done,
      (error) => this.#failed(one, error),
    );
  }

  #failed(one: WaiterKey, error: WireError): void {
    // As in etcd, the key then stays until its lease ends.
    if (isRefusal(error)) return this.#settled(one);
    this.#isPaused = true;
    one.deletion!.isLate = true;
    this.#later(one);
  }

  /**
   * Another member has put the key and is responsible for it. If this is now the only member, it
   * adopts the key and checks it again, because the other member may have granted ownership.
   */
  #putByAnother(one: WaiterKey, modRevision: number): void {
    if (this.#options.consensus.isAlone()) {
      this.adopt(one, modRevision);
      this.#later(one);
    } else this.#settled(one);
  }

  #settled(one: WaiterKey): void {
    this.#inFlight -= 1;
    this.#end(one);
    this.#schedule();
  }

  #later(one: WaiterKey): void {
    this.#inFlight -= 1;
    one.deletion!.isInFlight = false;
    this.#waiting.push(one);
    this.#schedule();
  }

  #end(one: WaiterKey): void {
    const { ends } = one.deletion!;
    one.deletion = null;
    this.#forget(one);
    for (const end of ends) end();
  }

  #forget({ id, calls, deletion }: WaiterKey): void {
    if (calls === 0 && deletion === null) this.#all.delete(id);
  }

  /** Continues a deletion in flight with `next`, or ends it if the key is gone. */
  #ifExists(one: WaiterKey, next: (modRevision: number) => void): void {
    const done = (found: FoundKey | null): void => {
      if (found?.createRevision === one.createRevision) next(found.modRevision);
      else this.#settled(one);
    };
    this.#options.lockStore.find(one.key, done, (error) => this.#failed(one, error));
  }

  #schedule(): void {
    if (this.#isStopped || this.#isPaused || this.#waiting.size === 0) return;
    this.#options.scheduler.add(this);
  }
}
