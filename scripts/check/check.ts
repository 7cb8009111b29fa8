/**
 * `npm run check [-- STEP…]`: format, lint, types, generated files, tidy. Prints a line for each
 * step, the output of those that failed, and then `N passed, N failed`.
 */
import { spawn } from "node:child_process";
import path from "node:path";

const ROOT = path.join(import.meta.dirname, "..", "..");

/** The outcome of one step. */
interface CheckResult {
  readonly name: string;
  readonly passed: boolean;
  readonly output: string;
  readonly seconds: number;
}

interface Step {
  readonly name: string;
  readonly command: readonly string[];
  /** What to do about a failure. */
  readonly remedy: string;
}

function node(script: string, ...args: string[]): readonly string[] {
  return [process.execPath, path.join("scripts", script), ...args];
}

function tool(name: string, ...args: string[]): readonly string[] {
  return [path.join("node_modules", ".bin", name), ...args];
}

function steps(): readonly Step[] {
  return [
    { name: "format", command: tool("oxfmt", "--check", "."), remedy: "npm run format" },
    {
      name: "lint",
      command: tool("oxlint", "--type-aware", "--deny-warnings", "--quiet"),
      remedy: "see the rule's name in .oxlintrc.json",
    },
    // Each further thread would check the shared types again.
    { name: "types", command: tool("tsc", "-p", ".", "--singleThreaded"), remedy: "fix the types" },
    { name: "console", command: tool("tsc", "-p", "console"), remedy: "fix the types" },
    { name: "playground", command: tool("tsc", "-p", "playground/page"), remedy: "fix the types" },
    { name: "tidy", command: node("check/tidy.ts"), remedy: "the limits are in CONTRIBUTING.md" },
    {
      name: "flag docs",
      command: node("generate/docs-flags.ts", "--check"),
      remedy: "node scripts/generate/docs-flags.ts",
    },
    {
      name: "command docs",
      command: node("generate/docs-commands.ts", "--check"),
      remedy: "node scripts/generate/docs-commands.ts",
    },
    { name: "Chinese", command: node("check/translations.ts"), remedy: "see site/README.md" },
    {
      name: "codecs",
      command: node("generate/proto-gen.ts", "--check"),
      remedy: "node scripts/generate/proto-gen.ts",
    },
  ];
}

function run(step: Step): Promise<CheckResult> {
  const startMs = performance.now();
  const { promise, resolve } = Promise.withResolvers<CheckResult>();
  const child = spawn(step.command[0]!, step.command.slice(1), {
    cwd: ROOT,
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  const collect = (chunk: string): void => {
    output += chunk;
  };
  child.stdout.setEncoding("utf8").on("data", collect);
  child.stderr.setEncoding("utf8").on("data", collect);
  const finish = (passed: boolean): void =>
    resolve({
      name: step.name,
      passed,
      output: passed ? output : `${output}remedy: ${step.remedy}\n`,
      seconds: (performance.now() - startMs) / 1000,
    });
  child.on("error", (error) => {
    output += `${error.message}\n`;
    finish(false);
  });
  child.on("close", (status) => finish(status === 0));
  return promise;
}

/** Runs the steps, two at a time, and prints one line for each. */
async function runChecks(chosen: readonly Step[]): Promise<readonly CheckResult[]> {
  const waiting = [...chosen];
  const results: CheckResult[] = [];
  const work = async (): Promise<void> => {
    for (let step = waiting.shift(); step !== undefined; step = waiting.shift()) {
      const result = await run(step);
      results.push(result);
      const word = result.passed ? "ok    " : "FAILED";
      console.log(`check ${step.name.padEnd(10)} ${word} ${result.seconds.toFixed(1)} s`);
      if (!result.passed || result.output.startsWith("warning:"))
        console.log(result.output.trimEnd());
    }
  };
  await Promise.all([work(), work()]);
  return results;
}

async function main(names: readonly string[]): Promise<number> {
  const known = steps().map(({ name }) => name);
  const unknown = names.find((name) => !known.includes(name));
  if (unknown !== undefined) {
    console.error(`there is no step ${unknown}; there are: ${known.join(", ")}`);
    return 2;
  }
  const chosen = steps().filter(({ name }) => names.length === 0 || names.includes(name));
  const failed = (await runChecks(chosen)).filter(({ passed }) => !passed).length;
  console.log(`${chosen.length - failed} passed, ${failed} failed`);
  return failed === 0 ? 0 : 1;
}

process.exitCode = await main(process.argv.slice(2));
