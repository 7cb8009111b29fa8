// Copies what is intact in a damaged snapshot or database into a well-formed file, so that the
// ordinary readers need not know about damage. The copy has gaps, and no member may start from it.

import { newSpan } from "../../base/span.ts";
import { byteText } from "../../base/text.ts";
import type { FileId } from "../../platform/disk.ts";
import type { KeyValue } from "../../proto/gen/mvccpb.ts";
import {
  KEY_BUCKET,
  readRevisionKey,
  REVISION_BYTES,
  writeRevisionKey,
} from "../bolt/pages/revision-key.ts";
import type { DamagedPages, OpenFile } from "./damaged-pages.ts";
import { DatabaseWriter } from "./database-writer.ts";
import { findChanges } from "./find-changes.ts";
import { lostTreeProblem } from "./lost-tree.ts";
import { Survey } from "./survey.ts";
import { type Pair, pairsOf } from "./leaves.ts";
import type { Copy } from "./merge.ts";
import { bucketsOf, leavesOf, type Root } from "./walk.ts";

/** The keys in the bucket `meta` that hold the revision of the last compaction. */
const COMPACTION_MARKS = ["finishedCompactRev", "scheduledCompactRev"];

/** What to copy, and where to. */
export interface Salvage {
  /** Tells from its format that a value is damaged, and is left out. It sees the oldest first. */
  readonly isDamagedValue: (kv: KeyValue) => boolean;
  readonly onProgress: (stage: "searching" | "copying", done: number, total: number) => void;
  readonly source: OpenFile;
  /** An empty file on the source's disk. */
  readonly target: FileId;
}

/** The number of changes in the copy, and the revision of the last one. */
export interface Salvaged {
  readonly changes: number;
  readonly revision: number;
}

/** The intact pairs of a small bucket. */
interface Bucket {
  readonly pairs: readonly Pair[];
  readonly isComplete: boolean;
}

function readBucket(pages: DamagedPages, root: Root | undefined): Bucket {
  const leaves = [...leavesOf(pages, root)];
  const pairs = leaves.flatMap((leaf) => (leaf === null ? [] : pairsOf(leaf)));
  return { pairs: pairs.filter(({ isBucket }) => !isBucket), isComplete: !leaves.includes(null) };
}

function isMark({ key }: Pair): boolean {
  return COMPACTION_MARKS.includes(byteText(key));
}

/** −1 if there was no compaction, and Infinity if its revision is lost. */
function compactRevisionOf({ pairs, isComplete }: Bucket): number {
  if (!isComplete) return Infinity;
  const marks = pairs.filter(isMark).map(({ value }) => readRevisionKey(newSpan(value)));
  return Math.max(-1, ...marks.map((mark) => mark?.main ?? Infinity));
}

/** A store is at least at the revision of its marks, so none may be above the last change. */
function withMarksUpTo(pairs: readonly Pair[], lastRevision: number): Pair[] {
  return pairs.flatMap((pair) => {
    if (!isMark(pair)) return [pair];
    const mark = readRevisionKey(newSpan(pair.value));
    if (mark === null) return [];
    const value = new Uint8Array(REVISION_BYTES);
    writeRevisionKey(value, Math.min(mark.main, lastRevision), 0);
    return [{ ...pair, value }];
  });
}

/**
 * Writes a database with the intact changes, alarms, members and metadata of `source`. It holds
 * some 200 bytes of memory for each leaf. @throws DiskError
 */
export function salvage({ source, target, isDamagedValue, onProgress }: Salvage): Salvaged {
  const survey = new Survey(source, {
    onProgress: (done, total) => onProgress("searching", done, total),
  });
  const { pages } = survey;
  const rootLeaves = [...leavesOf(pages, pages.metas[0]?.rootPage)];
  const roots = new Map(rootLeaves.flatMap((leaf) => (leaf === null ? [] : bucketsOf(leaf))));
  const bucket = (name: string): Bucket => readBucket(pages, roots.get(name));
  const metadata = bucket("meta");
  const compactRevision = compactRevisionOf(metadata);

  const writer = new DatabaseWriter(source.disk, target, pages.pageBytes);
  let count = 0;
  let lastRevision = 1;
  let shownPage = 0;
  const root = lostTreeProblem(survey) === null ? roots.get(KEY_BUCKET) : undefined;
  const rejects = ({ change }: Copy): boolean => isDamagedValue(change.kv);
  for (const { change } of findChanges({ survey, root, compactRevision, rejects })) {
    if (writer.endPage > shownPage) {
      shownPage = writer.endPage;
      onProgress("copying", Math.min(shownPage, pages.endPage), pages.endPage);
    }
    writer.addChange(change);
    count++;
    lastRevision = change.main;
  }
  writer.finish([
    ["alarm", bucket("alarm").pairs],
    ["members", bucket("members").pairs],
    ["meta", withMarksUpTo(metadata.pairs, lastRevision)],
  ]);
  return { changes: count, revision: lastRevision };
}
