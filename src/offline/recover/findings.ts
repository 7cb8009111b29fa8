import { printable } from "../../base/terminal/escape.ts";
import type { OfflineState } from "../../state/apply/offline-state.ts";
import type { Base } from "./base.ts";
import type { Evidence } from "./evidence.ts";
import { LoneValues } from "./values/lone-values.ts";
import { LISTED_MAX, type RevisionSpan } from "./report.ts";

/** A base that is being checked, and the store that was made from it. */
export interface Trial {
  readonly evidence: Evidence;
  readonly base: Base;
  readonly state: OfflineState;
  readonly findings: Findings;
}

/** What the checks of one attempt have found. Its result is consistent only without doubts. */
export class Findings {
  readonly doubts = new Set<string>();
  readonly keysInDoubt = new Set<string>();
  readonly damage = new Set<string>();
  readonly lostRevisions: RevisionSpan[] = [];
  readonly loneValues = new LoneValues();
  /** The keys of `loneValues` that are in the result. */
  readonly uncheckedKeys: string[] = [];
  readonly checked: string[] = [];
  /** True if the files show that a server has run on them after they were damaged. */
  hasTwoHistories = false;
  /** True if there is proof against the keys, and not merely a lack of proof for some part. */
  isRefuted = false;

  /** Records a lack of proof. */
  doubt(reason: string, key?: Uint8Array): void {
    this.doubts.add(reason);
    if (key !== undefined && this.keysInDoubt.size < LISTED_MAX)
      this.keysInDoubt.add(printable(key));
  }

  /** Records revisions of which no change was found. */
  lose(span: RevisionSpan): void {
    if (this.lostRevisions.length < LISTED_MAX) this.lostRevisions.push(span);
  }

  /** Records a contradiction. */
  refute(reason: string, key?: Uint8Array): void {
    this.isRefuted = true;
    this.doubt(reason, key);
  }
}
