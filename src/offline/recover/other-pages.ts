// Checks a store against the leaves that are not part of it. Each of them is true history: it
// shows changes that were made, and its gaps show changes that a compaction has removed.

import { newSpan } from "../../base/span.ts";
import { byteBuffer, byteText } from "../../base/text.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { type KeyState, newKeyState } from "../../state/mvcc/types.ts";
import { byRevision, type Revision, type SalvagedChange } from "../../storage/salvage/leaves.ts";
import { type FreePut, UNEXPLAINED_KEYS } from "../../storage/salvage/restored-keys.ts";
import { leavesIn } from "../../storage/salvage/stitch.ts";
import type { KeyPage } from "../../storage/salvage/survey.ts";
import { storedChanges } from "../snapshot-reader.ts";
import type { Base } from "./base.ts";
import { isClean } from "./copy-base.ts";
import type { Trial } from "./findings.ts";
import type { LookBack } from "./look-back.ts";

/** Bounds the memory for keys whose deletion is still being sought. */
const SOUGHT_KEYS_MAX = 500_000;

function stateAt(store: KvStore, key: Uint8Array, revision: number): KeyState | null {
  const state = newKeyState();
  return store.find(newSpan(key), revision, state) ? state : null;
}

function otherLeaves({ evidence, base }: Trial): KeyPage[] {
  const own = new Set(leavesIn(base.tree));
  return evidence.survey.leaves.filter(
    (leaf) => !own.has(leaf) && leaf.first.main <= base.revision && isClean({ leaf }),
  );
}

/** The revision of the last change of a base's tree up to its compaction; 0 if there is none. */
function lastChangeOf({ survey, tree, compactRevision: revision }: Base): number {
  const leaf = leavesIn(tree).findLast(({ first }) => first.main <= revision);
  return (leaf && survey.changesIn(leaf).findLast(({ main }) => main <= revision)?.main) ?? 0;
}

/**
 * A tree that ends before its compaction could be the mere beginning of the real one. So it must go
 * on with the put of the next entry, and not with the writes of a server that started on it.
 */
export function checkTreeEnd({ evidence, base, findings }: Trial): void {
  const { survey, tree, revision, compactRevision, index } = base;
  const isAnchored = base.list === null && (base.trust === "linked" || base.trust === "intact");
  if (!isAnchored || lastChangeOf(base) >= compactRevision) return;
  const goesOn = leavesIn(tree)
    .filter(({ first, last }) => first.main <= revision + 1 && revision < last.main)
    .some((leaf) =>
      survey.changesIn(leaf).some(({ kv }) => evidence.puts.firstEntryOf(kv) === index + 1),
    );
  if (!goesOn) findings.refute("tree", "the tree ends before its compaction, and may lack its end");
}

/** Above the compaction, each update and deletion must follow the previous version of its key. */
export function checkVersions({ base, state: { store }, findings }: Trial): void {
  const cursor = store.newChangeCursor();
  cursor.seek(base.compactRevision + 1, 0);
  for (const { isDeletion, kv } of storedChanges(cursor)) {
    const before = stateAt(store, kv.key, kv.modRevision - 1);
    const fits = isDeletion ? before !== null : kv.version === (before?.version ?? 0) + 1;
    // An earlier operation of the same transaction may have written the key.
    if (
      !fits &&
      (cursor.sub === 0 ||
        (before === null && kv.version > 1 && kv.createRevision < kv.modRevision))
    )
      findings.refute("tree", "a change does not follow the previous version of its key", kv.key);
  }
}

/** Before the replay: no other leaf may have a later change of a key than the base has. */
export function checkLostChanges(trial: Trial, lookBack: LookBack): void {
  const { evidence, base, state, findings } = trial;
  const sought = new Map<string, number>();
  const deleted = new Map<string, number>();
  const first = base.tree?.page.first ?? { main: Infinity, sub: 0 };
  // A change of the previous commit can only be gone if a change in one of the two has replaced it.
  const isLastCommit = base.trust === "intact" && base.survey === evidence.survey;
  const previous = new Set(leavesIn(isLastCommit ? evidence.commits[1]!.tree : null));
  // No link shows that the tree is whole between its last change and its compaction.
  const end = base.trust === "intact" || base.trust === "linked" ? lastChangeOf(base) : Infinity;
  const isInGap = (from: number, to = from): boolean =>
    Math.max(from, end + 1) <= Math.min(to, base.compactRevision);
  for (const leaf of otherLeaves(trial)) {
    const mustBeExplained =
      base.trust === "linked" || previous.has(leaf) || isInGap(leaf.first.main, leaf.last.main);
    for (const change of evidence.survey.changesIn(leaf)) {
      const { main, kv } = change;
      if (main > base.revision || kv.key.length === 0) continue;
      const live = stateAt(state.store, kv.key, base.revision);
      if (live !== null && live.modRevision >= main) continue;
      if (!change.isTombstone && isOfLaterStart(trial, change)) findings.hasTwoHistories = true;
      else if (live !== null)
        findings.refute("tree", "keys lack a change that another page has", kv.key);
      else if (!mustBeExplained) continue;
      else if (sought.size >= SOUGHT_KEYS_MAX)
        findings.doubt("tree", "other pages have too many keys to look for their deletions");
      else if (change.isTombstone) deleted.set(byteText(kv.key), main);
      // Any other change may have been deleted and compacted before the log began.
      else if (
        previous.has(leaf) ||
        isInGap(main) ||
        byRevision(change, first) < 0 ||
        main >= evidence.firstLoggedRevision(base)
      ) {
        const isExplained =
          (kv.lease !== 0n && !state.lessor.has(kv.lease)) || lookBack.explainsAbsence(kv.key);
        if (!isExplained) sought.set(byteText(kv.key), main);
      }
    }
  }
  if (sought.size === 0) return;
  for (const { kv } of storedChanges(state.store.newChangeCursor()))
    sought.delete(byteText(kv.key));
  for (const [key, main] of sought) {
    if ((deleted.get(key) ?? 0) < main)
      findings.refute("tree", "keys that another page has are missing", byteBuffer(key));
  }
}

/** Before the replay: a restored key that only free pages have needs a reason for its absence. */
export function checkRestoredKeys(trial: Trial, lookBack: LookBack): void {
  const { evidence, base, state, findings } = trial;
  if (base.trust === "exact" || base.trust === "salvaged") return;
  const puts = evidence.unexplainedPuts;
  const isExplained = ([name, { lease }]: [string, FreePut]): boolean =>
    (lease !== 0n && !state.lessor.has(lease)) || lookBack.explainsAbsence(byteBuffer(name));
  if (puts === "too many" || ![...puts].every(isExplained))
    findings.doubt("tree", UNEXPLAINED_KEYS);
}

/** True for an old revision whose put came only after the base, and after a restart. */
function isOfLaterStart({ evidence, base }: Trial, { kv }: SalvagedChange): boolean {
  const { run, index } = base;
  return run.termAt(evidence.puts.firstEntryOf(kv)) > run.termAt(index + 1);
}

/** After the replay has passed all compactions: no key may live on in a change that one removed. */
export function checkSurvivors(trial: Trial): void {
  const {
    evidence,
    state: { store },
    findings,
  } = trial;
  const cursor = store.newChangeCursor();
  const checkGap = (after: Revision, before: Revision): void => {
    cursor.seek(after.main, after.sub + 1);
    for (const { kv } of storedChanges(cursor)) {
      if (byRevision(cursor, before) >= 0) return;
      const live = stateAt(store, kv.key, store.currentRevision);
      if (live?.modRevision !== cursor.main || live.sub !== cursor.sub) continue;
      findings.refute("tree", "keys that a compaction removed are still there", kv.key);
      if (findings.survivors.size < SOUGHT_KEYS_MAX)
        findings.survivors.set(byteText(kv.key), cursor.main);
    }
  };
  for (const leaf of otherLeaves(trial)) {
    const changes = evidence.survey.changesIn(leaf);
    if (findings.hasTwoHistories && changes.some((change) => isOfLaterStart(trial, change)))
      continue;
    for (let at = 1; at < changes.length; at++) checkGap(changes[at - 1]!, changes[at]!);
  }
}

/** After the replay: each key that a later change updates must exist, if it was created by now. */
export function checkLaterChanges({
  evidence: { survey },
  state: { store },
  findings,
}: Trial): void {
  const revision = store.currentRevision;
  for (const leaf of survey.leaves) {
    if (leaf.last.main <= revision || !isClean({ leaf })) continue;
    for (const { main, kv } of survey.changesIn(leaf)) {
      if (main <= revision || kv.version === 0 || kv.createRevision > revision) continue;
      const live = stateAt(store, kv.key, revision);
      if (live?.createRevision !== kv.createRevision || live.version >= kv.version)
        findings.refute("tree", "keys that later changes update are missing", kv.key);
    }
  }
}
