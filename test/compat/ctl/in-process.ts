/** Runs skeinctl inside the test's process, which is ten times as fast as starting it. */
import { toByteString } from "../../../src/base/text.ts";
import type { Io } from "../../../src/cli/ctl/io.ts";
import { newFile } from "../../../src/cli/ctl/new-file.ts";
import { runCtl } from "../../../src/cli/ctl/run.ts";
import type { Outcome } from "./normalise.ts";
import type { Step } from "./step.ts";

const VERSION = "0.1.0";

function needsProcess(): never {
  throw new Error("this command needs a process of its own");
}

function ioOf({ stdin = "", env = {} }: Step, out: Buffer[], err: Buffer[]): Io {
  let rest = toByteString(stdin);
  const take = (end: number): string => {
    const taken = rest.slice(0, end);
    rest = rest.slice(end);
    return taken;
  };
  return {
    out: (text) => void out.push(Buffer.from(text, "latin1")),
    err: (text) => void err.push(Buffer.from(text, "latin1")),
    readAll: async () => take(rest.length),
    readLine: async () => (rest === "" ? null : take(rest.indexOf("\n") + 1 || rest.length)),
    env: Object.fromEntries(Object.entries(env).map(([name, text]) => [name, toByteString(text)])),
    isTerminal: false,
    sleep: (delayMs) => new Promise((resolve) => setTimeout(resolve, delayMs)),
    nowMs: () => performance.now(),
    wallMs: () => Date.now(),
    newFile,
    promptSecret: needsProcess,
    runProgram: needsProcess,
    interruption: () => new AbortController().signal,
  };
}

/**
 * Runs skeinctl with these arguments, and with the input and environment of `step`. Returns its
 * output and exit code.
 */
export async function runHere(
  step: Step,
  args: readonly string[],
  overrides: Partial<Io> = {},
): Promise<Outcome> {
  const out: Buffer[] = [];
  const err: Buffer[] = [];
  const exitCode = await runCtl(
    args.map(toByteString),
    { ...ioOf(step, out, err), ...overrides },
    VERSION,
  );
  return { exitCode, stdout: Buffer.concat(out), stderr: Buffer.concat(err) };
}
