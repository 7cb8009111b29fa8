/**
 * `node run-page.ts [--install] PAGE... LOG_DIR`: runs the steps of pages in one shell, in the
 * working directory. Without `--install`, it leaves out the blocks that install packages.
 */
import { spawn } from "node:child_process";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import path from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { matches, type Step, stepsOf } from "./page.ts";

/** Ends a step that hangs, or that never gives the expected output. */
const STEP_MS = 120_000;
const RETRY_MS = 500;
/** How much of each log a failure shows. */
const TAIL_CHARS = 1500;
/** How many different outputs of a repeated command a failure shows. */
const ATTEMPTS_SHOWN = 5;

const { values, positionals: pages } = parseArgs({
  options: { install: { type: "boolean" } },
  allowPositionals: true,
});
const logDir = pages.pop()!;
const shell = spawn("bash", { stdio: ["pipe", "pipe", "ignore"] });
const replies = createInterface(shell.stdout)[Symbol.asyncIterator]();
/** The log file of each background block. */
const backgrounds = new Map<string, string>();
let scriptCount = 0;
let lastLog = "/dev/null";
/** The outputs of the present step's failed attempts. The first often explains the others. */
const attemptOutputs = new Set<string>();

/** Returns the shell's answer to `line`, or undefined if the shell has exited. */
async function ask(line: string): Promise<string | undefined> {
  shell.stdin.write(`${line}\n`);
  return (await replies.next()).value as string | undefined;
}

/** A command that runs `text` in the session, with its output in a new `lastLog`. */
function sourcing(text: string): string {
  const script = path.join(logDir, String((scriptCount += 1)));
  lastLog = `${script}.log`;
  writeFileSync(script, text);
  writeFileSync(lastLog, "");
  return `source '${script}' >'${lastLog}' 2>&1 </dev/null`;
}

async function printsExpected({ text, expected }: Step & { kind: "command" }): Promise<boolean> {
  const hasFailed = (await ask(`${sourcing(text)}; echo $?`)) !== "0";
  const output = readFileSync(lastLog, "utf8");
  return hasFailed === expected.includes("Error") && matches(expected, output, "whole");
}

async function succeeds(step: Step): Promise<boolean> {
  switch (step.kind) {
    case "install":
      return values.install !== true || succeeds({ ...step, kind: "script" });
    case "download":
      // The suite has run it already, outside the network namespace.
      return true;
    case "script":
      return (await ask(`set -e; ${sourcing(step.text)}; set +e; echo 0`)) === "0";
    case "command":
      while (!(await printsExpected(step))) {
        if (!step.retries) return false;
        attemptOutputs.add(tail(lastLog));
        await sleep(RETRY_MS);
      }
      attemptOutputs.clear();
      return true;
    case "background":
      // Job control gives the block its own process group, and leaves SIGINT enabled. With the
      // trap, `wait` returns only after the block's program has exited.
      await ask(
        `set -m; (trap exit INT TERM; ${sourcing(step.text)}) & ${step.name}=$!; set +m; echo 0`,
      );
      backgrounds.set(step.name, lastLog);
      return true;
    case "output":
      while (!matches(step.text, readFileSync(backgrounds.get(step.name)!, "utf8"), "part")) {
        await sleep(RETRY_MS);
      }
      return true;
    case "file": {
      const file = path.join((await ask("pwd"))!, step.name);
      mkdirSync(path.dirname(file), { recursive: true });
      writeFileSync(file, step.text);
      return true;
    }
  }
}

function tail(file: string): string {
  return readFileSync(file, "utf8").slice(-TAIL_CHARS);
}

function fail(page: string, step: Step, why: string): never {
  for (const [name, log] of backgrounds) console.error(`--- background ${name}\n${tail(log)}`);
  console.error(`--- ${page}:${step.line} ${why}\n${step.text}`);
  if (step.kind === "command") console.error(`--- expected\n${step.expected}`);
  for (const output of [...attemptOutputs].slice(0, ATTEMPTS_SHOWN)) {
    console.error(`--- an earlier attempt\n${output}`);
  }
  console.error(`--- last output\n${tail(lastLog)}`);
  process.exit(1);
}

for (const page of pages) {
  for (const step of stepsOf(readFileSync(page, "utf8"))) {
    const timer = setTimeout(() => fail(page, step, "timed out"), STEP_MS);
    if (!(await succeeds(step))) fail(page, step, "failed");
    clearTimeout(timer);
  }
}
// Background processes end with the PID namespace.
process.exit(0);
