import type { LongResult } from "../../../scripts/test/long.ts";
import type { Region } from "./regions.ts";
import type { Outcome } from "./target.ts";

/** Number of failures that are printed. */
const SHOWN_MAX = 12;

/** Whatever is damaged: a member that cannot go on has to say why, and what to do. */
function isNeverAllowed({ kind }: Outcome): boolean {
  return kind === "unexplained" || kind === "crashed";
}

/** Counts the outcomes for each kind of damage, and collects those that must not happen. */
export class Tally {
  readonly #counts = new Map<string, number>();
  readonly #failures: string[] = [];
  #total = 0;
  readonly #isContent: (region: Region) => boolean;

  /**
   * `isContent`: regions in which damage may be served, because the format does not protect them.
   */
  constructor(isContent: (region: Region) => boolean) {
    this.#isContent = isContent;
  }

  /** Records damage of the log. Its newest entries may be lost, but nothing wrong may be served. */
  log(what: string, where: string, outcome: Outcome): void {
    this.#count(`log, ${what}`, outcome);
    if (outcome.kind === "wrong" || isNeverAllowed(outcome)) {
      this.fail(`${what} ${where}: ${JSON.stringify(outcome)}`);
    }
  }

  /**
   * Records damage of the database. Without checksums, wrong keys and values may be served, and a
   * stale page may be taken for the right one.
   */
  database(region: Region, where: string, outcome: Outcome, hasChecksums: boolean): void {
    this.#count(`database ${hasChecksums ? "with" : "without"} checksums, ${region}`, outcome);
    const isBad = outcome.kind === "wrong" || outcome.kind === "shorter";
    const isMissed = hasChecksums
      ? isBad || outcome.kind === "stale"
      : isBad && !this.#isContent(region);
    if (isMissed || isNeverAllowed(outcome)) {
      this.fail(`flip in ${region}, ${where}: ${JSON.stringify(outcome)}`);
    }
  }

  /** Records damage of the checksums, which must not have any effect. */
  checksums(where: string, outcome: Outcome): void {
    this.#count("checksums", outcome);
    if (outcome.kind !== "whole") this.fail(`checksums, ${where}: ${JSON.stringify(outcome)}`);
  }

  fail(message: string): void {
    this.#failures.push(message);
  }

  finish(): LongResult {
    for (const [name, count] of [...this.#counts].toSorted(([a], [b]) => (a < b ? -1 : 1))) {
      process.stdout.write(`  ${String(count).padStart(7)}  ${name}\n`);
    }
    for (const failure of this.#failures.slice(0, SHOWN_MAX)) {
      process.stdout.write(`  ${failure}\n`);
    }
    const failed = this.#failures.length;
    return { passed: this.#total - failed, failed };
  }

  #count(what: string, { kind }: Outcome): void {
    this.#total += 1;
    const name = `${what}: ${kind}`;
    this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }
}
