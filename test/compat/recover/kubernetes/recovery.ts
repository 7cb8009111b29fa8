/** Runs `skeinutl recover` in this process, as an operator who wants the most data would. */
import { readFileSync, rmSync } from "node:fs";
import { ToolError } from "../../../../src/base/terminal/exit.ts";
import { realWorld } from "../../../../src/cli/utl/program.ts";
import { recover } from "../../../../src/offline/recover/recover.ts";
import { readStore, type Store } from "../judge.ts";

const WORLD = { ...realWorld(), isTerminal: false };

/** A result, and what its report tells the operator. */
export interface Recovered {
  readonly verdict: "consistent" | "partial";
  readonly store: Store;
  /** The keys that the report names as damaged, lost or in doubt. */
  readonly named: ReadonlySet<string>;
  /** True if the report says that further objects may be affected. */
  readonly isListIncomplete: boolean;
  /** True if the report counts later revisions that the result leaves out. */
  readonly leavesOutRevisions: boolean;
}

/** Writes the result to `output`. Returns null if `recover` finds no data in the directory. */
export async function recoverTo(dataDir: string, output: string): Promise<Recovered | null> {
  for (const file of [output, `${output}.damaged-values`]) rmSync(file, { force: true });
  try {
    const report = await recover(WORLD, { dataDir, output, allowsPartial: true });
    return {
      verdict: report.verdict,
      store: readStore(readFileSync(output)),
      named: new Set(report.affected.map(({ key }) => key)),
      isListIncomplete: !report.isAffectedComplete,
      leavesOutRevisions: report.unusedRevisions + report.unusedEntries > 0,
    };
  } catch (error) {
    if (error instanceof ToolError && error.message.includes("no key can be recovered"))
      return null;
    throw error;
  }
}
