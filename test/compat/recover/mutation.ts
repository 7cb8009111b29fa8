/** Plants bugs in the judges of damaged files: recovery, salvage and the proof of lost writes. */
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
