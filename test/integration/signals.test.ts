import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { constants } from "node:os";
import { test } from "node:test";
import { needOracle } from "../compat/oracles/oracles.ts";
import { spawnServer, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

/** These suspend every process. */
const SUSPENDING = /STOP|TSTP|TTIN|TTOU/u;
/** These end a Go program. The test checks that. */
const FATAL = /^SIG(?:HUP|INT|QUIT|ILL|TRAP|ABRT|IOT|BUS|FPE|KILL|SEGV|TERM|STKFLT|SYS)$/u;

async function goSurvives(oracle: string, signal: NodeJS.Signals): Promise<boolean> {
  const child = spawn(oracle, ["urls"]);
  const exited = once(child, "exit");
  child.stdin.on("error", () => {}).write('""\n');
  await once(child.stdout, "data");
  child.kill(signal);
  // A signal is handled on another thread, so the verdict on a fatal one must not race with EOF.
  if (!FATAL.test(signal)) child.stdin.end();
  return (await exited)[0] === 0;
}

test("no signal that Go survives opens a debugger or ends the server", async (t) => {
  const oracle = needOracle(t, "readers");
  if (oracle === undefined) return;
  const signals = (Object.keys(constants.signals) as NodeJS.Signals[]).filter(
    (name) => !SUSPENDING.test(name),
  );
  await withTempDir(async (dir) => {
    const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
    const server = spawnServer([
      `--data-dir=${dir}`,
      `--listen-client-urls=${client}`,
      `--listen-peer-urls=${peer}`,
    ]);
    try {
      await server.saw(/ready to serve client requests/);
      for (const signal of signals) {
        if (!(await goSurvives(oracle, signal))) continue;
        server.kill(signal);
        const status = await fetch(`${client}/livez`).then((reply) => reply.status, String);
        assert.equal(status, 200, signal);
      }
      server.kill("SIGTERM");
      assert.equal((await server.exited).signal, "SIGTERM");
      assert.doesNotMatch(server.stderr, /debugger|inspector/i);
    } finally {
      server.kill("SIGKILL");
    }
  });
});
