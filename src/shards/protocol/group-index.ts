// What a group keeps in memory about its stored keys.

import { IdMap } from "../../base/id-map.ts";
import type { Sliced } from "../../base/sliced.ts";
import { IndexBuilder, reportLeases } from "../../state/mvcc/store/restore.ts";
import type { RestoredIndex } from "../../state/mvcc/store/restore.ts";
import type { LeaseChange } from "../../state/mvcc/types.ts";
import type { Backend } from "../../storage/backend/backend.ts";

/** For one GroupKeys, which takes it over. */
export interface GroupIndex {
  readonly restored: RestoredIndex;
  readonly leases: LeaseKeys;
}

/** Reads all stored changes of a group. @throws DamagedStoreError */
export function* indexing(backend: Backend, hashSeed: number): Sliced<GroupIndex> {
  const builder = new IndexBuilder(hashSeed);
  yield* builder.addAll(backend);
  return yield* finishingIndex(backend, builder);
}

/** The same, if `builder` has seen all stored changes. @throws DamagedStoreError */
export function* finishingIndex(backend: Backend, builder: IndexBuilder): Sliced<GroupIndex> {
  // Other groups have the missing revisions, so every gap counts as explained.
  const restored = yield* builder.finish(Number.POSITIVE_INFINITY);
  const leases = new LeaseKeys();
  yield* reportLeases(backend, restored.index, leases.changed);
  return { restored, leases };
}

/** The ids of the keys that have a lease. The iterators follow later changes. */
export class LeaseKeys {
  readonly #keyIdsByLease = new IdMap<Set<number>>();
  readonly #leaseByKeyId = new Map<number, bigint>();

  all(): Iterable<number> {
    return this.#leaseByKeyId.keys();
  }

  of(lease: bigint): Iterable<number> | undefined {
    return this.#keyIdsByLease.get(lease);
  }

  readonly changed = ({ keyId, lease }: LeaseChange): void => {
    const before = this.#leaseByKeyId.get(keyId);
    if (before === lease) return;
    if (before !== undefined) {
      const keyIds = this.#keyIdsByLease.get(before)!;
      keyIds.delete(keyId);
      if (keyIds.size === 0) this.#keyIdsByLease.delete(before);
      this.#leaseByKeyId.delete(keyId);
    }
    if (lease === 0n) return;
    this.#leaseByKeyId.set(keyId, lease);
    const keyIds = this.#keyIdsByLease.get(lease) ?? new Set<number>();
    this.#keyIdsByLease.set(lease, keyIds.add(keyId));
  };
}
