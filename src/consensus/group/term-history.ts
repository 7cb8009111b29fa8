// The identity of a committed log. Raft assumes that an index and a term name one entry. That is
// false once a majority has been wiped, rolled back or restored: it uses the same numbers again,
// under the same member ids and cluster id.
//
// Such a fork always begins with an election. So it is enough to remember where each term lies in
// the log, and a digest of its first proposal, which has a unique request id:
//
//   member a      term 1: 1-3   term 2: 4-58, digest 91f3
//   b, wiped      term 1: 1-3   term 2: 4-107, digest 5c0e                  another term 2
//   b, rolled back   ...        term 2: 4-30, digest 91f3   term 3: 31-99   a has 31 in term 2

import { assert } from "../../base/assert.ts";
import type { Entry } from "../../raft/types.ts";
import { type TermDigest, termDigest } from "../term-digest.ts";
import type { LogStart } from "./recent-log.ts";

/** The term of the entries that a bootstrap or a restore writes. No leader has it. */
export const BOOTSTRAP_TERM = 1;
/** The history travels in a header field, which this keeps near 1 KiB. */
const SPANS_MAX = 32;
/** The bootstrap and the first leaders are never forgotten: they tell two clusters apart. */
const OLDEST_SPANS_KEPT = 4;
/** Stands for a digest or an initial revision that a member does not know. */
export const UNKNOWN = 0;
const SPAN = /^\d{1,15}(?:-\d{1,15}){3}$/u;

/** The entries `first` to `last` are committed and have this term. The term may have more. */
export interface Span {
  readonly term: number;
  readonly first: number;
  last: number;
  /** Of the term's second entry. For BOOTSTRAP_TERM, the initial revision. May be UNKNOWN. */
  digest: TermDigest;
}

/**
 * What a member knows about the terms of its committed entries. There are gaps where etcd has run
 * on its files, or has sent it a Raft snapshot.
 *
 * Invariant: terms and indexes rise from span to span.
 */
export class TermHistory {
  /** Rises with each new term or digest. */
  version = 0;
  #spans: Span[] = [];
  #initialRevision = UNKNOWN;

  /** Parses the result of `toString`. A malformed text gives an empty history. */
  static parse(text: string): TermHistory {
    const history = new TermHistory();
    for (const item of text.split(",", SPANS_MAX)) {
      const [term = 0, first = 0, last = 0, digest = 0] = item.split("-").map(Number);
      const previous = history.#spans.at(-1) ?? { term: 0, last: 0 };
      const isRising = previous.term < term && previous.last < first && first <= last;
      if (!SPAN.test(item) || !isRising) return new TermHistory();
      history.#spans.push({ term, first, last, digest });
    }
    return history;
  }

  /**
   * The history of a log that was just opened. The log overrules the `stored` text.
   * `initialRevision` is the revision at which the cluster began, if the caller knows it.
   */
  static resume(stored: string, start: LogStart, initialRevision = UNKNOWN): TermHistory {
    const { hardState } = start;
    const fromLog = new TermHistory();
    fromLog.#initialRevision = initialRevision;
    fromLog.#addLog(start);
    const history = TermHistory.parse(stored);
    history.#spans = history.#spans.filter(({ first }) => first <= hardState.commit);
    for (const span of history.#spans) span.last = Math.min(span.last, hardState.commit);
    if (stored === "" || history.hasForkedFrom(fromLog)) return fromLog;
    history.#addLog(start);
    return history;
  }

  /**
   * The history that `spans` and the `stored` text prove together. A span that contradicts earlier
   * ones is left out, and so is the text if it contradicts the spans.
   */
  static join(spans: readonly Span[], stored: string): TermHistory {
    const history = new TermHistory();
    for (const span of spans) history.#merge(span);
    const file = TermHistory.parse(stored);
    if (!history.hasForkedFrom(file)) for (const span of file.#spans) history.#merge(span);
    history.#spans.splice(OLDEST_SPANS_KEPT, Math.max(0, history.#spans.length - SPANS_MAX));
    return history;
  }

  /** The revision at which the cluster began: 1, or that of a restore. May be UNKNOWN. */
  get initialRevision(): number {
    return this.#spans[0]?.term === BOOTSTRAP_TERM ? this.#spans[0].digest : UNKNOWN;
  }

  /** The index of the oldest entry that is recorded; 0 if none is. */
  get firstIndex(): number {
    return this.#spans[0]?.first ?? 0;
  }

  /** The index of the newest entry that a leader has committed; 0 if no leader has. */
  get lastElectedIndex(): number {
    const span = this.#spans.at(-1);
    return span === undefined || span.term === BOOTSTRAP_TERM ? 0 : span.last;
  }

  /** Records a committed entry. Entries that the history has reached already are ignored. */
  add({ term, index, data }: Pick<Entry, "term" | "index"> & { data?: Uint8Array }): void {
    const spans = this.#spans;
    const span = spans.at(-1);
    if (span !== undefined && index <= span.last) return;
    if (span?.term !== term) {
      assert(term > (span?.term ?? 0), "term history: a committed entry has a falling term");
      const digest = term === BOOTSTRAP_TERM ? this.#initialRevision : UNKNOWN;
      spans.push({ term, first: index, last: index, digest });
      if (spans.length > SPANS_MAX) spans.splice(OLDEST_SPANS_KEPT, 1);
      this.version += 1;
      return;
    }
    span.last = index;
    // After a gap, `first` may not be the term's first entry.
    if (index !== span.first + 1 || spans.at(-2)?.last !== index - 2 || data === undefined) return;
    span.digest = termDigest(index, data);
    this.version += 1;
  }

  /** True if neither log can be a prefix of the other. */
  hasForkedFrom(other: TermHistory): boolean {
    return this.#spans.some((own) => other.#spans.some((theirs) => excludes(own, theirs)));
  }

  /** True if no log with this history can have `entry`. */
  rulesOut({ term, index, data }: Entry): boolean {
    const span = this.#spans.find(({ first, last }) => first <= index && index <= last);
    if (span === undefined) return false;
    const hasDigest = term > BOOTSTRAP_TERM && index === span.first + 1 && span.digest !== UNKNOWN;
    return span.term !== term || (hasDigest && span.digest !== termDigest(index, data));
  }

  /**
   * True only with proof: `other` has the same initial revision, and the digest of each term with
   * proposals.
   */
  sharesPastWith(other: TermHistory): boolean {
    const isShared = ({ term, first, last, digest }: Span): boolean =>
      digest === UNKNOWN
        ? first === last && term > BOOTSTRAP_TERM
        : other.#spans.some((theirs) => theirs.term === term && theirs.digest === digest);
    const hasBootstrap = this.#spans[0]?.term === BOOTSTRAP_TERM;
    return hasBootstrap && this.#spans.every(isShared) && !this.hasForkedFrom(other);
  }

  /** True if both logs provably have the same first request of some term above `term`. */
  sharesTermAfter(term: number, other: TermHistory): boolean {
    const later = this.#spans.filter((own) => own.term > term && own.digest !== UNKNOWN);
    return later.some((own) => other.#spans.some(({ digest }) => digest === own.digest));
  }

  /** Term, first index, last index and digest of each span, as in `1-1-3-1,2-4-58-37363`. */
  toString(): string {
    return this.#spans.map((at) => `${at.term}-${at.first}-${at.last}-${at.digest}`).join();
  }

  #merge(span: Span): void {
    if (this.#spans.some((own) => excludes(own, span))) return;
    const same = this.#spans.find(({ term }) => term === span.term) ?? span;
    const first = Math.min(same.first, span.first);
    const last = Math.max(same.last, span.last);
    const digest = same.digest === UNKNOWN ? span.digest : same.digest;
    const others = this.#spans.filter((own) => own !== same);
    this.#spans = [...others, { ...span, first, last, digest }].sort((a, b) => a.term - b.term);
  }

  #addLog({ applied, entries, hardState }: LogStart): void {
    if (applied.term > 0 && applied.index < (entries[0]?.index ?? Infinity)) this.add(applied);
    for (const entry of entries) if (entry.index <= hardState.commit) this.add(entry);
  }
}

/** True if no log has both spans. */
function excludes(a: Span, b: Span): boolean {
  if (a.term !== b.term) return a.term < b.term ? a.last >= b.first : b.last >= a.first;
  return a.digest !== UNKNOWN && b.digest !== UNKNOWN && a.digest !== b.digest;
}
