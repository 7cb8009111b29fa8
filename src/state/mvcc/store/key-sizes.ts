import type { Sliced } from "../../../base/sliced.ts";
import { type ByteSpan, compareSpans, copyOfSpan, newSpan } from "../../../base/span.ts";
import { type ChangePlace, isTombstone } from "../index/history.ts";
import type { KeyIndex } from "../index/key-index.ts";
import type { TreePlace } from "../index/ordered-keys.ts";

/** The work of one step, in changes: well below a millisecond. */
const STEP_CHANGES = 32_768;
/** A visit of a key costs about as much as adding up this many of its changes. */
const KEY_COST_CHANGES = 32;

/** Some stored changes of one key. The object and its key are valid only during the visit. */
export interface KeySize {
  readonly key: ByteSpan;
  changes: number;
  /** How many of them are deletions. */
  tombstones: number;
  /** True if the oldest change of the key is among them, and is a deletion. */
  beginsWithTombstone: boolean;
  /** The sum of their encoded KeyValues. */
  bytes: number;
  /** The revision at which the key was created, or at which it was deleted if it is gone. */
  sinceRevision: number;
}

/**
 * Visits the stored changes up to `revision`, by key and in key order, from the index alone.
 * Deleted keys are included. A key with a long history is visited in several parts. A change that
 * a compaction removes meanwhile may be included or not.
 */
export function* visitKeySizes(
  index: KeyIndex,
  revision: number,
  visit: (size: KeySize) => void,
): Sliced<void> {
  const { tree, records } = index;
  const size: KeySize = {
    key: newSpan(),
    changes: 0,
    tombstones: 0,
    beginsWithTombstone: false,
    bytes: 0,
    sinceRevision: 0,
  };
  const place: TreePlace = { leaf: 0, at: 0 };
  // The next step begins at this key, of which the changes up to `unvisited` are left.
  let next = newSpan();
  let unvisited = revision;
  for (tree.seek(next, place); place.leaf !== 0; tree.seek(next, place)) {
    for (let left = STEP_CHANGES; left > 0; left -= KEY_COST_CHANGES + size.changes) {
      if (place.leaf === 0) return;
      const record = tree.leaves.slot(place.leaf, place.at++);
      tree.settle(place);
      index.keyOf(record, size.key);
      const isResumed = left === STEP_CHANGES && compareSpans(size.key, next) === 0;
      unvisited = addUp(index, record, isResumed ? unvisited : revision, size);
      size.sinceRevision = records.create(record) || records.mod(record);
      if (size.changes > 0) visit(size);
    }
    next = newSpan(copyOfSpan(size.key));
    yield;
  }
}

/**
 * Fills `out` with the record's changes up to `revision`, the newest first, for at most one step.
 * Returns the newest revision that it has left out, or 0.
 */
function addUp(index: KeyIndex, record: number, revision: number, out: KeySize): number {
  const { records, history } = index;
  let lastRevision = records.mod(record);
  out.changes = lastRevision <= revision ? 1 : 0;
  out.tombstones = index.isLive(record) ? 0 : out.changes;
  out.beginsWithTombstone = out.tombstones > 0;
  out.bytes = out.changes * records.size(record);
  const place: ChangePlace = { block: 0, at: 0 };
  if (!history.findAt(records.older(record), revision, place)) return 0;
  do {
    const main = history.main(place.block, place.at);
    out.beginsWithTombstone = false;
    if (out.changes >= STEP_CHANGES && main < lastRevision) return main;
    lastRevision = main;
    out.changes += 1;
    out.beginsWithTombstone = isTombstone(history.flags(place.block, place.at));
    if (out.beginsWithTombstone) out.tombstones += 1;
    out.bytes += history.size(place.block, place.at);
  } while (history.stepOlder(place));
  return 0;
}
