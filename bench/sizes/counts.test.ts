import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempDisposableSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { test } from "node:test";
import { COUNTING_ARGS, takeCounts, totalOf } from "./counts.ts";

const PROGRAM = `
  const bytes = new Uint8Array(1e6);
  const views = [new Uint8Array(bytes.buffer), Buffer.from(bytes.buffer)];
  Buffer.concat(views).set(bytes);
  const { Worker } = require("node:worker_threads");
  new Worker("Buffer.alloc(4e6)", { eval: true, execArgv: [] });
`;

test("buffers and copies count once, in every thread, and views do not count", () => {
  using dir = mkdtempDisposableSync(path.join(os.tmpdir(), "skein-counts-"));
  const file = path.join(dir.path, "counts");
  execFileSync(process.execPath, [...COUNTING_ARGS, "--eval", PROGRAM], {
    env: { SKEIN_BENCH_COUNTS: file },
  });
  const { allocated, copied } = takeCounts(file);
  assert.equal(Math.round(totalOf(allocated) / 1e6), 7, "megabytes of new buffers");
  assert.equal(Math.round(totalOf(copied) / 1e6), 3, "copied megabytes");
  assert.equal(totalOf(takeCounts(file).allocated), 0, "counts are taken only once");
});
