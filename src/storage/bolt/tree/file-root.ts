import type { BackendRoot } from "../../backend/backend.ts";
import type { PageStore } from "../pages/page-store.ts";
import { BucketTrees } from "./bucket-trees.ts";
import type { RevisionBranches } from "./revision-branches.ts";
import type { TreeRoot } from "./tree-cursor.ts";

/** A point-in-time view of the trees. Its pages are pinned until it is closed. */
export class FileRoot extends BucketTrees implements BackendRoot {
  readonly #store: PageStore;
  #pin: number | null;

  constructor(store: PageStore, trees: ReadonlyMap<string, TreeRoot>, branches: RevisionBranches) {
    super(store, trees, branches);
    this.#store = store;
    this.#pin = store.pin();
  }

  close(): void {
    if (this.#pin === null) return;
    this.#store.unpin(this.#pin);
    this.#pin = null;
  }
}
