import type { Backend, ChangeBatch } from "../../../storage/backend/backend.ts";
import type { KeyIndex } from "../index/key-index.ts";
import type { PageCounts } from "./page-counts.ts";

/** What cursors, measures and jobs need from the store that made them. */
export interface StoreData {
  readonly backend: Backend;
  readonly index: KeyIndex;
  readonly pageCounts: PageCounts;
  readonly currentRevision: number;
  /** Scratch batch shared by all cursors, valid within one call. */
  readonly batch: ChangeBatch;
  /** Below this revision reads may miss changes that were compacted away. */
  readonly removedBelow: number;
}
