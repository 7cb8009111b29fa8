/** What the federation's entries do to keys and leases, in a member or a backup's replay. */
import type { Stores } from "../state/apply/stores.ts";
import { FIRST_REVISION } from "../state/mvcc/types.ts";
import type { Backend } from "../storage/backend/backend.ts";
import { writeLease } from "../storage/schema/leases.ts";
import type { FederatedState, StateHost } from "./state.ts";

/** True if there are keys, leases, users or roles, or ever were keys. */
export function hasData({ store, lessor, authStore }: Stores): boolean {
  return store.currentRevision > FIRST_REVISION || lessor.size > 0 || authStore.revision > 1;
}

/** The part of a `StateHost` that needs only the stores. */
export function storeEffects(
  stores: Stores,
  backend: Backend,
): Pick<StateHost, "backend" | "revision" | "hasData" | "clearCheckpoints"> {
  const { store, lessor } = stores;
  return {
    backend,
    revision: () => store.currentRevision,
    hasData: () => hasData(stores),
    clearCheckpoints: () => {
      for (const slot of lessor.slots()) {
        if (lessor.remainingOf(slot) === 0) continue;
        const id = lessor.idOf(slot);
        // The time is not used, as a lessor that is about to be promoted schedules anew.
        lessor.checkpoint(id, 0, 0);
        writeLease(backend, { id, ttl: lessor.ttlOf(slot), remaining: 0 });
      }
    },
  };
}

/** Sets what apply reads from the stores. Call it whenever the record has changed. */
export function adjustStores({ membership, lessor }: Stores, state: FederatedState): void {
  const { stored, shared, epoch, isPrimary } = state;
  const isAlone = isPrimary && shared!.sites.length === 1 && shared!.witness === undefined;
  membership.hasOtherClusters = stored !== null && !isAlone;
  if (epoch !== undefined) lessor.ttlMinSeconds = epoch.ttlMinSeconds;
}
