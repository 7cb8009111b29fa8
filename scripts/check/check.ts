/**
 * `npm run check`: format, lint, types, generated files, tidy. One line per step, and the output of
 * those that failed. `runChecks` is also a part of `npm test`.
 */
import { spawn } from "node:child_process";
import path from "node:path";

const ROOT = path.join(import.meta.dirname, "..", "..");

/** The outcome of one step. */
export interface CheckResult {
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

/** Runs every step, two at a time, and prints one line for each. */
export async function runChecks(print = console.log): Promise<readonly CheckResult[]> {
  const waiting = [...steps()];
  const results: CheckResult[] = [];
  const work = async (): Promise<void> => {
    for (let step = waiting.shift(); step !== undefined; step = waiting.shift()) {
      const result = await run(step);
      results.push(result);
      const word = result.passed ? "ok    " : "FAILED";
      print(`check ${step.name.padEnd(10)} ${word} ${result.seconds.toFixed(1)} s`);
      if (!result.passed || result.output.startsWith("warning:")) print(result.output.trimEnd());
    }
  };
  await Promise.all([work(), work()]);
  return results;
}

if (import.meta.main) {
  const results = await runChecks();
  process.exitCode = results.every((result) => result.passed) ? 0 : 1;
}
