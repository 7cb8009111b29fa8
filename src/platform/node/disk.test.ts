import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { has, needs } from "../../base/testing/needs.ts";
import { FULL_TIER } from "../../base/testing/tier.ts";
import { runAll } from "../disk.contract.ts";
import type { DiskUnderTest } from "../disk.contract.ts";
import type { DiskError, LockKind } from "../disk.ts";
import { NodeDisk } from "./disk.ts";

async function newDisk(): Promise<DiskUnderTest & { disk: NodeDisk }> {
  const dir = await mkdtemp(join(tmpdir(), "disk-test-"));
  const disk = new NodeDisk();
  return {
    disk,
    dir,
    async until(condition): Promise<void> {
      while (!condition()) await new Promise((next) => setImmediate(next));
    },
    async close(): Promise<void> {
      await new Promise<void>((closed) => disk.close(closed));
      await rm(dir, { recursive: true });
    },
  };
}

runAll(newDisk);

test("a full device is ENOSPC, with its path", needs("/dev/full"), async () => {
  const on = await newDisk();
  const file = on.disk.openSync("/dev/full", { write: true });
  const bytes = new Uint8Array(1);
  let result: DiskError | null = null;
  const write = { op: "write", file, bytes, start: 0, end: 1, offset: 0 } as const;
  on.disk.submit([write], (error) => (result = error));
  await on.until(() => result !== null);
  assert.match(String(result), /write \/dev\/full: ENOSPC/);
  await on.close();
});

test("paths may be as long as the system allows", needs("Linux's system calls"), async () => {
  const on = await newDisk();
  const from = `/${"a".repeat(203)}`.repeat(20) + "/".repeat(15);
  assert.equal(from.length, 4095);
  const results: (DiskError | null)[] = [];
  const rename = { op: "rename", from, to: from.replaceAll("a", "b") } as const;
  on.disk.submit([rename], (error) => results.push(error));
  await on.until(() => results.length > 0);
  assert.equal(results[0]?.code, "ENOENT");
  await on.close();
});

test(
  "a directory that the system does not make is refused, not waited for",
  needs("/proc"),
  async () => {
    const exit = child(`
    try {
      new NodeDisk().mkdirSync("/proc/skein/data");
    } catch (error) {
      console.log(String(error));
    }
  `);
    const giveUp = setTimeout(() => process.kill(exit.pid, "SIGKILL"), 60_000);
    assert.match(await exit.line, /mkdir \/proc\/skein\/data: ENOENT/);
    clearTimeout(giveUp);
  },
);

/** Runs a program with a NodeDisk in another process; returns its first line and how it ended. */
function child(source: string): { pid: number; line: Promise<string>; exit: Promise<unknown> } {
  const disk = new URL("./disk.ts", import.meta.url).href;
  const program = `import { NodeDisk } from ${JSON.stringify(disk)};\n${source}`;
  const args = ["--input-type=module-typescript", "-e", program];
  const process_ = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  const line = new Promise<string>((got) => process_.stdout.once("data", (d) => got(String(d))));
  const exit = new Promise((got) => process_.once("exit", (c, signal) => got(signal ?? c)));
  return { pid: process_.pid!, line, exit };
}

test("an idle disk keeps no process alive, outstanding work does", async () => {
  const idle = child(`new NodeDisk(); console.log("up");`);
  assert.equal(await idle.exit, 0);
  const busy = child(
    `new NodeDisk().submit([{ op: "syncDir", path: "/" }], () => console.log("done"));`,
  );
  assert.equal((await busy.line).trim(), "done");
  assert.equal(await busy.exit, 0);
});

test("large shared buffers are freed after they were written", async () => {
  const writer = child(`
    const disk = new NodeDisk();
    const run = (op) => new Promise((done) => disk.submit([op], done));
    // The server also exposes the collector only after the disk thread has started.
    await run({ op: "syncDir", path: "/" });
    (await import("node:v8")).setFlagsFromString("--expose-gc");
    const collect = (await import("node:vm")).runInNewContext("gc");
    const file = disk.openSync("/dev/null", { write: true });
    const before = process.memoryUsage.rss();
    for (let i = 0; i < 32; i++) {
      const bytes = disk.sharedBuffer(8 << 20).fill(1);
      await run({ op: "write", file, bytes, start: 0, end: 1, offset: 0 });
      collect();
      await new Promise((next) => setTimeout(next));
    }
    console.log(String((process.memoryUsage.rss() - before) >> 20));
  `);
  const grownMib = Number(await writer.line);
  assert.ok(grownMib < 128, `${grownMib} of 256 MiB are still held`);
});

test("a list succeeds although the thread's end is noticed before it", FULL_TIER, async () => {
  const closing = child(`
    const disk = new NodeDisk();
    const run = () => new Promise((done) => disk.submit([{ op: "syncDir", path: "/" }], done));
    // After these the loop is quiet, and looks for the last one in its next iteration only.
    for (let i = 0; i < 8; i++) await run();
    await new Promise(setImmediate);
    const last = run();
    disk.close(() => {});
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
    console.log(String(await last));
  `);
  assert.equal((await closing.line).trim(), "null");
  assert.equal(await closing.exit, 0);
});

test(
  "a hung disk does not block even a quiet event loop",
  needs("POSIX special files"),
  async () => {
    const dir = await mkdtemp(join(tmpdir(), "disk-test-"));
    // To open a named pipe blocks until somebody opens its other end.
    const pipe = join(dir, "pipe");
    execFileSync("mkfifo", [pipe]);
    const hung = child(`
    import { closeSync, constants, openSync } from "node:fs";
    const disk = new NodeDisk();
    const pipe = ${JSON.stringify(pipe)};
    const run = (path) => new Promise((done) => disk.submit([{ op: "syncDir", path }], done));
    const { wait } = Atomics;
    let stands = 0;
    Atomics.wait = (...args) => ((stands += 1), wait(...args));
    // Until it has stood for the pipe: any other event puts that off.
    for (let before = stands; stands === before; ) {
      while (stands === before) await run("/");
      before = stands;
      setTimeout(() => closeSync(openSync(pipe, constants.O_WRONLY)), 20);
      await run(pipe);
    }
  `);
    const giveUp = setTimeout(() => process.kill(hung.pid, "SIGKILL"), 60_000);
    assert.equal(await hung.exit, 0);
    clearTimeout(giveUp);
    await rm(dir, { recursive: true });
  },
);

test("locks die with a killed process", async () => {
  const on = await newDisk();
  const path = join(on.dir, "lock");
  const kinds: LockKind[] = has("record locks") ? ["flock", "record"] : ["flock"];
  const holder = child(`
    const disk = new NodeDisk();
    const file = disk.openSync(${JSON.stringify(path)}, { write: true, create: true });
    console.log(${JSON.stringify(kinds)}.every((kind) => disk.tryLockSync(file, kind)));
    setInterval(() => {}, 1000);`);
  assert.equal((await holder.line).trim(), "true");
  const file = on.disk.openSync(path, { write: true });
  for (const kind of kinds) assert.equal(on.disk.tryLockSync(file, kind), false, kind);
  process.kill(holder.pid, "SIGKILL");
  assert.equal(await holder.exit, has("POSIX signals") ? "SIGKILL" : 1);
  for (const kind of kinds) assert.equal(on.disk.tryLockSync(file, kind), true, kind);
  await on.close();
});
