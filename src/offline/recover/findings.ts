import { byteText } from "../../base/text.ts";
import type { OfflineState } from "../../state/apply/offline-state.ts";
import type { Base } from "./base.ts";
import type { Evidence } from "./evidence.ts";
import {
  CLAIMS,
  obstaclesAmong,
  type Property,
  type PropertyName,
  verdictOf,
} from "./properties.ts";
import { LISTED_MAX, type RevisionSpan } from "./report.ts";
import { LoneValues } from "./values/lone-values.ts";

/** A base that is being checked, and the store that was made from it. */
export interface Trial {
  readonly evidence: Evidence;
  readonly base: Base;
  readonly state: OfflineState;
  readonly findings: Findings;
}

/**
 * What the checks of one attempt have found.
 *
 * Invariant: a property is proven only if a check has said so, and none has doubted or refuted it.
 */
export class Findings {
  /** The `byteText` of each key for which a check has failed. */
  readonly keysInDoubt = new Set<string>();
  /** The revision of each live put that a compaction has removed, by `byteText` of its key. */
  readonly survivors = new Map<string, number>();
  /** The revision of each value that the last commit has damaged and the log has, by its key. */
  readonly repairedValues = new Map<string, number>();
  readonly damage = new Set<string>();
  readonly lostRevisions: RevisionSpan[] = [];
  readonly loneValues = new LoneValues();
  /** True if the files show that a server has run on them after they were damaged. */
  hasTwoHistories = false;
  /** True if the database has a value with other bytes than the log's. */
  hasChangedValues = false;
  /** True if no page has the users, so that the result has none. */
  hasLostUsers = false;
  /** True if the keys lead far beyond the last time for which the users are known. */
  hasOutrunUsers = false;
  /** The revision of the replay after the last entry that is known to be committed. */
  committedRevision = 0;
  readonly #proofs = new Map<PropertyName, string>();
  readonly #doubts = new Map<PropertyName, Set<string>>();
  readonly #refuted = new Set<PropertyName>();

  get properties(): Property[] {
    return (Object.keys(CLAIMS) as PropertyName[]).map((name) => {
      const proof = this.#proofs.get(name);
      const doubts = [...(this.#doubts.get(name) ?? [])];
      const claim = CLAIMS[name];
      if (this.#refuted.has(name)) return { name, claim, status: "refuted", evidence: doubts };
      if (proof === undefined || doubts.length > 0)
        return { name, claim, status: "unknown", evidence: doubts };
      return { name, claim, status: "proven", evidence: [proof] };
    });
  }

  get isConsistent(): boolean {
    return verdictOf(this.properties) === "consistent";
  }

  /** True if there is proof against the result, and not merely a lack of proof for some part. */
  get isRefuted(): boolean {
    return this.#refuted.size > 0;
  }

  /** The reasons why the result is not consistent. */
  get doubts(): string[] {
    return obstaclesAmong(this.properties).flatMap(({ evidence }) => evidence);
  }

  isProven(name: PropertyName): boolean {
    return this.#proofs.has(name) && !this.#doubts.has(name);
  }

  /** Records that the checks of a property have run to their end. Doubts about it remain. */
  prove(name: PropertyName, evidence: string): void {
    this.#proofs.set(name, evidence);
  }

  /** Records a lack of proof. */
  doubt(name: PropertyName, reason: string, key?: Uint8Array): void {
    this.#doubts.set(name, (this.#doubts.get(name) ?? new Set<string>()).add(reason));
    if (key !== undefined && this.keysInDoubt.size < LISTED_MAX)
      this.keysInDoubt.add(byteText(key));
  }

  /** Records a contradiction. */
  refute(name: PropertyName, reason: string, key?: Uint8Array): void {
    this.#refuted.add(name);
    this.doubt(name, reason, key);
  }

  /** Records revisions of which no change was found. */
  lose(span: RevisionSpan): void {
    if (this.lostRevisions.length < LISTED_MAX) this.lostRevisions.push(span);
  }
}
