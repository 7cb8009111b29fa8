// `skeinctl lock` and its relatives keep their lease, whatever happens to their output.
import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, constants, existsSync, mkdtempSync, openSync } from "node:fs";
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

  test("a job inherits no ignored signal of lock, except the hang-up", async (t) => {
    const { ctl } = await setUp(t);
    const words = [...ctl.slice(1), "lock", "l", "--", "grep", "SigIgn", "/proc/self/status"];
    const { stdout } = await promisify(execFile)(ctl[0]!, words, { env: cleanEnv() });
    assert.match(stdout, /^SigIgn:\t0{15}1$/mu);
  });

  for (const words of [
    ["lock", "l", "--ttl=600"],
    ["elect", "l", "me"],
  ]) {
    test(`${words[0]} warns when somebody deletes its key`, async (t) => {
      const { member, ctl } = await setUp(t);
      const child = spawn(ctl[0]!, [...ctl.slice(1), ...words], { env: cleanEnv() });
      t.after(() => child.kill("SIGKILL"));
      let warnings = "";
      child.stderr.on("data", (text) => (warnings += String(text)));
      await once(child.stdout, "data");
      await member.client.kv.delete("l/", { prefix: true });
      await until(() => warnings.includes("the key was lost"));
    });
  }

  test("no signal makes lock leave or stop before its job has ended", (t) =>
    withTempDir(async (dir) => {
      const { ctl, holders } = await setUp(t);
      using lock = new Called(
        [...ctl, "lock", "l", "--ttl=600", "--", ...job(dir)],
        "a terminal",
        dir,
      );
      await until(() => existsSync(`${dir}/started`));
      const { SIGKILL, SIGSTOP, SIGCONT } = osConstants.signals;
      for (let round = 0; round < 2; round += 1) {
        for (let signal = 1; signal <= SIGRTMAX; signal += 1) {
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
        assert.match(called.shell.stderr, /exit status 7/);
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
