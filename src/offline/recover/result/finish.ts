// Makes the database of an attempt fit for the program on top, and finds out what it lacks.

import { byteBuffer } from "../../../base/text.ts";
import { newSpan } from "../../../base/span.ts";
import type { KeyValue } from "../../../proto/gen/mvccpb.ts";
import { OfflineState } from "../../../state/apply/offline-state.ts";
import { BlockingDisk } from "../../../storage/restore/blocking-disk.ts";
import { addLease, contentsOf, settle, type Workplace } from "../attempt.ts";
import type { Evidence } from "../evidence.ts";
import type { Trial } from "../findings.ts";
import { keyAt } from "../look-back.ts";
import type { AffectedKey, DanglingReference } from "../report.ts";
import { changesAuth, isSame } from "../requests.ts";
import type { BaseSearch, Result } from "../search.ts";
import { BLOCK_BYTES } from "../values/long-values.ts";
import { AffectedKeys } from "./affected.ts";
import { otherHistoryOf } from "./describe.ts";
import { LastWrites } from "./last-writes.ts";
import { LaterTraces } from "./later-traces.ts";
import { type LatestTime, LiveObjects } from "./objects.ts";
import { findReplacements, type Replacement } from "./replacements.ts";
import { hasUndatedWrites } from "./undated-writes.ts";

/** An operator can look at this many keys, so they are always listed. */
const DOUBTED_KEYS_MIN = 100;

/** A result as it would be written. */
export interface Finished extends Result {
  /** The old store's revision that it reaches. Each replaced value adds one to its own. */
  readonly storedRevision: number;
  /** The highest revision of which the files have a trace. */
  readonly newestRevision: number;
  readonly affected: readonly AffectedKey[];
  readonly isAffectedComplete: boolean;
  readonly dangling: readonly DanglingReference[];
  /** The times in its objects, and those in the writes that it lacks. */
  readonly time: LatestTime;
  readonly laterTime: LatestTime;
  /** True if the last of the writes that it lacks may be much later than `laterTime`. */
  readonly endsUndated: boolean;
  /** The values that did not decode, and that it no longer has. */
  readonly removed: readonly KeyValue[];
  readonly hasLostUsers: boolean;
  /** True if the log has filled no hole, because it may be of another history. */
  readonly hasForeignLog: boolean;
  readonly encryptedValues: number;
}

/** Changes the file of `result`, or makes a new one. @throws DiskError */
export function finish(place: Workplace, search: BaseSearch, result: Result): Finished {
  const { world, evidence, progress } = place;
  const disk = new BlockingDisk(world.disk);
  const state = new OfflineState({ disk, path: result.path }, world.hashSeed);
  const trial = { evidence, base: result.base, state, findings: result.findings };
  let copies: [string, Replacement][];
  try {
    progress.show("decoding the objects", 0, 1);
    const objects = new LiveObjects(state.store);
    const replacements = findReplacements(evidence, objects, search.givenPages);
    copies = [...replacements].filter(([, { intact, isConfirmed }]) => intact && !isConfirmed);
    if (copies.length === 0 || result.intactCopies.size > 0)
      return mend(trial, result, { search, disk, objects, replacements });
  } finally {
    disk.settle();
    if (state.backend.isIdle) state.backend.close();
  }
  const intactCopies = new Map(copies.map(([name, { intact }]) => [name, intact!]));
  const again = search.again(result, intactCopies);
  world.disk.unlinkSync(result.path);
  return finish(place, search, again);
}

interface Mending {
  readonly search: BaseSearch;
  readonly disk: BlockingDisk;
  readonly objects: LiveObjects;
  readonly replacements: ReadonlyMap<string, Replacement>;
}

function mend(trial: Trial, result: Result, mending: Mending): Finished {
  const { evidence, state, findings } = trial;
  const { store } = state;
  const { index, term, revision } = result.contents;
  const affected = new AffectedKeys();
  const removed = replaceDamaged(trial, mending, affected);
  const mayHaveHoles = !findings.isProven("tree");
  const end = mayHaveHoles ? mending.search.fork : Infinity;
  const hasLaterEntries = evidence.log.runs.some(({ lastWrite }) => lastWrite > index);
  const lastWrites = mayHaveHoles || hasLaterEntries ? new LastWrites(evidence, end) : null;
  const hasForeignLog = mayHaveHoles && isForeignLog(evidence, lastWrites!);
  if (hasForeignLog)
    findings.doubt("history", "the log may be of another history, so it has filled no hole");
  const isFilled = mayHaveHoles && !hasForeignLog;
  const isOneHistory =
    !hasForeignLog &&
    !findings.hasTwoHistories &&
    !evidence.log.ignoresEntries &&
    // The free pages of a restored file may have later changes of the former cluster.
    !evidence.log.beginsWithRestore &&
    otherHistoryOf(evidence, mending.search, result) === null;
  if (isFilled) fillFromLog(trial, lastWrites!, affected);
  // The tombstones and the gaps of another history say nothing about this one.
  if (isFilled && isOneHistory) dropDeleted(trial, lastWrites!, affected);
  const isChanged = store.currentRevision > revision;
  if (isChanged) {
    // No damaged value may remain in the history.
    store.compact(store.currentRevision);
    settle(state, mending.disk);
    state.committer.commit();
  }
  const objects = isChanged ? new LiveObjects(store) : mending.objects;
  if (removed.length === 0)
    findings.doubt("objects", `${objects.decodedCount} objects decode, which proves no value`);
  const later = new LaterTraces(trial, objects, affected);
  later.comparePages(revision);
  if (lastWrites !== null) later.compareLog(lastWrites, mayHaveHoles ? 0 : index);
  for (const name of objects.suspects()) {
    const kv = keyAt(store, byteBuffer(name))!;
    if (evidence.puts.firstEntryOf(kv) === 0) affected.add(name, "doubtful", false, kv.modRevision);
  }
  listDoubts(trial, result, affected);
  const isComplete = knowsAllChanges(trial, result, later.revisions);
  if (!isComplete || !isOneHistory) affected.doubtLaterWrites();
  const logged = lastWrites?.newestRevision ?? 0;
  return {
    ...result,
    contents: contentsOf(state, index, term),
    storedRevision: isFilled ? Math.max(revision, logged) : revision,
    newestRevision: Math.max(evidence.newestRevision, logged),
    affected: affected.list(),
    isAffectedComplete: !affected.isCut && isComplete,
    dangling: objects.dangling(),
    time: objects.time,
    laterTime: later.time,
    endsUndated: objects.time.ofAnyMs !== null && hasUndatedWrites(trial, result.contents),
    removed,
    hasLostUsers:
      mayHaveHadAuth(trial) && !findings.isProven("users") && !state.authStore.isEnabled,
    hasForeignLog,
    encryptedValues: objects.encryptedCount,
  };
}

/** With authentication on, each put in the log names its user. */
function mayHaveHadAuth({ evidence, findings }: Trial): boolean {
  const { log, puts, newestIndex } = evidence;
  if (findings.hasOutrunUsers || log.runs.some((run) => run.authRevisions[0])) return true;
  const hasUsers = log.runs.some(({ events }) =>
    events.some(({ request }) => changesAuth(request)),
  );
  const wasOff = !puts.isEmpty && !hasUsers && log.runs.at(-1)!.last >= newestIndex;
  return findings.hasLostUsers && !wasOff;
}

/** Only an anchor shows that the log and the stored changes belong together. */
function isForeignLog({ survey, puts }: Evidence, writes: LastWrites): boolean {
  const hasBoth = survey.leaves.length > 0 && writes.byKey.size > 0;
  return writes.hasOtherHistory || (hasBoth && puts.anchors().next().done === true);
}

/** Puts or deletes a key, at a new revision. */
function write(
  { state }: Trial,
  key: Uint8Array,
  put: Pick<KeyValue, "value" | "lease"> | null,
): void {
  const { store, lessor } = state;
  if (put !== null && put.lease !== 0n && !lessor.has(put.lease)) addLease(state, put.lease);
  store.begin();
  if (put === null) store.delete(newSpan(key));
  else store.put(newSpan(key), newSpan(put.value), put.lease);
  store.end();
}

/** Takes an older version of each damaged value, or leaves its key out. Returns those values. */
function replaceDamaged(
  trial: Trial,
  { replacements, objects }: Mending,
  affected: AffectedKeys,
): KeyValue[] {
  const removed: KeyValue[] = [];
  for (const [name, { damaged, isConfirmed, older }] of replacements) {
    if (isConfirmed) {
      affected.add(name, "undecodable", true, damaged.modRevision);
      continue;
    }
    trial.findings.refute("objects", "some objects of Kubernetes do not decode");
    write(trial, damaged.key, older && { value: older.value, lease: damaged.lease });
    affected.add(name, older === null ? "leftOut" : "olderVersion", true, damaged.modRevision);
    const home = objects.homes.get(name);
    if (home !== undefined) {
      const exists = keyAt(trial.state.store, byteBuffer(home)) !== null;
      affected.add(home, exists ? "outdated" : "missing", false, damaged.modRevision);
    }
    removed.push(damaged);
  }
  return removed;
}

/**
 * Takes the last write of each key that lacks it. If the log has lost entries after that write, the
 * database must have reached them, and none of its tombstones may be later than the write.
 */
function fillFromLog(trial: Trial, writes: LastWrites, affected: AffectedKeys): void {
  const { evidence, state } = trial;
  const storedIndex = evidence.lists.at(-1)?.index ?? 0;
  for (const [name, last] of writes.byKey) {
    // If the last put may have failed, the one before it is the best that is known.
    const taken = writes.isProven(last) || last.isDeletion ? last : last.before;
    if (taken === null || !writes.isProven(taken) || writes.isContradicted(name, taken)) continue;
    const isUnbroken = writes.isUnbroken(taken.run);
    if (!isUnbroken && taken.run !== evidence.log.runs.at(-1) && storedIndex <= taken.run.last)
      continue;
    const key = byteBuffer(name);
    const put = taken.isDeletion ? null : writes.putOf(key, taken);
    if (put !== null && (writes.mayBeUndone(key, taken) || writes.mayBeUndone(key, last))) continue;
    const live = keyAt(state.store, key);
    if (live === null ? put === null : !writes.isAfter(taken, live)) continue;
    if (live !== null && put !== null && isSame(live.value, put.value)) continue;
    write(trial, key, put);
    affected.add(name, "fromWal", isUnbroken && taken === last && writes.isCertain(taken));
  }
}

/**
 * Deletes each key whose last change on any page is a tombstone. It also deletes a key whose put a
 * compaction has removed, if the files show that no later put has replaced it.
 */
function dropDeleted(trial: Trial, writes: LastWrites, affected: AffectedKeys): void {
  const { evidence, base, state, findings } = trial;
  // The put that replaced a survivor may be in a lost leaf, unless the log has that leaf's time.
  const firstLogged = evidence.firstLoggedRevision(base);
  const hidden = findings.lostRevisions.findLast(
    ({ from, to }) =>
      from <= evidence.compactRevision &&
      (from < firstLogged || to > evidence.lastRevisionOfFirstRun),
  );
  for (const [name, { main, isTombstone }] of writes.stored) {
    const isRemoved = findings.survivors.get(name) === main && main >= (hidden?.to ?? 0);
    const live = isTombstone || isRemoved ? keyAt(state.store, byteBuffer(name)) : null;
    // The revisions after the base are the result's own, and cannot be compared with the pages.
    if (live === null || live.modRevision > Math.min(main, base.revision)) continue;
    const last = writes.byKey.get(name);
    const mayBeReplaced = last?.isDeletion === false && writes.isAfter(last, live);
    if (mayBeReplaced && !writes.isContradicted(name, last)) continue;
    write(trial, byteBuffer(name), null);
    affected.add(name, "dropped", false, main);
  }
}

function listDoubts({ state, findings }: Trial, result: Result, affected: AffectedKeys): void {
  const revisionOf = (name: string): number =>
    keyAt(state.store, byteBuffer(name))?.modRevision ?? 0;
  // A doubt about most keys of a large store tells nothing about one of them.
  const isGeneral =
    findings.keysInDoubt.size > Math.max(DOUBTED_KEYS_MIN, result.contents.keys / 2);
  affected.isCut ||= isGeneral;
  for (const name of findings.keysInDoubt) {
    const kv = keyAt(state.store, byteBuffer(name));
    if (isGeneral && kv !== null && kv.value.length < BLOCK_BYTES) continue;
    affected.add(name, "doubtful", false, kv?.modRevision);
  }
  for (const [name, { modRevision }] of result.intactCopies)
    affected.add(name, "repaired", true, modRevision);
  for (const [name, revision] of findings.repairedValues) {
    if (revisionOf(name) === revision) affected.add(name, "repaired", true, revision);
  }
  for (const [name, revision] of findings.loneValues.revisions) {
    if (revisionOf(name) === revision) affected.add(name, "unchecked", false, revision);
  }
}

/** True if the result is exact but for listed keys, and pages have all changes after it. */
function knowsAllChanges({ evidence, findings }: Trial, result: Result, seen: number): boolean {
  const { index, revision } = result.contents;
  const needed = ["tree", "position", "earlierEntries", "replay", "end", "history"] as const;
  if (!needed.every((name) => findings.isProven(name))) return false;
  if (seen < evidence.newestRevision - revision) return false;
  const known = Math.max(index, evidence.commits[0]?.list.index ?? 0);
  return known >= evidence.newestIndex || evidence.endsWithoutWrites(result.base.run, index);
}
