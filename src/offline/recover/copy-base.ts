// Copies the changes of a base into the new database, and compares each with its other copies.

import { byteText } from "../../base/text.ts";
import { inspectValue } from "../../kubernetes/inspect.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import type { Revision, SalvagedChange } from "../../storage/salvage/leaves.ts";
import { copiesOf, type Copy } from "../../storage/salvage/merge.ts";
import { leavesIn } from "../../storage/salvage/stitch.ts";
import type { Base } from "./base.ts";
import type { Evidence } from "./evidence.ts";
import type { Findings } from "./findings.ts";
import { isSame } from "./requests.ts";
import { isOnlyLogDamaged } from "./values/suspects.ts";

/** The revision of the last value of each key that may be wrong, by `byteText` of the key. */
export type UncheckedValues = Map<string, number>;

/** True if two copies differ at most in the bytes of the client's value. */
export function hasSameShape(
  { kv: a }: Pick<SalvagedChange, "kv">,
  { kv: b }: Pick<SalvagedChange, "kv">,
): boolean {
  return (
    isSame(a.key, b.key) &&
    a.value.length === b.value.length &&
    a.version === b.version &&
    a.createRevision === b.createRevision &&
    a.lease === b.lease
  );
}

/** True if the leaf of a copy shows no damage. */
export function isClean({ leaf }: Pick<Copy, "leaf">): boolean {
  return !leaf.looksDamaged && !leaf.isRefuted;
}

/** Yields the changes of a base. It ends early if it refutes the base. */
export function* changesOfBase(
  evidence: Evidence,
  base: Base,
  unchecked: UncheckedValues,
  findings: Findings,
): Generator<SalvagedChange> {
  const { survey, revision, compactRevision } = base;
  const own = new Set(leavesIn(base.tree));
  const leaves = base.trust === "exact" ? [...own] : survey.leavesWith(own);
  let last: Revision = { main: FIRST_REVISION, sub: 0 };
  for (const copies of copiesOf(survey, leaves)) {
    const { main, sub } = copies[0]!.change;
    if (main > revision) break;
    const copy = copies.find(({ leaf }) => own.has(leaf));
    if (copy === undefined) continue;
    const follows =
      main === last.main
        ? sub === last.sub + 1
        : sub === 0 && main === Math.max(last.main, compactRevision) + 1;
    if (main > compactRevision && !follows)
      return findings.refute("tree", `changes are missing before revision ${main}`);
    last = copy.change;
    const chosen =
      base.trust === "exact" ? copy : chooseCopy(evidence, base, { copy, copies }, findings);
    if (chosen === null) unchecked.set(byteText(copy.change.kv.key), main);
    yield (chosen ?? copy).change;
  }
  if (Math.max(last.main, compactRevision) < revision)
    findings.refute("tree", `changes are missing after revision ${last.main}`);
}

/** The copy of a change whose value can be believed; null if there is none. */
function chooseCopy(
  evidence: Evidence,
  base: Base,
  { copy, copies }: { readonly copy: Copy; readonly copies: readonly Copy[] },
  findings: Findings,
): Copy | null {
  const { puts, longValues } = evidence;
  const { change } = copy;
  const isEqual = (other: Copy): boolean => isSame(other.change.value, change.value);
  const rivals = copies.filter((other) => other !== copy && isClean(other) && !isEqual(other));
  const isLater = (other: Copy): boolean => puts.firstEntryOf(other.change.kv) > base.index;
  if (rivals.some((other) => !hasSameShape(other.change, change) || isLater(other))) {
    findings.hasTwoHistories = true;
    if (isLater(copy) || rivals.some((other) => !other.change.isTombstone && !isLater(other)))
      findings.refute("history", "a revision has two different contents", change.kv.key);
    return copy;
  }
  if (copy.leaf.isRefuted && !copies.some(isClean)) {
    findings.refute("values", "a page does not match its checksum", change.kv.key);
    return copy;
  }
  if (change.isTombstone || base.survey.pages.isConfirmed(copy.leaf)) return copy;
  const isLone = (each: Copy): boolean =>
    longValues.mayHideOldBlock(each) &&
    !copies.some((other) => other !== each && isSame(other.change.value, each.change.value)) &&
    puts.firstEntryOf(each.change.kv) === 0;
  const chosen = rivals.length === 0 && isClean(copy) ? copy : bestCopy(evidence, change, copies);
  if (chosen === null || !isLone(chosen)) return chosen;
  const isRecent =
    change.main >= evidence.firstLoggedRevision(base) &&
    (base.run !== evidence.log.runs[0] || evidence.hasPutLike(change.kv));
  // A damaged leaf, or an entry with other bytes, shows that the database has lost a write too.
  if (isRecent && (chosen !== copy || !mayBeUnlogged(evidence, base, change))) return null;
  findings.loneValues.add(chosen.change, longValues.mayHaveOldEnd(chosen));
  return chosen;
}

/** True if it is only the fault of the log that it does not have a change. */
function mayBeUnlogged(evidence: Evidence, base: Base, { main }: SalvagedChange): boolean {
  return isOnlyLogDamaged(evidence, base) && main > evidence.lastRevisionOfFirstRun;
}

function isDamaged({ change: { kv } }: Copy): boolean {
  return inspectValue(kv.key, kv.value).state === "damaged";
}

/** Among copies that differ or look damaged: the logged one, or else the only clean one. */
function bestCopy(
  { puts }: Evidence,
  change: SalvagedChange,
  copies: readonly Copy[],
): Copy | null {
  const alike = copies.filter((other) => hasSameShape(other.change, change));
  const logged = alike.filter((other) => puts.firstEntryOf(other.change.kv) > 0);
  const clean = alike.filter(isClean);
  const decoding = clean.filter((other) => !isDamaged(other));
  const best = [logged, decoding].find(({ length }) => length > 0) ?? clean;
  if (best.length === 0 || best.some((other) => !isSame(other.change.value, best[0]!.change.value)))
    return null;
  return best[0]!;
}
