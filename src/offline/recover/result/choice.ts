// Decides whether the best proven result may be written unasked, although another leads further.

import { byteText } from "../../../base/text.ts";
import { UNEXPLAINED_KEYS } from "../../../storage/salvage/restored-keys.ts";
import type { Workplace } from "../attempt.ts";
import type { Evidence } from "../evidence.ts";
import { UNLOGGED_LEASES } from "../leases.ts";
import { isMerelyUnchecked } from "../properties.ts";
import type { Choice } from "../report.ts";
import { SETTLED_BYTES } from "../run.ts";
import type { BaseSearch, Result } from "../search.ts";
import { mayHaveFormerLeaves } from "../second-history.ts";
import { describeDamage, otherHistoryOf } from "./describe.ts";
import { finish, type Finished } from "./finish.ts";

/** A disk's cache keeps a write for less than this, so any power cut may lose that much. */
const SHORT_GAP_MS = 20_000;
/** One commit of a small cluster has fewer revisions than this. */
const TORN_REVISIONS_MAX = 20;
/** A power cut does not leave this much intact log behind a hole. */
const LONG_RUN_BYTES = 4 * SETTLED_BYTES;

/** The two results between which the user may choose. */
export interface Offer {
  readonly older: Finished;
  /** Null if there is no later result, or if it needs another run with `--from-entry`. */
  readonly later: Finished | null;
  /** `isOpen` is true if the older result is no default. */
  readonly choice: Choice | null;
}

/** Finishes the best proven result, and a later one if that is worth offering. */
export function offer(place: Workplace, search: BaseSearch): Offer {
  const older = finish(place, search, search.best());
  const { evidence } = place;
  const olderSide = {
    revision: older.contents.revision,
    keys: older.contents.keys,
    flags: ["--allow-rollback", ...(older.findings.isConsistent ? [] : ["--allow-partial"])],
  };
  const other = otherHistoryOf(evidence, search, older);
  if (other !== null) {
    const revision = revisionOfRestarted(evidence, other.term);
    // A server that ends with fewer revisions has served a loss, but its writes still count.
    const isBehind = revision !== null && revision < older.storedRevision;
    // The times in the store prove no short gap here, as the API server may have stayed down.
    if (revision === null && lacksFewWrites(evidence, older))
      return { older, later: null, choice: null };
    const flags = ["--from-entry", String(other.entry), "--allow-partial"];
    const doubts = ["the server may have started on damaged files"];
    const hasServedWell =
      revision === null
        ? hasContinued(evidence, older, other.entry)
        : !isBehind && describeDamage(evidence).length === 0 && !lacksMostKeys(evidence, older);
    const recommended = hasServedWell ? "later" : "older";
    const later = { revision, keys: null, flags, doubts, affectedKeys: null };
    return { older, later: null, choice: { isOpen: true, recommended, older: olderSide, later } };
  }
  if (older.base.trust === "salvaged" && mayHaveFormerLeaves(evidence))
    return ownOrAll(finish(place, search, search.salvaged(true)), older);
  if (older.findings.doubts.includes(UNEXPLAINED_KEYS)) {
    const all = finish(place, search, search.salvaged());
    if (all.contents.keys > older.contents.keys) return ownOrAll(older, all);
  }
  const later = laterResult(place, search, older);
  const gain = later === null ? 0 : gainOf(later, older);
  if (later === null || (gain <= 0 && !hasLaterCommit(evidence, older, later))) {
    const isGapShort = (gapMs(older) ?? Infinity) < SHORT_GAP_MS;
    if (!isGapShort && hasRunAfter(evidence, older, LONG_RUN_BYTES))
      older.findings.doubt("end", "the WAL has many writes behind a hole, which cannot be used");
    return { older, later: null, choice: null };
  }
  const isTornCommit = evidence.commits[0] === null && lacksTornCommit(evidence, older, gain);
  const isShort = isTornCommit || (gapMs(older) ?? Infinity) < SHORT_GAP_MS;
  const { lostRevisions, doubts } = later.findings;
  const lost = lostRevisions.reduce((sum, { from, to }) => sum + to - from + 1, 0);
  const losesMore = lost > gain;
  // The user can always have a last commit that is whole, as etcdutl would restore it.
  const isWhole = (evidence.commits[0]?.revision ?? 0) > older.storedRevision && lost === 0;
  const isWorthIt = isShort
    ? isWhole || isMerelyUnchecked(later.findings.properties)
    : older.findings.isConsistent || !losesMore;
  if (!isWorthIt) return { older, later: null, choice: null };
  const harmless = ["unchecked", "repaired", "fromWal", "dropped"];
  const affectedKeys = later.affected.filter(({ effect }) => !harmless.includes(effect)).length;
  const { revision, keys } = later.contents;
  // The later writes may be those that the former cluster took while its snapshot was downloaded.
  const mayBeFormer = mayHaveFormerLeaves(evidence) && evidence.likelyLoss === null;
  // An older page of leases does less harm than the loss of acknowledged writes.
  const doubtsOnlyLeases = isWhole && doubts.every((doubt) => doubt === UNLOGGED_LEASES);
  const isOpen = !isShort || doubtsOnlyLeases;
  const choice: Choice = {
    isOpen,
    recommended: !isOpen || losesMore || mayBeFormer ? "older" : "later",
    older: olderSide,
    later: { revision, keys, flags: ["--allow-partial"], doubts, affectedKeys },
  };
  return { older, later, choice };
}

/**
 * The free pages of a restored file may have deleted keys and the former cluster's later writes, or
 * the real tree after a lost root. Nothing proves which, so the user chooses if the results differ.
 */
function ownOrAll(own: Finished, all: Finished): Offer {
  const { revision, keys } = all.contents;
  if (own.contents.revision === revision && own.contents.keys === keys)
    return { older: all, later: null, choice: null };
  const doubts = ["its keys from free pages may be deleted ones, or be of the former cluster"];
  const choice: Choice = {
    isOpen: true,
    recommended: own.contents.keys < keys / 2 ? "later" : "older",
    older: {
      revision: own.contents.revision,
      keys: own.contents.keys,
      flags: ["--allow-rollback", "--allow-partial"],
    },
    later: { revision, keys, flags: ["--allow-partial"], doubts, affectedKeys: null },
  };
  return { older: own, later: all, choice };
}

/**
 * The revision of a server that was started after `term`. Returns null if its last commit is torn
 * or lost, or lacks a put that this server has stored.
 */
function revisionOfRestarted({ commits, puts, log }: Evidence, term: number): number | null {
  const [last] = commits;
  if (!last || (last.list.term > 0 && last.list.term <= term)) return null;
  for (const { index, revision } of puts.anchors()) {
    if (log.termAt(index) > term && revision > last.revision) return null;
  }
  return last.revision;
}

/** True if the put of `entry` has a later revision than a result, so that none was used twice. */
function hasContinued({ puts }: Evidence, older: Finished, entry: number): boolean {
  return [...puts.anchors()].some(
    (each) => each.index === entry && each.revision > older.storedRevision,
  );
}

/** True if the later writes in the pages and in the log are only those of a torn commit. */
function lacksFewWrites(evidence: Evidence, result: Finished): boolean {
  const { newestRevision, storedRevision, contents } = result;
  const writes = Math.max(newestRevision - storedRevision, evidence.newestIndex - contents.index);
  return lacksTornCommit(evidence, result, writes);
}

/** True if a result lacks few `writes`, and has all of a whole commit that a meta page names. */
function lacksTornCommit({ commits }: Evidence, result: Finished, writes: number): boolean {
  const whole = commits[0] ?? commits[1];
  return writes <= TORN_REVISIONS_MAX && (whole?.revision ?? Infinity) <= result.storedRevision;
}

/** True if the last commit has less than half as many keys as a result, as after a lost root. */
function lacksMostKeys(evidence: Evidence, { contents }: Finished): boolean {
  const keys = new Set<string>();
  for (const leaf of evidence.leavesOfLastTree()) {
    for (const { kv } of evidence.survey.changesIn(leaf)) keys.add(byteText(kv.key));
    if (keys.size >= contents.keys / 2) return false;
  }
  return true;
}

/** How much later than a result the last write in the files is; null unless Leases show it. */
export function gapMs(result: Finished): number | null {
  const { time, laterTime } = result;
  if (time.ofLeaseMs === null || laterTime.ofLeaseMs === null) return null;
  const gap = Math.max(0, laterTime.ofAnyMs! - time.ofLeaseMs);
  return gap < SHORT_GAP_MS && (result.endsUndated || hasClockGoneBack(result)) ? null : gap;
}

/** True if a Lease that a result lacks has a time well before the result's own. */
function hasClockGoneBack({ time, laterTime }: Finished): boolean {
  return time.ofLeaseMs !== null && laterTime.earliestLeaseMs <= time.ofLeaseMs - SHORT_GAP_MS;
}

/** True if `other` has a whole commit beyond a result and its log, as after changes of users. */
function hasLaterCommit({ commits, log }: Evidence, result: Finished, other: Result): boolean {
  const index = commits[0]?.list.index ?? 0;
  const isBeyond = index > result.contents.index && index > result.base.run.last;
  return isBeyond && log.runs.length > 0 && other.contents.index >= index;
}

/** True if the log has a run with writes, of at least `bytes`, behind a hole after a result. */
function hasRunAfter({ log }: Evidence, { contents }: Finished, bytes: number): boolean {
  return log.runs.some(
    (run) =>
      run.first > contents.index && run.lastWrite > 0 && run.bytesIn(run.first, run.last) >= bytes,
  );
}

/** The number of writes that only the later result has. */
function gainOf(later: Finished, older: Finished): number {
  const filled = ({ affected }: Finished): number =>
    affected.filter(({ effect }) => effect === "fromWal").length;
  return later.storedRevision + filled(later) - older.storedRevision - filled(older);
}

/** The furthest result, if it merely lacks a check, or if more than a power cut lies between. */
function laterResult(place: Workplace, search: BaseSearch, older: Finished): Finished | null {
  const { commits, log, newestRevision } = place.evidence;
  const { storedRevision, base } = older;
  if (base.trust === "salvaged") return null;
  const { unproven } = search;
  const isFurther = unproven !== null && unproven.contents.revision > storedRevision;
  if (unproven !== null && !isFurther && hasLaterCommit(place.evidence, older, unproven))
    return finish(place, search, unproven);
  const reached = Math.max(storedRevision, unproven?.contents.revision ?? 0);
  const hasLongRun = hasRunAfter(place.evidence, older, log.runs.length === 2 ? 0 : LONG_RUN_BYTES);
  const inPages = newestRevision - storedRevision;
  const isFarBehind =
    hasLongRun ||
    // Only pages tell how far a torn or lost commit has led.
    (inPages > 0 && !lacksTornCommit(place.evidence, older, inPages) && gapMs(older) === null) ||
    hasClockGoneBack(older) ||
    (gapMs(older) ?? 0) >= SHORT_GAP_MS ||
    commits.some((commit) => commit !== null && commit.revision > storedRevision);
  const suffices = isFarBehind
    ? reached >= (commits[0]?.revision ?? 0) && newestRevision - reached <= TORN_REVISIONS_MAX
    : isMerelyUnchecked(unproven?.findings.properties ?? []);
  if (isFurther && suffices) return finish(place, search, unproven);
  if (!isFarBehind) return null;
  if (newestRevision > storedRevision) return finish(place, search, search.salvaged());
  // Only the log has later writes.
  const again = search.again(older, older.intactCopies);
  again.findings.doubt("tree", "the writes in a hole of the log are missing");
  return finish(place, search, again);
}
