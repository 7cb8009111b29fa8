import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { closeSync, constants, openSync, writeFileSync } from "node:fs";
import net from "node:net";
import path from "node:path";
import { test } from "node:test";
import { SUBCOMMANDS } from "../../../src/cli/server/subcommands.ts";
import { Client } from "../../../src/client/index.ts";
import { whyNoNamespaces } from "../../namespaces.ts";
import { until } from "../../until.ts";
import { toolArgs } from "../abuse/tools.ts";
import { cleanEnv, ROOT, withTempDir } from "../program.ts";
import { freePort } from "../server-process.ts";
import { memberFlags } from "./all-programs.ts";
import { ProcessOne } from "./process-one.ts";

const skip = whyNoNamespaces();
const SKEIN = [process.execPath, path.join(ROOT, "scripts/start.cjs")];
const SKEINCTL = [process.execPath, path.join(ROOT, "src/cli/ctl/main.ts")];
const SKEINUTL = [process.execPath, path.join(ROOT, "src/cli/utl/main.ts")];
const EXIT_SIGINT = 130;
const EXIT_SIGTERM = 143;

test("as process 1, each program ends at a signal", { skip }, (t) =>
  withTempDir(async (dir) => {
    const start = (...command: string[]) => new ProcessOne(command, cleanEnv(), dir);
    const port = await freePort();
    const endpoint = `127.0.0.1:${port}`;
    const ctl = [...SKEINCTL, `--endpoints=${endpoint}`, "--command-timeout=60s"];
    using member = start(...SKEIN, ...memberFlags(dir, port));
    await member.saw(/ready to serve/u);
    using client = new Client({ endpoints: endpoint });
    await client.kv.put("/m/secret", "1");

    for (const { name } of SUBCOMMANDS) {
      await t.test(`skein ${name} shuts down, with code 0 as etcd`, async () => {
        const args = toolArgs(name, { endpoint, dir }, await freePort());
        // It says that it serves only to a supervisor.
        const env = cleanEnv({ NOTIFY_SOCKET: `${dir}/absent` });
        using tool = new ProcessOne([...SKEIN, ...args], env, dir);
        await tool.saw(/notifying init daemon/u);
        await tool.signal("SIGTERM");
        assert.equal(await tool.exitCode(), 0);
      });
    }

    for (const [signal, code] of [
      ["SIGTERM", EXIT_SIGTERM],
      ["SIGINT", EXIT_SIGINT],
    ] as const) {
      await t.test(`skeinctl watch ends at ${signal}`, async () => {
        using watch = start(...ctl, "watch", "/m/secret", "--rev=1");
        await watch.saw(/PUT/u);
        await watch.signal(signal);
        assert.equal(await watch.exitCode(), code);
      });
    }

    await t.test("skeinctl lock releases its lock", async () => {
      using lock = start(...ctl, "lock", "door");
      await lock.saw(/door\//u);
      await lock.signal("SIGTERM");
      assert.equal(await lock.exitCode(), 0);
      using get = start(...ctl, "get", "door", "--prefix");
      assert.equal(await get.exitCode(), 0);
      assert.equal(get.stdout, "");
    });

    await t.test("skeinctl keeps its exit code, and arguments that are not UTF-8", async () => {
      using put = start("sh", "-c", `exec "$@" put bytes "$(printf '\\377')"`, "sh", ...ctl);
      assert.equal(await put.exitCode(), 0);
      using get = start(...ctl, "get", "bytes", "--hex", "--print-value-only");
      assert.equal(await get.exitCode(), 0);
      assert.equal(get.stdout, "\\xff\n");
      using wrong = start(...ctl, "get");
      assert.equal(await wrong.exitCode(), 128);
    });

    await member.signal("SIGINT");
    assert.equal(await member.exitCode(), 0);
    assert.match(member.stderr, /closed etcd server/u);
  }),
);

test("as process 1, skeinutl ends while a read blocks it", { skip }, () =>
  withTempDir(async (dir) => {
    execFileSync("mkfifo", [`${dir}/key`]);
    const args = ["encrypt", `--data-dir=${dir}`, `--encryption-key-file=${dir}/key`];
    using tool = new ProcessOne([...SKEINUTL, ...args], cleanEnv(), dir);
    let writer = -1;
    await until(() => {
      try {
        writer = openSync(`${dir}/key`, constants.O_WRONLY | constants.O_NONBLOCK);
      } catch {
        // The tool has not opened the pipe yet.
      }
      return Promise.resolve(writer >= 0);
    });
    await tool.signal("SIGTERM");
    assert.equal(await tool.exitCode().finally(() => closeSync(writer)), EXIT_SIGTERM);
  }),
);

test("as process 1, an interrupted job does not report success", { skip }, () =>
  withTempDir(async (dir) => {
    await using silent = net.createServer((socket) => socket.resume().on("error", () => {}));
    await once(silent.listen(0, "127.0.0.1"), "listening");
    const { port } = silent.address() as net.AddressInfo;
    const args = ["zookeeper", "repair", "--to-revision=1", `--endpoints=127.0.0.1:${port}`];
    using job = new ProcessOne([...SKEIN, ...args], cleanEnv(), dir);
    await Promise.race([once(silent, "connection"), job.exited]);
    await job.signal("SIGTERM");
    assert.equal(await job.exitCode(), EXIT_SIGTERM);
  }),
);

// The server executes Node a second time, with this option.
const BEFORE_EXEC = '!process.execArgv.includes("--disable-sigusr1")';
const AFTER_EXEC = 'process.execArgv.includes("--disable-sigusr1")';

for (const [name, command, when] of [
  ["skein, before it executes Node again,", SKEIN, BEFORE_EXEC],
  ["skein, after it has executed Node again,", SKEIN, AFTER_EXEC],
  ["skein gateway", [...SKEIN, "gateway", "start", "--listen-addr=127.0.0.1:0"], AFTER_EXEC],
  ["skeinctl", [...SKEINCTL, "txn"], "true"],
  ["skeinutl", [...SKEINUTL, "version"], "true"],
] as const) {
  test(`as process 1, ${name} notices a signal from before its first line`, { skip }, () =>
    withTempDir(async (dir) => {
      const script = `if (process.pid === 1 && ${when}) process.kill(1, "SIGTERM");`;
      writeFileSync(`${dir}/early.cjs`, script);
      const env = cleanEnv({
        NODE_OPTIONS: `--require=${dir}/early.cjs`,
        ETCD_LISTEN_CLIENT_URLS: "unix://client:0",
        ETCD_LISTEN_PEER_URLS: "unix://peer:0",
      });
      using program = new ProcessOne(command, env, dir);
      assert.equal(await program.exitCode(), EXIT_SIGTERM);
    }),
  );
}
