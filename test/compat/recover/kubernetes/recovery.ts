/** Runs `skeinutl recover` in this process, as an operator who follows its advice would. */
import { readFileSync, rmSync } from "node:fs";
import { ToolError } from "../../../../src/base/terminal/exit.ts";
import { recover } from "../../../../src/offline/recover/recover.ts";
import type { DanglingReference, RecoveryReport } from "../../../../src/offline/recover/report.ts";
import { WORLD } from "../../utl/tools.ts";
import { readStore, type Store } from "../judge.ts";
import { checkText } from "../report.ts";

/** A result, and what its report tells the operator. */
export interface Recovered {
  readonly verdict: RecoveryReport["verdict"];
  readonly store: Store;
  readonly report: RecoveryReport;
  /** True if `recover` has written the result without any flag. */
  readonly isUnasked: boolean;
  /** Whether the report names the key, or the object that has this key. */
  readonly isNamed: (key: string) => boolean;
  /** The keys that the report calls wrong or doubtful, and that the operator would check. */
  readonly suspects: readonly string[];
  /** True if the report says that further objects may be affected. */
  readonly isListIncomplete: boolean;
  /** True if the report counts later revisions that the result leaves out. */
  readonly leavesOutRevisions: boolean;
}

/** True if this is the key of the missing object. A plural can differ in the kind's last letter. */
function isKeyOf(key: string, { kind, namespace, name }: DanglingReference): boolean {
  const [, resource = "", rest] =
    /^\/registry\/(?:[^/]+\.[^/]+\/)?([^/]+)\/(?:specs\/)?(.*)/.exec(key) ?? [];
  const isOfKind = resource.startsWith(kind.toLowerCase().slice(0, -1));
  return isOfKind && (rest === name || rest === `${namespace}/${name}`);
}

/** Takes the recommended state if there is a choice, and a partial one if there is no other. */
function followAdvice(
  first: RecoveryReport,
  dataDir: string,
  output: string,
): Promise<RecoveryReport> {
  const flags: readonly string[] = first.choice?.[first.choice.recommended].flags ?? [];
  const allowsRollback = flags.includes("--allow-rollback");
  const fromEntry = flags[0] === "--from-entry" ? Number(flags[1]) : 0;
  const allowsPartial = !allowsRollback || flags.includes("--allow-partial");
  return recover(WORLD, { dataDir, output, allowsPartial, allowsRollback, fromEntry });
}

/** Writes the result to `output`. Returns null if `recover` finds no data in the directory. */
export async function recoverTo(dataDir: string, output: string): Promise<Recovered | null> {
  for (const file of [output, `${output}.damaged-values`]) rmSync(file, { force: true });
  try {
    const first = await recover(WORLD, { dataDir, output });
    checkText(first);
    const isUnasked = first.output !== null;
    const report = isUnasked ? first : await followAdvice(first, dataDir, output);
    const affected = report.affected.filter(({ effect }) => effect !== "repaired");
    const keys = new Set(affected.map(({ key }) => key));
    const suspects = affected.filter(
      ({ effect }) => effect !== "fromWal" && effect !== "dropped" && effect !== "unchecked",
    );
    return {
      verdict: report.verdict,
      report,
      isUnasked,
      store: readStore(readFileSync(output)),
      isNamed: (key) => keys.has(key) || report.dangling.some((each) => isKeyOf(key, each)),
      suspects: suspects.map(({ key }) => key),
      isListIncomplete: !report.isAffectedComplete,
      leavesOutRevisions: report.unusedRevisions + report.unusedEntries > 0,
    };
  } catch (error) {
    if (error instanceof ToolError && error.message.includes("no key can be recovered"))
      return null;
    throw error;
  }
}
