// The keys of locks and elections, read from the groups.

import { newSpan } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import { RoundRobin } from "../../platform/sched/round-robin.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { encodeKeyValueToBytes, type KeyValue } from "../../proto/gen/mvccpb.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { endOf } from "../../service/lock/key-names.ts";
import type { LockStore, Oldest, OldestSearch } from "../../service/lock/lock-store.ts";
import { SortOrder, SortTarget } from "../../state/kv/range/range-plan.ts";
import { Footprint } from "../protocol/footprint.ts";
import { CallMemory } from "./call-memory.ts";
import type { Coordinator } from "./coordinator.ts";
import { Failure, type Flow, type Flows } from "./flows.ts";

/** The searches that run at once. Each holds one key of each group. */
const SEARCHES_MAX = 32;

export interface ShardLockStoreOptions {
  readonly flows: Flows;
  readonly coordinator: Coordinator;
  readonly memory: MemoryAccount;
  /** How long one read may take. */
  readonly timeoutMs: number;
}

/** Each read is a serializable range at the member's revision. */
export class ShardLockStore implements LockStore {
  readonly isLocal = false;
  readonly #options: ShardLockStoreOptions;
  /** Queries need only the right to read, so they take turns with the searches for waiters. */
  readonly #queued = new RoundRobin<Flow<void>>();
  #searches = 0;

  constructor(options: ShardLockStoreOptions) {
    this.#options = options;
  }

  find(...[key, done, failed]: Parameters<LockStore["find"]>): void {
    this.#options.flows.run(this.#first("lock waiters", { key }), (outcome) => {
      if (outcome instanceof Failure) return failed(WIRE_ERRORS[outcome.code]);
      const { kv, revision } = outcome;
      done(kv === undefined ? null : { ...kv, value: () => newSpan(kv.value) }, revision);
    });
  }

  isFirst(): boolean {
    return false;
  }

  search(prefix: Uint8Array, wake: () => void): OldestSearch {
    let result: Oldest | "waiting" | null = null;
    let isClosed = false;
    const end = (found: Oldest | null): void => {
      result = found;
      if (!isClosed) wake();
    };
    let dequeue = (): void => {};
    return {
      step: (hasWaiters) => {
        if (result !== null) return result;
        result = "waiting";
        const client = hasWaiters ? "lock waiters" : "leader queries";
        const flow = this.#search(prefix, client, end);
        this.#queued.add([client], flow);
        dequeue = () => void this.#queued.delete([client], flow);
        this.#startSearch();
        return result;
      },
      discard: () => void (result = null),
      close: () => {
        isClosed = true;
        dequeue();
      },
    };
  }

  #startSearch(): void {
    const { flows } = this.#options;
    if (this.#searches === SEARCHES_MAX || this.#queued.size === 0 || flows.isStopped) return;
    this.#searches += 1;
    flows.run(this.#queued.take(), () => {
      this.#searches -= 1;
      this.#startSearch();
    });
  }

  *#search(prefix: Uint8Array, client: string, done: (found: Oldest | null) => void): Flow<void> {
    done(yield* this.#oldest(prefix, client));
  }

  /** Returns null, after a pause, if the read has failed. Fails only when the member stops. */
  *#oldest(prefix: Uint8Array, client: string): Flow<Oldest | null> {
    const order = { sortOrder: SortOrder.ascend, sortTarget: SortTarget.create };
    try {
      const { kv, revision } = yield* this.#first(client, {
        key: prefix,
        rangeEnd: endOf(prefix),
        ...order,
      });
      if (kv === undefined) return { key: null, revision };
      const { key, createRevision } = kv;
      return { key: { key, createRevision, kv: encodeKeyValueToBytes(kv) }, revision };
    } catch (error) {
      if (!(error instanceof Failure)) throw error;
      yield* this.#options.flows.sleep(RETRY_MS.unavailable);
      return null;
    }
  }

  *#first(
    client: string,
    range: Partial<pb.RangeRequest>,
  ): Flow<{ kv: KeyValue | undefined; revision: number }> {
    const { flows, coordinator, timeoutMs } = this.#options;
    const value = { ...pb.createRangeRequest(), ...range, limit: 1 };
    const txn: pb.TxnRequest = {
      compare: [],
      success: [{ request: { case: "requestRange", value } }],
      failure: [],
    };
    using memory = new CallMemory(this.#options.memory, null, client);
    const job = {
      txn,
      footprint: new Footprint(txn),
      memory,
      request: memory,
      untilMs: flows.nowMs + timeoutMs,
    };
    const { revision, response } = yield* coordinator.readTxn(job, true);
    return { kv: (response.responses[0]!.response!.value as pb.RangeResponse).kvs[0], revision };
  }
}
