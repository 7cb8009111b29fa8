// Decides whether anything shows that the tree of a restored store has all restored keys.
//
// The log of such a store lacks these keys. Below the compaction, gaps in the revisions are normal,
// and a bump puts all keys there. So only the tree itself vouches for them, and only between its
// first and its last restored change: a false root keeps one span of the real tree.
//
// A put outside that span needs a later change of its key. Without one, the key was either lost, or
// deleted in a page that was used again. The file cannot tell, whatever the number of such keys is.

import { inOneGo } from "../../base/sliced.ts";
import { byteText } from "../../base/text.ts";
import { KEY_BUCKET } from "../bolt/pages/revision-key.ts";
import type { BucketList } from "./bucket-lists.ts";
import type { DamagedPages } from "./damaged-pages.ts";
import { OtherHistory, SOUGHT_BYTES_MAX } from "./former-cluster.ts";
import { findingLaterPages } from "./later-pages.ts";
import { byRevision, changesOf, type Revision, type SalvagedChange } from "./leaves.ts";
import { treeEndOf } from "./lost-tree.ts";
import { leavesOf } from "./walk.ts";

/** Why a tree with unexplained puts is not proven whole. */
export const UNEXPLAINED_KEYS =
  "the store came from a restore, and free pages have keys that the tree lacks. " +
  "Nothing shows whether they were deleted, lost, or written by the former cluster";

/** The last put of a key in the free pages. */
export interface FreePut extends Revision {
  readonly lease: bigint;
}

/** The puts that the tree lacks without a reason, by `byteText` of the key. */
export type UnexplainedPuts = ReadonlyMap<string, FreePut> | "too many";

/** What a caller knows from the member's log. */
export interface LogFacts {
  /** True if the log shows a restore, which the file may not. */
  readonly isRestored: boolean;
}

/**
 * Searches the file of a restored store. Many sound files have such puts too. A caller with a `log`
 * gets only those up to the compaction, as it can check the later ones. @throws DiskError
 */
export function findUnexplainedPuts(pages: DamagedPages, log: LogFacts | null): UnexplainedPuts {
  const [meta] = pages.metas;
  const last = meta === undefined ? null : treeEndOf(pages, meta);
  const sought = new Map<string, FreePut>();
  if (last === null || pages.checksumsOf(meta!) !== undefined) return sought;
  const { list, revision } = last;
  if (log?.isRestored !== true && new OtherHistory(list, revision).sharedEnd === null)
    return sought;
  const counts = (main: number): boolean =>
    main <= list.compactRevision || (log === null && main > revision);
  // No entry since the restore has made a revision up to this one.
  const sharedEnd = revision - list.index;
  const { first, lastRestored, endsWithBump } = restoredSpanOf(list, sharedEnd);
  // The former cluster may have made these revisions after its snapshot, or the tree has lost them.
  const isBehindTree = (main: number): boolean => lastRestored < main && main <= sharedEnd;
  let soughtBytes = 0;
  forEachChange(list, (change) => {
    const { main, sub, kv } = change;
    if (kv.version === 0 || !counts(main) || soughtBytes > SOUGHT_BYTES_MAX) return;
    const isAfter = main > revision || (isBehindTree(main) && !endsWithBump);
    if (!isAfter && byRevision(change, first) >= 0) return;
    const key = byteText(kv.key);
    const known = sought.get(key);
    if (known === undefined) soughtBytes += key.length;
    if (known === undefined || byRevision(known, change) < 0)
      sought.set(key, { main, sub, lease: kv.lease });
  });
  if (soughtBytes > SOUGHT_BYTES_MAX) return "too many";
  if (sought.size === 0) return sought;
  const explain = (change: SalvagedChange): void => {
    const key = byteText(change.kv.key);
    if (byRevision(sought.get(key) ?? change, change) < 0) sought.delete(key);
  };
  for (const change of changesOfTree(list)) explain(change);
  forEachChange(list, (change) => {
    const { main, isTombstone } = change;
    if (isTombstone && main <= list.compactRevision && !isBehindTree(main)) explain(change);
  });
  return sought;
}

/** The changes for which a tree vouches. */
interface RestoredSpan {
  readonly first: Revision;
  /** The revision of the last change from before the restore; 0 if there is none. */
  readonly lastRestored: number;
  /** True if the empty change of `--bump-revision` follows, which etcdutl adds to the real end. */
  readonly endsWithBump: boolean;
}

function restoredSpanOf(list: BucketList, sharedEnd: number): RestoredSpan {
  const [first = { main: Infinity, sub: 0 }] = changesOfTree(list);
  let lastRestored = 0;
  for (const { main, kv } of changesOfTree(list)) {
    const isBump = kv.key.length === 0;
    if (main > sharedEnd || (isBump && main === sharedEnd))
      return { first, lastRestored, endsWithBump: isBump };
    lastRestored = main;
  }
  return { first, lastRestored, endsWithBump: false };
}

function* changesOfTree({ pages, roots }: BucketList): Generator<SalvagedChange> {
  for (const leaf of leavesOf(pages, roots.get(KEY_BUCKET))) yield* (leaf && changesOf(leaf)) ?? [];
}

/** Visits the changes in all leaves of the file, free or not. */
function forEachChange(list: BucketList, see: (change: SalvagedChange) => void): void {
  const visitor = {
    wants: () => true,
    visit: (_: number, changes: readonly SalvagedChange[]) => {
      for (const change of changes) see(change);
    },
    visitBranch: () => {},
  };
  inOneGo(findingLaterPages(list.pages, { revision: Infinity, index: Infinity }, { visitor }));
}
