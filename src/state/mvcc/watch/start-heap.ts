import { Heap } from "../../../base/heap.ts";

/** A watcher or lock waiter that is ordered by the revision `from`. */
export interface Starter {
  readonly from: number;
  /** Index in the heap, maintained by the heap; -1 outside it. */
  place: number;
}

/** A heap ordered by `from`, lowest first, from which any element can be removed in O(log n). */
export class StartHeap<T extends Starter> extends Heap<T> {
  constructor() {
    super(byRevision, setPlace);
  }

  /** `item` must be in this heap. */
  remove(item: T): void {
    this.removeAt(item.place);
  }
}

function byRevision(a: Starter, b: Starter): number {
  return a.from - b.from;
}

function setPlace(item: Starter, index: number): void {
  item.place = index;
}
