import type { Sliced } from "../../base/sliced.ts";
import { compareSpans, newSpan } from "../../base/span.ts";
import { NO_SLOT } from "../lease/lease-table.ts";
import type { Lessor } from "../lease/lessor.ts";
import type { KvStore } from "../mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import type { LeaseCheckpointRequest, LeaseGrantRequest } from "../../proto/gen/etcdserverpb.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { removeLease, writeLease } from "../../storage/schema/leases.ts";
import type { RequestError } from "../kv/errors.ts";
import { SlicedSort } from "../kv/range/sliced-sort.ts";
import { STEP_KEYS } from "../kv/steps.ts";

/** Keys deleted per step. Deleting a key costs several times as much as reading it. */
const STEP_DELETIONS = 100;

export interface LeaseEntriesOptions {
  readonly clock: Clock;
  readonly store: KvStore;
  readonly backend: Backend;
  readonly lessor: Lessor;
  readonly events: LeaseEvents;
}

/** Callbacks for applied lease entries. */
export interface LeaseEvents {
  /** A lease was granted. */
  onLeaseGranted(ttlSeconds: number): void;
  /** A lease was revoked and its keys were deleted. */
  onLeaseRevoked(id: bigint): void;
  /** True when the cluster's version allows stored checkpoints (etcd: from 3.6 on). */
  storesCheckpoints(): boolean;
}

/** A lease that was granted. */
export interface GrantedLease {
  readonly id: bigint;
  /** Seconds. */
  readonly ttl: number;
}

/** Applies lease entries. The lessor, the `lease` bucket and the keys change together. */
export class LeaseEntries {
  readonly #options: LeaseEntriesOptions;

  constructor(options: LeaseEntriesOptions) {
    this.#options = options;
  }

  grant(request: LeaseGrantRequest): GrantedLease | RequestError {
    const { lessor, clock, backend, events } = this.#options;
    const slot = lessor.grant(request.id, request.ttl, clock.monotonicMs());
    if (typeof slot === "string") return slot;
    const ttl = lessor.ttlOf(slot);
    writeLease(backend, { id: request.id, ttl, remaining: 0 });
    events.onLeaseGranted(ttl);
    return { id: request.id, ttl };
  }

  /**
   * Deletes the lease and its keys, in key order and in one revision. Returns the resulting
   * revision.
   */
  *revokeInSteps(id: bigint): Sliced<number | RequestError> {
    const { lessor, store, backend, events } = this.#options;
    const slot = lessor.find(id);
    if (slot === NO_SLOT) return "leaseNotFound";
    lessor.beginRevoke(slot);
    const keyIds = yield* sortedKeysOf(lessor, slot, store);
    const key = newSpan();
    store.begin();
    for (let at = 0; at < keyIds.length; at += 1) {
      // Deleting other keys does not invalidate this key's id.
      store.keyOf(keyIds[at]!, key);
      store.delete(key);
      if ((at + 1) % STEP_DELETIONS === 0) yield;
    }
    store.counts.deletes += keyIds.length;
    if (keyIds.length > 1) store.counts.txns += 1;
    // This goes into the same batch as the deletes: no commit happens inside an entry.
    removeLease(backend, id);
    lessor.endRevoke(slot);
    const revision = store.end();
    events.onLeaseRevoked(id);
    return revision;
  }

  /** Stores the remaining time of leases; those that were revoked meanwhile are skipped. */
  checkpoint({ checkpoints }: LeaseCheckpointRequest): void {
    const { lessor, backend, clock, events } = this.#options;
    const nowMs = clock.monotonicMs();
    const isStored = events.storesCheckpoints();
    for (const { id, remainingTTL } of checkpoints) {
      const slot = lessor.checkpoint(id, remainingTTL, nowMs);
      if (slot === NO_SLOT || !isStored) continue;
      writeLease(backend, { id, ttl: lessor.ttlOf(slot), remaining: lessor.remainingOf(slot) });
    }
  }
}

/**
 * Returns the ids of the lease's keys in key order. Needs eight bytes per key, because the keys are
 * not copied. The store must not be written to until it finishes.
 */
function* sortedKeysOf(lessor: Lessor, slot: number, store: KvStore): Sliced<Uint32Array> {
  const ids = new Uint32Array(lessor.keyCountOf(slot));
  let id = lessor.firstKeyOf(slot);
  for (let at = 0; at < ids.length; at += 1) {
    ids[at] = id;
    id = lessor.keyAfter(id);
    if ((at + 1) % STEP_KEYS === 0) yield;
  }
  const x = newSpan();
  const y = newSpan();
  const sort = new SlicedSort(ids, (idX, idY) => {
    store.keyOf(idX, x);
    store.keyOf(idY, y);
    return compareSpans(x, y);
  });
  while (!sort.step(STEP_KEYS)) yield;
  return sort.order;
}
