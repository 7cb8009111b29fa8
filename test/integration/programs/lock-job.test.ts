// `skeinctl lock` and its relatives keep their lease, whatever happens to their output, and end
// their job when they lose it.
import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, constants, existsSync, mkdtempSync, openSync, readFileSync } from "node:fs";
import { writeFileSync, writeSync } from "node:fs";
import { constants as osConstants } from "node:os";
import path from "node:path";
import { describe, test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { needs } from "../../../src/base/testing/needs.ts";
import { testMember } from "../../../src/embed/testing.ts";
import { until } from "../../until.ts";
import { cleanEnv, ROOT, withTempDir } from "../program.ts";
import { freePort } from "../server-process.ts";
import { Called, hasTakenSignals } from "./start-and-exit.ts";

const OPTIONS = { ...needs("/proc", "Linux's tools"), concurrency: 4 };
/** Elsewhere, a program without any terminal cannot tell whether it runs under nohup. */
const SEES_NOHUP = { skip: process.arch !== "x64" && "needs x86-64" };
/** Longer than the time within which skeinctl takes two signals for one. */
const SEPARATE_SIGNALS_MS = 600;
/** After this time, skeinctl has usually warned of an endpoint that is down. */
const OUTAGE_WARNING_MS = 2500;
const SHORT_TTL_S = 6;
const SIGRTMIN = 34;
const SIGRTMAX = 64;
/** This job ends with 7 once the file `end` exists. */
const job = (dir: string): string[] => [
  "sh",
  "-c",
  `: >${dir}/started; while [ -e ${dir}/started -a ! -e ${dir}/end ]; do sleep 0.1; done; exit 7`,
];

/**
 * A job that exits with 0 at SIGTERM. It has a child without its environment, and an orphan, which
 * ignores SIGTERM if it `isStubborn`. All three end when `dir` is removed.
 */
function family(dir: string, isStubborn: boolean): string[] {
  const waits = `echo $$ >>${dir}/pids; while [ -d ${dir} ]; do /bin/sleep 0.1; done`;
  const orphan = `${isStubborn ? 'trap "" TERM; ' : ""}${waits}`;
  const script = [
    `trap ': >${dir}/terminated; exit 0' TERM;`,
    `env -i /bin/sh -c '${waits}' &`,
    `(sh -c '${orphan}' &);`,
    waits,
  ];
  return ["sh", "-c", script.join(" ")];
}

function isRunning(pid: string): boolean {
  return (
    existsSync(`/proc/${pid}`) && !/^State:\tZ/m.test(readFileSync(`/proc/${pid}/status`, "utf8"))
  );
}

async function setUp(t: TestContext) {
  const member = await testMember(t);
  const main = path.join(ROOT, "src/cli/ctl/main.ts");
  const limits = ["--command-timeout=60s", "--dial-timeout=60s"];
  const ctl = [process.execPath, main, `--endpoints=${member.endpoints[0]}`, ...limits];
  const holders = async (): Promise<number> =>
    (await member.client.kv.range("l/", { prefix: true })).count;
  return { member, ctl, holders };
}

/** Starts `command` with both outputs on a pipe that is full, or that has no reader. */
function startOnPipe(command: readonly string[], dir: string, state: "full" | "closed") {
  execFileSync("mkfifo", [`${dir}/pipe`]);
  const filler = openSync(`${dir}/pipe`, constants.O_RDWR | constants.O_NONBLOCK);
  const writer = openSync(`${dir}/pipe`, "w");
  assert.throws(() => {
    for (;;) writeSync(filler, Buffer.alloc(4096));
  }, /EAGAIN/);
  if (state === "closed") closeSync(filler);
  const child = spawn(command[0]!, command.slice(1), {
    env: cleanEnv(),
    stdio: ["ignore", writer, writer],
  });
  closeSync(writer);
  return {
    child,
    [Symbol.dispose]() {
      child.kill("SIGKILL");
      if (state === "full") closeSync(filler);
    },
  };
}

describe("the holder of a lease", OPTIONS, () => {
  test("a job gets variables that are not UTF-8 unchanged", async (t) => {
    const { ctl } = await setUp(t);
    const script = `export RAW="$(printf '\\303\\334 %%s\\nx')"; exec "$@"`;
    const words = ["-c", script, "sh", ...ctl, "lock", "l", "--", "printenv", "RAW"];
    const options = { env: cleanEnv(), encoding: "latin1" } as const;
    const { stdout } = await promisify(execFile)("sh", words, options);
    assert.equal(stdout, "\xc3\xdc %s\nx\n");
  });

  test("a job inherits no ignored signal of lock", SEES_NOHUP, async (t) => {
    const { ctl } = await setUp(t);
    const words = [...ctl.slice(1), "lock", "l", "--", "grep", "SigIgn", "/proc/self/status"];
    const { stdout } = await promisify(execFile)(ctl[0]!, words, { env: cleanEnv() });
    assert.match(stdout, /^SigIgn:\t0{16}$/mu);
  });

  for (const words of [
    ["lock", "l", "--ttl=600"],
    ["elect", "l", "me"],
  ]) {
    test(`${words[0]} fails when somebody deletes its key`, async (t) => {
      const { member, ctl } = await setUp(t);
      const child = spawn(ctl[0]!, [...ctl.slice(1), ...words], { env: cleanEnv() });
      t.after(() => child.kill("SIGKILL"));
      let warnings = "";
      child.stderr.on("data", (text) => (warnings += String(text)));
      await once(child.stdout, "data");
      const closed = once(child, "close");
      await member.client.kv.delete("l/", { prefix: true });
      assert.deepEqual(await closed, [1, null]);
      assert.match(warnings, /the key was lost/);
    });
  }

  for (const loss of ["a revoked lease", "a deleted key", "an outage", "a hangup"] as const) {
    test(
      `${loss} ends the job of lock with all its descendants`,
      loss === "a hangup" ? SEES_NOHUP : {},
      (t) =>
        withTempDir(async (dir) => {
          const { member, ctl, holders } = await setUp(t);
          const ttl = `--ttl=${loss === "an outage" ? SHORT_TTL_S : 600}`;
          // Only one case waits for SIGKILL.
          const words = [
            ...ctl,
            "lock",
            "l",
            ttl,
            "--",
            ...family(dir, loss === "a revoked lease"),
          ];
          using lock = new Called(words, "sockets", dir);
          const started = (): string[] =>
            existsSync(`${dir}/pids`)
              ? (readFileSync(`${dir}/pids`, "utf8").match(/\d+/g) ?? [])
              : [];
          await until(() => started().length === 3);
          const [key] = await member.client.kv.getAll("l/");
          if (loss === "a revoked lease") await member.client.lease.revoke(key!.lease);
          else if (loss === "a deleted key") await member.client.kv.delete(key!.key);
          else if (loss === "an outage") await member.close();
          else lock.signal("HUP");
          assert.equal(await lock.status(), loss === "a hangup" ? 129 : 1);
          assert.ok(existsSync(`${dir}/terminated`), "SIGTERM comes first");
          assert.deepEqual(started().filter(isRunning), []);
          if (loss !== "an outage") assert.equal(await holders(), 0);
        }),
    );
  }

  for (const command of ["lock l", "elect l me", "lease keep-alive 1"]) {
    test(`without nohup, a hangup ends ${command}, whose output is redirected`, SEES_NOHUP, (t) =>
      withTempDir(async (dir) => {
        const { member, ctl } = await setUp(t);
        await member.client.lease.grant(600, { id: 1n });
        using holder = new Called([...ctl, ...command.split(" ")], "sockets", dir);
        await holder.shell.saw(/l\/|keepalived/);
        holder.signal("HUP");
        assert.equal(await holder.status(), 129);
      }),
    );
  }

  test("no signal but a hangup makes lock leave or stop before its job has ended", (t) =>
    withTempDir(async (dir) => {
      const { ctl, holders } = await setUp(t);
      using lock = new Called(
        [...ctl, "lock", "l", "--ttl=600", "--", ...job(dir)],
        "a terminal",
        dir,
      );
      await until(() => existsSync(`${dir}/started`));
      const { SIGHUP, SIGKILL, SIGSTOP, SIGCONT } = osConstants.signals;
      for (let round = 0; round < 2; round += 1) {
        for (let signal = SIGHUP + 1; signal <= SIGRTMAX; signal += 1) {
          // The C library keeps the two signals below SIGRTMIN for itself.
          if ([SIGKILL, SIGSTOP, SIGCONT, SIGRTMIN - 2, SIGRTMIN - 1].includes(signal)) continue;
          process.kill(lock.pid, signal);
          await until(() => hasTakenSignals(lock.pid), { intervalMs: 1 });
        }
        await lock.shell.saw(/not suspending/);
        await sleep(SEPARATE_SIGNALS_MS);
      }
      await lock.shell.saw(/holding the lock until the program ends/);
      assert.equal(await holders(), 1);
      writeFileSync(`${dir}/end`, "");
      assert.equal(await lock.status(), 7);
      assert.equal(await holders(), 0);
    }));

  test("Ctrl-Z does not leave the job of lock suspended", (t) =>
    withTempDir(async (dir) => {
      const { ctl } = await setUp(t);
      const suspends = ["sh", "-c", "kill -TSTP $PPID; kill -STOP $$; exit 7"];
      using lock = new Called([...ctl, "lock", "l", "--", ...suspends], "a terminal", dir);
      assert.equal(await lock.status(), 7);
    }));

  for (const command of ["lock l", "watch l --rev=1"]) {
    test(`under nohup, a hang-up ends neither ${command} nor its job`, (t) =>
      withTempDir(async (dir) => {
        const { member, ctl } = await setUp(t);
        await member.client.kv.put("l", "1");
        const hangsUp = ["sh", "-c", "kill -HUP 0; grep flags /proc/self/fdinfo/2; exit 7"];
        using called = new Called(
          ["nohup", ...ctl, ...command.split(" "), "--", ...hangsUp],
          "sockets",
          dir,
        );
        await called.status();
        // The two outputs arrive on separate sockets, in any order.
        await called.shell.saw(/exit status 7/);
        assert.match(called.shell.stdout, /^flags:\s*02$/m, "the job's output blocks");
      }));
  }

  for (const state of ["full", "closed"] as const) {
    test(`lock works on after it has warned of an outage into a ${state} pipe`, (t) =>
      withTempDir(async (dir) => {
        const { ctl, holders } = await setUp(t);
        const down = `--endpoints=127.0.0.1:${await freePort()}`;
        const words = [...ctl, down, "lock", "l", "--ttl=600", "--", ...job(dir)];
        using lock = startOnPipe(words, dir, state);
        await until(() => existsSync(`${dir}/started`));
        const exited = once(lock.child, "exit");
        await sleep(OUTAGE_WARNING_MS);
        assert.equal(await holders(), 1);
        writeFileSync(`${dir}/end`, "");
        await until(async () => (await holders()) === 0);
        if (state === "closed") assert.deepEqual(await exited, [7, null]);
      }));
  }

  for (const command of ["lock l --ttl=600", "elect l me"]) {
    test(`${command} prints into a full pipe, and still resigns at SIGTERM`, (t) =>
      withTempDir(async (dir) => {
        const { ctl, holders } = await setUp(t);
        using holder = startOnPipe([...ctl, ...command.split(" ")], dir, "full");
        await until(async () => (await holders()) === 1);
        await sleep(SEPARATE_SIGNALS_MS);
        holder.child.kill("SIGTERM");
        await until(async () => (await holders()) === 0);
      }));
  }

  test("lease keep-alive renews while its output is a full pipe", (t) =>
    withTempDir(async (dir) => {
      const { member, ctl } = await setUp(t);
      const renewals = async (): Promise<number> => {
        const metrics = await (await fetch(`${member.endpoints[0]}/metrics`)).text();
        return Number(/^etcd_debugging_lease_renewed_total (\d+)/m.exec(metrics)![1]);
      };
      const words = [...ctl, "lease", "keep-alive", "1"];
      // A busy machine can let so short a lease expire, which calls for another attempt.
      await until(async () => {
        const before = await renewals();
        await member.client.lease.grant(SHORT_TTL_S, { id: 1n });
        using _keeper = startOnPipe(words, mkdtempSync(`${dir}/`), "full");
        const hasRenewedTwice = async (): Promise<boolean> => (await renewals()) >= before + 2;
        const isGone = async (): Promise<boolean> =>
          (await member.client.lease.timeToLive(1n)).ttl < 0;
        await until(async () => (await hasRenewedTwice()) || isGone());
        return hasRenewedTwice();
      });
    }));
});
