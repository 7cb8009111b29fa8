// The keys of locks and elections, read from the groups.

import { newSpan } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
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

  constructor(options: ShardLockStoreOptions) {
    this.#options = options;
  }

  find(...[key, done, failed]: Parameters<LockStore["find"]>): void {
    this.#options.flows.run(this.#first({ key }), (outcome) => {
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
    return {
      step: () => {
        if (result !== null) return result;
        result = "waiting";
        this.#options.flows.run(this.#oldest(prefix), (outcome) => {
          if (!(outcome instanceof Failure)) end(outcome);
        });
        return result;
      },
      discard: () => void (result = null),
      close: () => void (isClosed = true),
    };
  }

  /** Returns null, after a pause, if the read has failed. Fails only when the member stops. */
  *#oldest(prefix: Uint8Array): Flow<Oldest | null> {
    const order = { sortOrder: SortOrder.ascend, sortTarget: SortTarget.create };
    try {
      const { kv, revision } = yield* this.#first({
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

  *#first(range: Partial<pb.RangeRequest>): Flow<{ kv: KeyValue | undefined; revision: number }> {
    const { flows, coordinator, timeoutMs } = this.#options;
    const value = { ...pb.createRangeRequest(), ...range, limit: 1 };
    const txn: pb.TxnRequest = {
      compare: [],
      success: [{ request: { case: "requestRange", value } }],
      failure: [],
    };
    using memory = new CallMemory(this.#options.memory, null);
    const job = { txn, footprint: new Footprint(txn), memory, untilMs: flows.nowMs + timeoutMs };
    const { revision, response } = yield* coordinator.readTxn(job, true);
    return { kv: (response.responses[0]!.response!.value as pb.RangeResponse).kvs[0], revision };
  }
}
