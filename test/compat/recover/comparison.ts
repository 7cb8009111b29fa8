/**
 * Compares etcd's own tools with `skeinutl recover` on the same cuts. Each method ends with a real
 * etcd that lists its keys, so `tryStart` judges them all by one standard.
 */
import { changedFiles, writeFiles } from "./files.ts";
import { outputOf, tryRecovery } from "./recovery.ts";
import { attemptEtcd, type Start, type Trial, tryEtcdTools, tryRestored } from "./starts.ts";

type Outcome = Start["outcome"];

const METHODS = {
  start: "etcd starts",
  tools: "etcd starts, or else its tools",
  recover: "`skeinutl recover`",
  recoverLater: "`skeinutl recover` after etcd's attempts",
} as const;
type Method = keyof typeof METHODS;

const COLUMNS: Readonly<Record<Outcome, string>> = {
  right: "right state",
  old: "older state",
  wrong: "wrong state",
  nothing: "nothing",
};

interface ComparedCut extends Readonly<Record<Method, Outcome>> {
  readonly hasCompaction: boolean;
}

/** Tries each method on a directory. @throws AssertionError as `tryRecovery` does. */
export async function compareMethods(trial: Trial): Promise<ComparedCut> {
  const { files, hasCompaction } = trial.damage;
  const recover = await recoverAndStart(trial);
  const start = (await attemptEtcd(trial)).at(-1)!.outcome;
  const isChanged = changedFiles(files, trial.dataDir).length > 0;
  const recoverLater = isChanged ? await recoverAndStart(trial) : recover;
  // etcd's tools get the files as the cut has left them, because a start can damage them further.
  writeFiles(files, trial.dataDir);
  const tools = start === "nothing" ? await tryEtcdTools(trial) : start;
  return { hasCompaction, start, tools, recover, recoverLater };
}

async function recoverAndStart(trial: Trial): Promise<Outcome> {
  const recovered = await tryRecovery(trial, { triesPartial: false });
  return recovered === "partial" ? "nothing" : tryRestored(trial, outputOf(trial));
}

/** A Markdown table that counts the outcomes of each method. */
export function comparisonTable(cuts: readonly ComparedCut[]): string {
  const groups = {
    "in all": cuts,
    "without a compaction": cuts.filter(({ hasCompaction }) => !hasCompaction),
    "with a compaction": cuts.filter(({ hasCompaction }) => hasCompaction),
  };
  const outcomes = Object.keys(COLUMNS);
  const rows: (string | number)[][] = [
    ["cuts", "method", ...Object.values(COLUMNS)],
    ["---", "---", ...outcomes.map(() => "---:")],
  ];
  for (const [name, group] of Object.entries(groups)) {
    for (const method of Object.keys(METHODS) as Method[]) {
      const counts = outcomes.map((each) => group.filter((cut) => cut[method] === each).length);
      rows.push([`${group.length} ${name}`, METHODS[method], ...counts]);
    }
  }
  return rows.map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}
