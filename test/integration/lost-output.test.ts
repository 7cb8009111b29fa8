import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import path from "node:path";
import { test } from "node:test";
import { accepts, cleanEnv, ROOT, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

/** A server that takes longer than this to start or stop hangs. */
const LIMIT_MS = 60_000;

/** Starts a server, calls `prepare` with its process, and waits until it accepts connections. */
async function start(
  dataDir: string,
  prepare: (child: ChildProcess) => void,
): Promise<{ child: ChildProcess; gone: Promise<unknown[]> }> {
  const [port] = (await freePorts(1)) as [number];
  const url = `http://127.0.0.1:${port}`;
  const flags = ["--data-dir", dataDir, "--listen-client-urls", url, "--listen-peer-urls"];
  const child = spawn(
    process.execPath,
    [path.join(ROOT, "scripts/start.cjs"), ...flags, "http://127.0.0.1:0"],
    { env: cleanEnv(), stdio: ["ignore", "pipe", "pipe"] },
  );
  const gone = once(child, "exit");
  prepare(child);
  const untilMs = performance.now() + LIMIT_MS;
  while (!(await accepts(port)) || !(await fetch(`${url}/health`)).ok) {
    const isOver = child.exitCode !== null || performance.now() > untilMs;
    if (isOver) child.kill("SIGKILL");
    assert.ok(!isOver, `it does not serve; exit code ${child.exitCode}`);
  }
  return { child, gone };
}

/** Ends the server with SIGTERM, as a supervisor does. Returns the signal that has ended it. */
async function stop(child: ChildProcess, gone: Promise<unknown[]>): Promise<unknown> {
  const timer = setTimeout(() => child.kill("SIGKILL"), LIMIT_MS);
  child.kill("SIGTERM");
  const [, signal] = await gone;
  clearTimeout(timer);
  return signal;
}

test("a server whose parent is gone serves, and ends by SIGTERM", async () => {
  await withTempDir(async (dir) => {
    const { child, gone } = await start(dir, ({ stdout, stderr }) => {
      stdout!.destroy();
      stderr!.destroy();
    });
    assert.equal(await stop(child, gone), "SIGTERM");
  });
});
