/** The chart's entry script, with local processes as pods. See deploy/README.md. */
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { withTempDir } from "../integration/program.ts";
import { linkClone } from "../linked-clone.ts";
import { runInNamespaces, whyNoNamespaces } from "../namespaces.ts";
import { variantsFor } from "../sample.ts";
import { SCENARIOS } from "./scenarios.ts";

/** Runs one scenario. With `helm`, Helm renders the release and must be on the PATH. */
export async function runScenario(name: string, source: "helm" | "plain"): Promise<boolean> {
  const command = [process.execPath, path.join(import.meta.dirname, "scenarios.ts"), name, source];
  const isOk = await withTempDir((cwd) => runInNamespaces(command, { cwd, env: linkClone(cwd) }));
  console.log(`${isOk ? "ok" : "FAILED"} ${name}`);
  return isOk;
}

/** `--only REGEX` selects scenarios by name. CI runs one, chosen by the seed. */
export async function run(options: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...options.args], options: { only: { type: "string" } } });
  const all = Object.keys(SCENARIOS).filter((name) => RegExp(values.only ?? "").test(name));
  const names = variantsFor(all, options);
  const obstacle = whyNoNamespaces();
  if (obstacle !== undefined) {
    console.log(`skipped: ${obstacle}`);
    return { passed: 0, failed: 0, uncounted: names.length };
  }
  let passed = 0;
  for (const name of names) if (await runScenario(name, "plain")) passed += 1;
  return { passed, failed: names.length - passed };
}
