import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { needs } from "../../base/testing/needs.ts";
import type { NodeLogger } from "./logger.ts";
import { createNodeLogger, timestamp } from "./logger.ts";
import { LineSampler } from "./logger-sampler.ts";

/** Returns the lines that `use` writes. */
async function written(
  options: { level?: string; format?: "json" | "console" },
  use: (logger: NodeLogger) => void,
): Promise<readonly string[]> {
  const dir = mkdtempSync(path.join(tmpdir(), "skein-log-"));
  try {
    const file = path.join(dir, "log");
    const { level = "info", format = "json" } = options;
    const logger = createNodeLogger({ outputs: [file], level, format });
    use(logger);
    await logger.close();
    return readFileSync(file, "utf8").trimEnd().split("\n");
  } finally {
    rmSync(dir, { recursive: true });
  }
}

test("a line has etcd's keys, the fields, and 64-bit numbers as text", async () => {
  const [line] = await written({}, (logger) => {
    logger.with({ group: "a" }).log("warn", "slow", { tookMs: 3, id: 1n << 63n, urls: ["x"] });
  });
  const { ts, caller, ...rest } = JSON.parse(line!) as Record<string, unknown>;
  assert.match(String(ts), /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}(Z|[+-]\d{4})$/);
  assert.match(String(caller), /^node\/logger\.test\.ts:\d+$/);
  assert.deepEqual(rest, {
    level: "warn",
    msg: "slow",
    group: "a",
    tookMs: 3,
    id: "9223372036854775808",
    urls: ["x"],
  });
});

test("closing writes all that is queued", async () => {
  const lines = await written({}, (logger) => {
    for (let at = 0; at < 90; at += 1) logger.log("info", "line", { at });
    logger.fatal("last");
  });
  assert.equal(lines.length, 91);
  assert.match(lines.at(-1)!, /"fatal".*"last"/);
});

test("lines below the level are not written, and the logger says so", async () => {
  const lines = await written({ level: "warn" }, (logger) => {
    assert.equal(logger.enabled("info"), false);
    assert.equal(logger.enabled("error"), true);
    logger.log("info", "no");
    logger.log("error", "yes");
  });
  assert.equal(lines.length, 1);
});

test("console lines are tabs and JSON", async () => {
  const [plain, fields] = await written({ format: "console" }, (logger) => {
    logger.log("info", "alone");
    logger.log("info", "more", { a: 1 });
  });
  assert.match(plain!, /^\S+Z?\tinfo\talone$/);
  assert.match(fields!, /\tinfo\tmore\t\{"a":1\}$/);
});

test("a message that repeats itself is thinned out, others are not", () => {
  const sampler = new LineSampler();
  let admitted = 0;
  for (let at = 0; at < 1000; at += 1) if (sampler.admits("info", "again", 5)) admitted += 1;
  assert.equal(admitted, 109);
  assert.equal(sampler.admits("info", "other", 5), true);
  assert.equal(sampler.admits("info", "again", 1005), true);
});

test("timestamps are Go's, with microseconds", () => {
  const expected = /^2026-11-21T\d\d:\d\d:\d\d\.005000(Z|[+-]\d{4})$/;
  assert.match(timestamp(new Date("2026-11-21T12:00:00.005Z")), expected);
});

const LOGGER = JSON.stringify(import.meta.resolve("./logger.ts"));
/** Much more than is needed: a process that takes this long hangs. */
const LIMIT_MS = 30_000;

for (const how of ["close", "flush"] as const) {
  for (const reader of ["gone", "asleep"] as const) {
    const options = reader === "asleep" ? needs("pipes that do not block") : {};
    test(`a program ends though the reader of its log is ${reader}: ${how}`, options, async () => {
      const script = `
        const { createNodeLogger } = await import(${LOGGER});
        const logger = createNodeLogger({ outputs: ["stdout"], level: "info", format: "json" });
        const text = "x".repeat(100_000);
        process.stdin.once("data", async () => {
          for (let at = 0; at < 20; at += 1) logger.log("info", "line", { text });
          await logger.${how}();
          process.exit(7);
        });`;
      const child = spawn(process.execPath, ["--input-type=module", "--eval", script], {
        stdio: ["pipe", "pipe", "inherit"],
      });
      if (reader === "gone") child.stdout.destroy();
      child.stdin.end("go");
      const timer = setTimeout(() => child.kill("SIGKILL"), LIMIT_MS);
      assert.deepEqual(await once(child, "exit"), [7, null]);
      clearTimeout(timer);
    });
  }
}

test("the last line of a crash is written, although the thread pool is busy", () => {
  const script = `
    const { createNodeLogger } = await import(${LOGGER});
    const { pbkdf2 } = await import("node:crypto");
    const logger = createNodeLogger({ outputs: ["stdout"], level: "info", format: "json" });
    pbkdf2("", "", 2 ** 30, 32, "sha256", () => {});
    logger.fatal("the reason");
    logger.flush();
    process.kill(process.pid, "SIGKILL");`;
  const env = { ...process.env, UV_THREADPOOL_SIZE: "1" };
  const { stdout } = spawnSync(process.execPath, ["--input-type=module", "-e", script], { env });
  assert.match(String(stdout), /"msg":"the reason"/);
});
