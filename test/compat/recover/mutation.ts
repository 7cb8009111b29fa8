/** Ignores the doubts about each property of a recovery, which a test must notice. */
import path from "node:path";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { testMutants } from "../../mutation/kills.ts";
import { type Mutant, readMutants } from "../../mutation/mutant.ts";
import { runTestFile } from "../../mutation/mutation-run.ts";

export function run({ args }: LongOptions): Promise<LongResult> {
  return testMutants<string, Mutant>(
    {
      mutants: readMutants(path.join(import.meta.dirname, "mutants")),
      trialsOf: ({ testFile }) => [testFile!],
      search: (root, [file]) => runTestFile(root, file!),
    },
    args,
  );
}
