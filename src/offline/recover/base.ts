import type { BucketList } from "../../storage/salvage/bucket-lists.ts";
import type { Tree } from "../../storage/salvage/stitch.ts";
import type { KeyPage, Survey } from "../../storage/salvage/survey.ts";
import type { Run } from "./run.ts";

/**
 * A claim to be checked: after the entry `index`, the store had the changes of `tree` up to
 * `revision`.
 */
export interface Base {
  /** Names it in the report. */
  readonly source: string;
  /**
   * Why its pages are believed to belong together.
   * - "exact": checksums or a digest cover them, or there are none;
   * - "intact": they are of the last commit of a file without any sign of a lost write;
   * - "linked": their links fit, in a file that has lost writes;
   * - "salvaged": they do not, and the result is partial.
   */
  readonly trust: "exact" | "intact" | "linked" | "salvaged";
  readonly survey: Survey;
  readonly tree: Tree | null;
  readonly index: number;
  readonly revision: number;
  /** Its history has no gaps above this revision. */
  readonly compactRevision: number;
  /** The other buckets at `index`. Null if an anchor gave the index, and for the empty store. */
  readonly list: BucketList | null;
  /** The entries around `index`. It may be empty. */
  readonly run: Run;
  /** The last entry to apply. Invariant: index <= end <= run.last. */
  readonly end: number;
  /** True if nothing shows that `tree` is as new as `index`. */
  readonly mayLag?: boolean;
  /** True for a snapshot that the user gave, which may be of another history. */
  readonly isGiven?: boolean;
  /** For a salvaged base: see `findFork` and `foreignLeaves`. */
  readonly other?: { readonly fork: number; readonly leaves: ReadonlyMap<KeyPage, number> };
}

/** True if a list was written between the start of the base's run and its end, in that history. */
export function isWithin({ index, term }: BucketList, { run, end }: Base): boolean {
  return (
    run.reaches(index) &&
    index <= end &&
    (index < run.first || term === 0 || term === run.termAt(index))
  );
}
