// One table of all programs, with their signals and the flags of their descriptors.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, describe, test } from "node:test";
import { needs } from "../../../src/base/testing/needs.ts";
import { SUBCOMMANDS } from "../../../src/cli/server/subcommands.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { toolArgs, toolReady } from "../abuse/tools.ts";
import { cleanEnv, ROOT } from "../program.ts";
import { freePort } from "../server-process.ts";
import {
  Called,
  endLongRun,
  type LongRun,
  longRuns,
  STATUS,
  type Wiring,
} from "./start-and-exit.ts";

const node = (file: string): string[] => [process.execPath, path.join(ROOT, file)];
const COMMANDS = {
  skein: node("scripts/start.cjs"),
  skeinctl: node("src/cli/ctl/main.ts"),
  skeinutl: node("src/cli/utl/main.ts"),
};
const CLUSTER = node("src/cli/cluster/main.ts");
const OPTIONS = { ...needs("/proc", "Linux's tools"), concurrency: 3 };

const dir = mkdtempSync(path.join(tmpdir(), "skein-test-"));
const member = await testMember();
after(async () => {
  await member.close();
  rmSync(dir, { recursive: true, force: true, maxRetries: 5 });
});
await member.client.kv.put("a", "1");
const endpoint = new URL(member.endpoints[0]!).host;
const ctl = (...args: string[]): string[] => [
  ...COMMANDS.skeinctl,
  `--endpoints=${endpoint}`,
  "--command-timeout=60s",
  "--dial-timeout=60s",
  ...args,
];

const RUNS: Record<string, LongRun> = {
  ...longRuns(COMMANDS, endpoint),
  cluster: { command: [...CLUSTER, "1"], ready: /m1: leader/ },
  top: { command: ctl("top"), ready: /q quits/ },
  "a prompt": { command: ctl("--user=root", "get", "a"), ready: /Password/ },
};
for (const { name } of SUBCOMMANDS) {
  const args = toolArgs(name, { endpoint, dir }, await freePort());
  RUNS[name] = { command: [...COMMANDS.skein, ...args], ready: toolReady(name) };
}

/** A program, its descriptors, the signal that ends it, and its status if that is unusual. */
const SIGNALLED: readonly (readonly [string, Wiring, keyof typeof STATUS, number?])[] = [
  ...SUBCOMMANDS.map(({ name }) => [name, "pipes", "SIGTERM"] as const),
  ["gateway", "sockets", "SIGINT"],
  ["skein", "pipes", "SIGKILL"],
  ["skein", "sockets", "SIGTERM"],
  ["skein", "a terminal", "SIGHUP"],
  ["skeinctl", "pipes", "SIGQUIT"],
  ["skeinctl", "sockets", "SIGKILL"],
  ["skeinctl", "a terminal", "SIGHUP"],
  ["skeinutl", "pipes", "SIGQUIT"],
  ["cluster", "pipes", "SIGTERM"],
  ["top", "a terminal", "SIGQUIT", 0],
  ["a prompt", "a terminal", "SIGQUIT"],
  ["a prompt", "a terminal", "SIGTERM"],
  ["a prompt", "pipes", "SIGKILL"],
];

/** A program that ends by itself, its descriptors, and its exit code. */
const SHORT_RUNS: readonly (readonly [string, readonly string[], Wiring, number])[] = [
  ["skein, refused", [...COMMANDS.skein, "--initial-cluster=x"], "sockets", 1],
  ["skein gateway --help", [...COMMANDS.skein, "gateway", "--help"], "pipes", 0],
  ["skeinctl get", ctl("get", "a"), "pipes", 0],
  ["skeinctl lock", ctl("lock", "short", "true"), "non-blocking pipes", 0],
  ["skeinutl snapshot status", [...COMMANDS.skeinutl, "snapshot", "status", "none"], "pipes", 1],
  ["skeinutl version", [...COMMANDS.skeinutl, "version"], "non-blocking pipes", 0],
  ["cluster --help", [...CLUSTER, "--help"], "pipes", 0],
];

// Node sets O_NONBLOCK on a pipe. If it stays set, the next command on that pipe loses output.
describe("a program leaves its caller's descriptors as it found them", OPTIONS, () => {
  for (const [name, wiring, signal, status = STATUS[signal]] of SIGNALLED) {
    test(`${name}, with ${wiring}, ends only at ${signal}`, async () => {
      const { command, ready } = RUNS[name]!;
      using called = new Called(command, wiring, dir);
      assert.equal(await endLongRun(called, { ready, wiring }, signal), status);
    });
  }
  for (const [name, command, wiring, code] of SHORT_RUNS) {
    test(`${name}, with ${wiring}, loads no cache from TMPDIR`, async () => {
      const temporary = mkdtempSync(path.join(dir, "tmp-"));
      const env = { ...cleanEnv({ TMPDIR: temporary }), NODE_COMPILE_CACHE: undefined };
      using called = new Called(command, wiring, dir, env);
      assert.equal(await called.status(), code);
      assert.deepEqual(readdirSync(temporary), []);
    });
  }
});

test("a server refuses an address space in which a login could abort it", OPTIONS, () => {
  const limited = ["-c", 'ulimit -v 6000000 && exec "$@"', "sh", ...COMMANDS.skein];
  // Without the refusal, this URL fails the start in another way.
  const flags = [`--data-dir=${dir}/limited`, `--listen-peer-urls=http://${endpoint}`];
  const { status, stderr } = spawnSync("/bin/sh", [...limited, ...flags], { env: cleanEnv() });
  assert.match(String(stderr), /less than 8 GiB.*Lift ulimit -v/);
  assert.equal(status, 1);
});

test("a debugger that opened before a program's first line is closed", OPTIONS, () => {
  const script = `const inspector = require("node:inspector");
    inspector.open(0);
    require("node:module").flushCompileCache = process.exit = () => {
      require("node:fs").writeSync(1, "debugger: " + inspector.url());
      process.reallyExit(0);
    };`;
  writeFileSync(`${dir}/early.cjs`, script);
  for (const [program, ...args] of [COMMANDS.skeinctl, COMMANDS.skeinutl, CLUSTER]) {
    const words = ["--require", `${dir}/early.cjs`, ...args, "--help"];
    const output = execFileSync(program!, words, { env: cleanEnv(), stdio: "pipe" });
    assert.match(String(output), /debugger: undefined$/, args[0]);
  }
});

test("a debugger that a signal opened before the start stays closed", OPTIONS, () => {
  const script = `const inspector = require("node:inspector");
    process.debugPort = 0;
    process.kill(process.pid, "SIGUSR1");
    while (inspector.url() === undefined);
    require("${ROOT}/src/cli/common/start.ts").startProgram();
    process.on("exit", () => require("node:fs").writeSync(1, "debugger: " + inspector.url()));
    setTimeout(() => {}, 100);`;
  writeFileSync(`${dir}/signalled.cjs`, script);
  const options = { env: cleanEnv(), stdio: "pipe" } as const;
  const output = execFileSync(process.execPath, [`${dir}/signalled.cjs`], options);
  assert.equal(String(output), "debugger: undefined");
});

test("the libraries change nothing in the user's process", OPTIONS, () => {
  const script = `
    const state = () => [
      process.eventNames().map((name) => [name, process.listenerCount(name)]),
      ["stdin", "stdout", "stderr"].map((name) => Object.getOwnPropertyDescriptor(process, name)),
      fs.readFileSync("/proc/self/fdinfo/1", "utf8"), process.title, Object.keys(process.env),
      require("node:module").getCompileCacheDir(),
    ];
    const before = state();
    require("./src/index.ts").startMember({ dataDir: "${dir}/embedded" }).then(async (member) => {
      await member.client().kv.put("a", "1");
      assert.deepEqual(state(), before);
      await member.close();
    });`;
  execFileSync(process.execPath, ["-e", script], {
    cwd: ROOT,
    env: { NODE_COMPILE_CACHE: process.env["NODE_COMPILE_CACHE"] },
    stdio: "pipe",
  });
});
