// `skeindb/multiraft` on real sockets and files, with examples/multiraft/cache.ts.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";
import { startNode } from "../../src/embed/multiraft.ts";

const ROOT = path.join(import.meta.dirname, "../..");
const EXAMPLE = path.join(ROOT, "examples/multiraft/cache.ts");

test("the sharded cache prints what its comments say", async () => {
  const source = readFileSync(EXAMPLE, "utf8");
  const args = ["--conditions=skein-source", EXAMPLE];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 120_000 });
  const expected = [...source.matchAll(/^console\.log.* \/\/ (.*\n)/gm)].map(([, line]) => line);
  assert.equal(expected.length, 5);
  assert.equal(stdout, expected.join(""));
});

test("a node locks its directory, and finds its groups there again", async (t) => {
  const dir = mkdtempSync(path.join(tmpdir(), "skein-multiraft-"));
  t.after(() => rmSync(dir, { recursive: true }));
  const start = (listen = "127.0.0.1:0") => {
    let sum = 0;
    const machine = {
      apply: (command: Uint8Array) => (sum += command[0]!),
      snapshot: () => [Uint8Array.of(sum)],
      restore: () => ({ write: (chunk: Uint8Array) => (sum = chunk[0]!), finish: () => {} }),
    };
    const options = { id: 1n, dir, listen, addressOf: () => undefined, requestTimeoutMs: 120_000 };
    return startNode({ ...options, createStateMachine: () => machine });
  };
  const first = await start();
  await first.createGroup(5, [1n]);
  assert.equal(await first.propose(5, Uint8Array.of(2)), 2);
  await assert.rejects(start(), /is in use/);
  await assert.rejects(start(first.address), /EADDRINUSE/);
  await assert.rejects(start("nowhere"), /is not host:port/);
  await first.close();
  await assert.rejects(first.readIndex(5), { code: "stopped" });
  const second = await start();
  assert.equal(await second.propose(5, Uint8Array.of(3)), 5);
  await second.close();
});
