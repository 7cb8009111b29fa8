/** Checks the chart's features, as Helm renders them, with local processes as pods. */
import assert from "node:assert/strict";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { install } from "../compat/programs/install.ts";
import { FEATURE_SCENARIOS } from "./feature-scenarios.ts";
import { HELM } from "./rendering.ts";
import { runScenario } from "./suite.ts";

const CHECKS: Record<string, () => unknown> = Object.fromEntries(
  Object.keys(FEATURE_SCENARIOS).map((name) => [
    `as processes: ${name}`,
    async () => assert.ok(await runScenario(name)),
  ]),
);

/** The checks of the small size: those in which a user could keep or gain access, or lose data. */
const CI_CHECKS = /upgrades take permissions away|with a bad password|a backup brings back/u;

/** `--only REGEX` selects checks by name. */
export async function run({ size, args }: LongOptions): Promise<LongResult> {
  const { only } = parseArgs({ args: [...args], options: { only: { type: "string" } } }).values;
  process.env["PATH"] = `${install(HELM)}:${process.env["PATH"]}`;
  const pattern = RegExp(only ?? (size === "ci" ? CI_CHECKS : ""));
  const names = Object.keys(CHECKS).filter((name) => pattern.test(name));
  let failed = 0;
  for (const name of names) {
    try {
      await CHECKS[name]!();
      console.log(`ok ${name}`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED ${name}\n`, error);
    }
  }
  return { passed: names.length - failed, failed };
}
