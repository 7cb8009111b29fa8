// `npm run long -- platforms [--only REGEX] [--musl-node PATH]`: the programs on other systems than
// Linux with glibc, and the libraries in other runtimes than Node.

import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { withTempDir } from "../integration/program.ts";
import { RUNTIME_SCENARIOS } from "./runtimes.ts";
import type { Scenario, Setting } from "./scenario.ts";
import { UNIX_SCENARIOS } from "./unix.ts";

const SCENARIOS: readonly Scenario[] = [...UNIX_SCENARIOS, ...RUNTIME_SCENARIOS];

async function outcomeOf(scenario: Scenario, setting: Setting) {
  const reason = scenario.whyNot?.(setting);
  if (reason !== undefined) {
    console.log(`skipped: ${scenario.name}: ${reason}`);
    return "uncounted";
  }
  const error = await scenario.run(setting).then(() => null, String);
  console.log(error === null ? `ok: ${scenario.name}` : `FAILED: ${scenario.name}\n${error}`);
  return error === null ? "passed" : "failed";
}

/** The suite has no randomness. */
export function run({ size, args }: LongOptions): Promise<LongResult> {
  const text = { type: "string" } as const;
  const { values } = parseArgs({ args: [...args], options: { only: text, "musl-node": text } });
  const only = new RegExp(values.only ?? "");
  const chosen = SCENARIOS.filter(
    (each) => (size === "full" || each.isInCi) && only.test(each.name),
  );
  return withTempDir(async (sharedDir) => {
    const result = { passed: 0, failed: 0, uncounted: 0 };
    for (const scenario of chosen) {
      const outcome = await withTempDir((dir) =>
        outcomeOf(scenario, { dir, sharedDir, muslNode: values["musl-node"] }),
      );
      result[outcome] += 1;
    }
    return result;
  });
}
