// Decides whether a base is proven to belong to its log index. Equal puts alone do not prove that,
// because clients repeat puts, and whole sequences of them.

import { byteBuffer } from "../../base/text.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import type { CheckedReplay } from "./checked-replay.ts";
import type { Trial } from "./findings.ts";
import type { LookBack } from "./look-back.ts";
import { changesAuth } from "./requests.ts";
import { LastWrites } from "./result/last-writes.ts";

/**
 * Records a doubt if the log could continue the base at another index, or not at all. Call it after
 * the replay. A put counts as stored once `settledBytes` of intact log follow it.
 */
export function checkAlignment(
  trial: Trial,
  lookBack: LookBack,
  replay: CheckedReplay,
  settledBytes: number,
): void {
  const { evidence, base, findings } = trial;
  const agreements = lookBack.confirmedKeys + replay.history.agreements;
  const unconfirmed = `too few puts of the log confirm that it continues ${base.source}`;
  if (hasLostRestoredKeys(trial))
    findings.doubt(
      "tree",
      "this member came from a restore, but its database began empty, " +
        "so the keys of the restored snapshot are missing",
    );
  if (base.isGiven === true) {
    if (replay.history.anchoredRevision > base.revision) return;
    // A restore with the same flags gives the same member id, and uses each index and term again.
    if (evidence.wasRestored)
      findings.doubt(
        "position",
        `this member came from a restore, and ${base.source} may be from before it`,
      );
    else if (base.tree !== null && !lookBack.hasAnchor) findings.doubt("position", unconfirmed);
    return;
  }
  if (base.list !== null && base.survey === evidence.survey && lacksLoggedWrites(trial)) {
    const reason = "the database lacks writes of the WAL, as if it came from somewhere else";
    for (const name of ["tree", "history"] as const) findings.doubt(name, reason);
  }
  // The tree is not doubted, because the log would then bring back keys that were deleted later.
  if (base.list !== null && base.survey === evidence.survey && isCompactedPastLog(trial))
    findings.doubt("earlierEntries", "the database has compacted past the end of the WAL");
  if (base.list !== null && lookBack.confirmedKeys === 0 && skipsChangesAfterRestore(trial))
    findings.doubt(
      "position",
      "nothing shows that the database is from after this member's restore",
    );
  // A commit states its own index, and a salvaged base is partial anyway.
  if (base.list !== null || base.trust === "salvaged") return;
  if (base.trust === "exact") {
    if (agreements === 0 && evidence.survey.leaves.length > 0)
      findings.refute("position", "the database has none of the log's changes");
    return;
  }
  // A single put may have been refused, and equal a change from before the log.
  if (base.trust === "linked" && agreements < 2) findings.doubt("position", unconfirmed);
  else if (!replay.fitsCommit && bytesFromFirstAnchor(trial) < settledBytes)
    findings.doubt(
      "position",
      "the log has only recent puts, which may repeat older ones, so revisions may be too low",
    );
}

/**
 * True if the log has writes that a commit does not show, and that no replay adds. The index of a
 * commit proves nothing about that: the file may be a snapshot, an old copy or another cluster's.
 */
function lacksLoggedWrites(trial: Trial): boolean {
  const { evidence, base } = trial;
  const { log, puts } = evidence;
  const hasAnchor = puts.anchors().next().done !== true;
  const isContinued = base.run.length > 0;
  const run = isContinued
    ? base.run
    : log.runs.findLast(({ isAuthentic, lastWrite }) => isAuthentic && lastWrite > 0);
  // `LookBack` compares a run that continues the commit, but it excuses puts that may have failed.
  if (run === undefined || (isContinued && hasAnchor)) return false;
  if (!isContinued && !hasAnchor) return true;
  const writes = new LastWrites(evidence, isContinued ? base.index : Infinity);
  // A database that is ahead of its log may have replaced a put, and compacted it. After a restore,
  // the former cluster's database looks like that too.
  const mayBeCompacted = isCompactedPastLog(trial) && !log.beginsWithRestore;
  let stored = 0;
  let missing = 0;
  for (const [name, write] of writes.byKey) {
    const key = byteBuffer(name);
    if (write.run !== run || write.isDeletion || writes.mayBeUndone(key, write)) continue;
    if (puts.isStored(writes.putOf(key, write))) stored += 1;
    else if (writes.isCertain(write) && !mayBeCompacted) return true;
    else missing += 1;
  }
  return missing > stored;
}

/** True if a commit is ahead of the log, and may have compacted all of the log's changes. */
function isCompactedPastLog({ evidence: { log, puts }, base }: Trial): boolean {
  const run = log.runs.findLast(({ isAuthentic, lastWrite }) => isAuthentic && lastWrite > 0);
  if (run === undefined || base.run.length > 0 || base.index <= run.last) return false;
  const { compactRevision } = base;
  return compactRevision > 0 && [...puts.anchors()].every((put) => put.revision < compactRevision);
}

/**
 * True if the replay skips changes of leases or users that followed a restore. A database from
 * before that restore can have the same index and term, and lack those changes.
 */
function skipsChangesAfterRestore({ evidence, base }: Trial): boolean {
  if (!evidence.log.beginsWithRestore || base.trust === "exact") return false;
  const { leaseEvents, events } = base.run;
  const changes = [...leaseEvents, ...events.filter(({ request }) => changesAuth(request))];
  return changes.some(({ index }) => index <= base.index);
}

/** If the file had lost the changes of all anchors, they could have matched older changes. */
function bytesFromFirstAnchor({ evidence, base: { run } }: Trial): number {
  let first = run.last;
  for (const { index } of evidence.puts.anchors()) {
    if (index >= run.first) first = Math.min(first, index);
  }
  return run.bytesIn(first, run.last);
}

/** etcd replays the log of a restored member on a new database, if the folder `snap` is gone. */
function hasLostRestoredKeys({ evidence, base }: Trial): boolean {
  const { log, puts, survey } = evidence;
  if (!log.beginsWithRestore) return false;
  // Updates of the restored keys fail on a new database, so it may have no change at all.
  if (base.list !== null && base.revision === FIRST_REVISION) return true;
  const [oldest] = survey.leaves;
  if (oldest?.first.main !== FIRST_REVISION + 1) return false;
  if (puts.firstEntryOf(survey.changesIn(oldest)[0]!.kv) === 0) return false;
  // A client may have repeated the store's first put. There are then too few entries for the rest.
  return !evidence.hasRestoredRevisions;
}
