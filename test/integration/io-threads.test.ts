// A server process with I/O threads. Their sockets are tested in src/platform/node.

import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { spawnServer, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

/** Ends the first I/O thread at SIGUSR2. */
const SABOTAGE = `process.on("worker", (worker) => {
  if (worker.threadName === "io-0") process.on("SIGUSR2", () => worker.terminate());
});`;

for (const [rule, signal] of [
  ["a server leaves memory to its threads, and waits for them when it stops", "SIGTERM"],
  ["the death of a thread ends the server with a reason and a remedy", "SIGUSR2"],
] as const) {
  test(rule, (t) =>
    withTempDir(async (dir) => {
      const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
      writeFileSync(`${dir}/sabotage.cjs`, SABOTAGE);
      const flags = [
        `--data-dir=${dir}/data`,
        `--listen-client-urls=${client},unix://${dir}/socket`,
        `--advertise-client-urls=${client}`,
        `--listen-peer-urls=${peer}`,
        "--memory-limit=512MiB",
      ];
      const server = spawnServer(flags, {
        ETCD_IO_THREADS: "2",
        NODE_OPTIONS: `--require=${dir}/sabotage.cjs`,
      });
      t.after(() => server.kill("SIGKILL"));
      await server.saw(/ready to serve client requests/);
      const metrics = await (await fetch(`${client}/metrics`)).text();
      assert.match(metrics, /^skein_io_thread_busy_seconds_total\{thread="io-1"\} \d/m);
      assert.equal(Number(/^skein_memory_budget_bytes (.*)/m.exec(metrics)![1]), 160 * 2 ** 20);
      assert.ok(existsSync(`${dir}/socket`));
      server.kill(signal);
      const exit = await server.exited;
      if (signal === "SIGTERM") {
        assert.equal(exit.signal, signal);
        assert.equal(existsSync(`${dir}/socket`), false);
      } else {
        assert.equal(exit.code, 2);
        assert.match(server.stderr, /"fatal".*the I\/O thread io-0 has ended.*--io-threads=0/);
      }
    }),
  );
}

test("a long list goes through the copier thread, and has the right values", (t) =>
  withTempDir(async (dir) => {
    const [url, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
    const spy = `process.on("worker", w => w.once("message", () => console.error(w.threadName)));`;
    writeFileSync(`${dir}/spy.cjs`, spy);
    const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`];
    const env = { ETCD_IO_THREADS: "1", NODE_OPTIONS: `--require=${dir}/spy.cjs` };
    const server = spawnServer([`--data-dir=${dir}/a`, `--listen-peer-urls=${peer}`, ...urls], env);
    t.after(() => server.kill("SIGKILL"));
    await server.saw(/ready to serve client requests/);
    using client = new Client({ endpoints: [url], timeoutMs: 60_000 });
    const values = Array.from({ length: 400 }, (_, at) => `${at},`.repeat(4 * at));
    await Promise.all(values.map((value, at) => client.kv.put(`k${1000 + at}`, value)));
    await client.maintenance.defragment();
    for (let round = 0; round < 3; round += 1) {
      assert.deepEqual(Object.values(await client.kv.getAllText("k")), values);
      await server.saw(/^copier$/m);
    }
    server.kill("SIGTERM");
    assert.equal((await server.exited).signal, "SIGTERM");
  }));
