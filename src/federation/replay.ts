import type { Sliced } from "../base/sliced.ts";
import { FEDERATION } from "../proto/features.ts";
import type { Entry } from "../raft/types.ts";
import type { ApplyHook, RunEntry } from "../state/apply/results.ts";
import type { Stores } from "../state/apply/stores.ts";
import type { Backend, BackendReader } from "../storage/backend/backend.ts";
import { readSettings } from "../storage/schema/settings.ts";
import { queueSizeIn, readStored } from "./records.ts";
import { FederatedState, isPrimary } from "./state.ts";
import { adjustStores, storeEffects } from "./store-effects.ts";

const ignore = (): void => {};

/** The data of an entry, in no log, that makes a `ReplayRouter` apply a standby's queue. */
export const RELEASE_QUEUE: Uint8Array = Uint8Array.of(0);

/**
 * The number of requests in a standby's database that its keys do not show, and that the primary
 * may have acknowledged. A primary has acknowledged nothing in its own queue. @throws ProtoError
 */
export function countQueued(reader: BackendReader): number {
  const stored = readSettings(reader).features.includes(FEDERATION) ? readStored(reader) : null;
  return stored === null || isPrimary(stored) ? 0 : queueSizeIn(reader);
}

/**
 * Applies the log of a cluster that may be in a federation, to restore a backup. One entry can hold
 * many requests, so those after `lastRevision` are left out. The federation's record is not saved,
 * as a restored cluster is in none.
 */
export class ReplayRouter implements Pick<ApplyHook, "applyEntry"> {
  readonly #stores: Stores;
  readonly #state: FederatedState;
  readonly #lastRevision: number;
  #isEnabled: boolean;

  constructor(stores: Stores, backend: Backend, lastRevision: number) {
    this.#stores = stores;
    this.#lastRevision = lastRevision;
    this.#state = new FederatedState({
      ...storeEffects(stores, backend),
      clusterId: 0n,
      applying: ignore,
      refused: ignore,
      progressed: ignore,
      promised: ignore,
      intended: ignore,
      bump: (amount) => this.#isOver || stores.store.bumpRevision(amount),
      changed: () => adjustStores(stores, this.#state),
    });
    this.#isEnabled = stores.membership.features.includes(FEDERATION);
    if (this.#isEnabled) this.#state.load();
    adjustStores(stores, this.#state);
  }

  /** True once the cluster has replaced its database by a seed. The replay cannot go on then. */
  get wasSeeded(): boolean {
    return this.#state.isBlocked;
  }

  /** As `countQueued`, after the entries so far. */
  get queued(): number {
    const { stored, queue } = this.#state;
    return stored === null || isPrimary(stored) ? 0 : queue.size;
  }

  *applyEntry(entry: Entry, run: RunEntry): Sliced<void> {
    const isOver = (): boolean => this.#isOver;
    function* runRequest(request: Uint8Array): Sliced<void> {
      if (!isOver()) yield* run(entry, request);
    }
    if (entry.data === RELEASE_QUEUE) return yield* this.#state.releaseAll(runRequest);
    yield* this.#state.apply(entry.index, entry.term, entry.data, runRequest);
    if (this.#stores.membership.features.includes(FEDERATION) === this.#isEnabled) return;
    this.#isEnabled = !this.#isEnabled;
    this.#state.erase();
  }

  get #isOver(): boolean {
    return this.#stores.store.currentRevision >= this.#lastRevision;
  }
}
