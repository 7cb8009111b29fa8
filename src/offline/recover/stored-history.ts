// Compares each revision that a replay makes with the copies that the damaged file has of it.

import { newSpan } from "../../base/span.ts";
import { byteText } from "../../base/text.ts";
import { decodeKeyValue, type KeyValue } from "../../proto/gen/mvccpb.ts";
import type { Entry } from "../../raft/types.ts";
import type { SalvagedChange } from "../../storage/salvage/leaves.ts";
import { copiesOf, type Copy } from "../../storage/salvage/merge.ts";
import type { KeyPage } from "../../storage/salvage/survey.ts";
import { hasSameShape, isClean } from "./copy-base.ts";
import type { Trial } from "./findings.ts";
import { isSame } from "./requests.ts";

/** The stored changes after a base, read in step with the replay. */
export class StoredHistory {
  /** The number of stored changes that equal the replay's. */
  agreements = 0;
  /** The term of the last entry with such a change, or of the base. */
  agreedTerm: number;
  /** The last revision that is certainly at its right entry, as no other entry has its put. */
  anchoredRevision: number;
  readonly #trial: Trial;
  readonly #copies: Generator<Copy[], undefined>;
  readonly #lastTree: ReadonlySet<KeyPage>;
  #next: Copy[] | undefined;

  constructor(trial: Trial) {
    const {
      evidence: { survey },
      base: { run, index, revision },
    } = trial;
    this.#trial = trial;
    this.#lastTree = new Set(trial.evidence.leavesOfLastTree());
    this.agreedTerm = run.termAt(Math.max(index, run.first));
    this.anchoredRevision = revision;
    this.#copies = copiesOf(
      survey,
      survey.leaves.filter(({ last }) => last.main > revision),
    );
    do this.#next = this.#copies.next().value;
    while (this.#next !== undefined && this.#next[0]!.change.main <= revision);
  }

  /** The copies of one change of the next revision; none if that revision is lost. */
  peek(): SalvagedChange[] {
    const next = this.#trial.state.store.currentRevision + 1;
    return (this.#next ?? []).map(({ change }) => change).filter(({ main }) => main === next);
  }

  /** Call it after each entry. `onAgreement` gets each confirmed key.  */
  compare(entry: Entry, onAgreement: (key: Uint8Array) => void): void {
    const { store } = this.#trial.state;

    while (this.#next !== undefined && this.#next[0]!.change.main <= store.currentRevision) {
      this.#compareChange(entry, this.#next, onAgreement);
      this.#next = this.#copies.next().value;
    }
  }

  #compareChange(
    { term }: Entry,
    copies: readonly Copy[],
    onAgreement: (key: Uint8Array) => void,
  ): void {
    const {
      evidence: { puts },
      base,
      state,
      findings,
    } = this.#trial;
    const { main, sub } = copies[0]!.change;
    const found = newSpan();
    const exists = state.store.readChange(main, sub, found) !== null;
    const stored = found.bytes.subarray(found.start, found.end);
    const equal = copies.find(({ change }) => exists && isSame(change.value, stored));
    for (const copy of copies) {
      const { kv, value, isTombstone } = copy.change;
      if (copy === equal || (exists && isSame(value, stored))) continue;
      // Free pages are overwritten in a sound file too.
      const isServed = this.#lastTree.has(copy.leaf);
      if (!isClean(copy) && !isServed) continue;
      if (exists && this.#isDamagedCopy(kv, decodeKeyValue(stored, 0, stored.length))) {
        findings.damage.add("stored values differ from the log, whose values were taken");
        findings.hasChangedValues ||= isClean(copy);
        if (isServed) findings.repairedValues.set(byteText(kv.key), main);
        continue;
      }
      if (!isClean(copy)) continue;
      const origin = isTombstone ? null : puts.firstEntryOf(kv);
      const isOfLaterStart = origin !== null && base.run.termAt(origin) > term;
      // This term began on a log that had lost the entry of that copy.
      const isOfLostEntry = origin === 0 && term > this.agreedTerm;
      if (isOfLaterStart || isOfLostEntry || equal !== undefined) findings.hasTwoHistories = true;
      if (isOfLaterStart || (equal !== undefined && !isOfLostEntry)) continue;
      findings.refute("replay", "the replay of the log differs from stored changes", kv.key);
      return;
    }
    if (equal === undefined) return;
    this.agreements += 1;
    this.agreedTerm = term;
    if (puts.isUnique(equal.change.kv)) this.anchoredRevision = main;
    onAgreement(equal.change.kv.key);
  }

  /** True if only the bytes of the value differ, and no other entry has put the stored ones. */
  #isDamagedCopy(stored: KeyValue, replayed: KeyValue): boolean {
    const { puts } = this.#trial.evidence;
    return (
      hasSameShape({ kv: stored }, { kv: replayed }) &&
      puts.firstEntryOf(stored) === 0 &&
      puts.firstEntryOf(replayed) > 0
    );
  }
}
