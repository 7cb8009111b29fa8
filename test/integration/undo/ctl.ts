import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Io } from "../../../src/cli/ctl/io.ts";
import { runCtl } from "../../../src/cli/ctl/run.ts";

export interface User {
  /** Runs at each question, and gives the answer. Without it, standard input is empty. */
  readonly answer?: () => Promise<string>;
  readonly interruption?: AbortSignal;
}

/** Runs skeinctl in this process. `text` has both output streams, as a byte string. */
export async function ctl(endpoint: string, args: readonly string[], user: User = {}) {
  let text = "";
  const io: Io = {
    out: (more) => (text += more),
    err: (more) => (text += more),
    isTerminal: false,
    env: {},
    readAll: () => Promise.resolve(""),
    readLine: async () => (user.answer === undefined ? null : `${await user.answer()}\n`),
    sleep,
    nowMs: () => performance.now(),
    wallMs: Date.now,
    interruption: () => user.interruption ?? new AbortController().signal,
    newFile: () => assert.fail("no file is expected"),
    promptSecret: () => assert.fail("no password prompt is expected"),
    runProgram: () => assert.fail("no program is expected"),
  };
  const code = await runCtl([`--endpoints=${endpoint}`, "--command-timeout=60s", ...args], io, "0");
  return { code, text };
}
