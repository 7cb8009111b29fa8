import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { getPriority } from "node:os";
import { test } from "node:test";
import { needs } from "../../src/base/testing/needs.ts";
import { withTempDir } from "../../test/integration/program.ts";
import { runJob } from "./job.ts";

test("a job can run at low priority, and keep its output in a file", needs("a POSIX shell"), () =>
  withTempDir(async (cwd) => {
    const outputFile = `${cwd}/kept`;
    const command = [process.execPath, "-p", "os.getPriority()"];
    const job = await runJob({ command, cwd, timeoutMs: 60_000, isLowPriority: true, outputFile });
    assert.equal(job.exitCode, 0);
    assert.ok(Number(job.output) >= Math.min(19, getPriority() + 19), job.output);
    assert.equal(readFileSync(outputFile, "utf8"), job.output);
  }),
);
