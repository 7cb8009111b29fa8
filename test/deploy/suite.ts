/** The chart without Kubernetes: its rendering, and its entry script in local processes. */
import { spawnSync } from "node:child_process";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../scripts/test/long.ts";
import { install } from "../compat/programs/install.ts";
import { withTempDir } from "../integration/program.ts";
import { linkClone } from "../linked-clone.ts";
import { runInNamespaces, whyNoNamespaces } from "../namespaces.ts";
import { HELM, RENDERING_CHECKS } from "./rendering.ts";
import { SCENARIOS } from "./scenarios.ts";

/** The scenarios of the small size: those in which a pod could give up or hide data. */
const CI_SCENARIOS = /foreign volume|no cluster starts beside/u;

/** Runs one scenario. Those of feature-scenarios.ts need Helm on the PATH. */
export async function runScenario(name: string): Promise<boolean> {
  const command = [process.execPath, path.join(import.meta.dirname, "scenarios.ts"), name];
  const isOk = await withTempDir((cwd) => runInNamespaces(command, { cwd, env: linkClone(cwd) }));
  console.log(`${isOk ? "ok" : "FAILED"} ${name}`);
  return isOk;
}

async function runRenderingCheck(name: string): Promise<boolean> {
  try {
    await RENDERING_CHECKS[name]!();
  } catch (error) {
    console.log(`FAILED ${name}\n`, error);
    return false;
  }
  console.log(`ok ${name}`);
  return true;
}

/** Puts Helm on the PATH. Returns the reason if this machine cannot install it. */
function installHelm(): string | undefined {
  if (spawnSync("micromamba", ["--version"]).status !== 0) return "needs micromamba, for Helm";
  process.env["PATH"] = `${install(HELM)}:${process.env["PATH"]}`;
  return undefined;
}

/** `--only REGEX` selects by name, at either size. */
export async function run(options: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...options.args], options: { only: { type: "string" } } });
  const selected = (all: object) =>
    Object.keys(all).filter((name) => name.match(values.only ?? ""));
  const scenarios = selected(SCENARIOS);
  const isFull = options.size === "full" || values.only !== undefined;
  const parts = [
    { names: selected(RENDERING_CHECKS), prepare: installHelm, runOne: runRenderingCheck },
    {
      names: scenarios.filter((name) => isFull || CI_SCENARIOS.test(name)),
      prepare: whyNoNamespaces,
      runOne: runScenario,
    },
  ];
  const result = { passed: 0, failed: 0, uncounted: 0 };
  for (const { names, prepare, runOne } of parts.filter((part) => part.names.length > 0)) {
    const obstacle = prepare();
    if (obstacle !== undefined) {
      console.log(`skipped: ${obstacle}`);
      result.uncounted += names.length;
      continue;
    }
    for (const name of names) result[(await runOne(name)) ? "passed" : "failed"] += 1;
  }
  return result;
}
