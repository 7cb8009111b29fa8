import assert from "node:assert/strict";
import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import path from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { withTempDir } from "./program.ts";
import { freePort, ServerProcess } from "./server-process.ts";

const MIB = 2 ** 20;
const START = path.join(import.meta.dirname, "../../scripts/start.cjs");
const PRINT_OPTIONS = "data:text/javascript,console.error(process.execArgv.join())";
const HAS_NAMESPACES = spawnSync("unshare", ["-rm", "true"]).status === 0;

/** What the kernel shows for each cgroup version: a line of /proc/self/cgroup, and two limits. */
const CGROUPS = [
  {
    line: "1:name=systemd:/\n4:memory:/pod",
    dir: "memory/pod",
    hard: "memory.limit_in_bytes",
    soft: "memory.soft_limit_in_bytes",
    none: "9223372036854771712",
  },
  { line: "0::/pod", dir: "pod", hard: "memory.max", soft: "memory.high", none: "max" },
];

for (const [i, { line, dir, hard, soft, none }] of CGROUPS.entries()) {
  test(`heap and budget follow a cgroup v${i + 1} limit`, { skip: !HAS_NAMESPACES }, () =>
    withTempDir(async (cwd) => {
      // The files are imitations, visible only in a private mount namespace.
      const script = `
        mount -t tmpfs none /sys/fs/cgroup
        mkdir -p /sys/fs/cgroup/${dir}
        echo ${128 * MIB} > /sys/fs/cgroup/${dir}/${hard}
        echo ${none} > /sys/fs/cgroup/${dir}/${soft}
        echo '${line}' > cgroup
        mount --bind cgroup /proc/$$/cgroup
        exec "$@"`;
      const args = [
        "-rmn",
        "sh",
        "-ec",
        script,
        "sh",
        process.execPath,
        "--import",
        PRINT_OPTIONS,
        START,
      ];
      const child = spawn("unshare", args, { cwd, timeout: 60_000, killSignal: "SIGKILL" });
      const exited = once(child, "exit");
      try {
        let log = "";
        for await (const entry of createInterface({ input: child.stderr })) {
          log += entry;
          if (entry.includes("at least 256 MiB")) break;
        }
        assert.match(log, /--max-semi-space-size=1,/);
        assert.match(log, /memory-limit-bytes\D+134217728.*at least 256 MiB/);
      } finally {
        child.kill("SIGKILL");
        await exited;
      }
    }),
  );
}

test("30,000 puts of 1 KiB fit in a limit of 128 MiB", { skip: process.platform !== "linux" }, () =>
  withTempDir(async (dir) => {
    const server = await ServerProcess.start(dir, await freePort(), [
      "--memory-limit=128MiB",
      "--io-threads=0",
    ]);
    const client = new Client({ endpoints: [server.endpoint] });
    try {
      const value = new Uint8Array(1024);
      for (let puts = 0; puts < 30_000; puts += 100) {
        await Promise.all(
          Array.from({ length: 100 }, (_, i) => client.kv.put(`k${(puts + i) % 2000}`, value)),
        );
        // The kernel can evict file pages. The margin is for those of Node's code that are in use.
        const status = readFileSync(`/proc/${server.pid}/status`, "utf8");
        const anonymousMib = Number(/RssAnon:\s+(\d+)/.exec(status)![1]) / 1024;
        assert.ok(anonymousMib < 112, `${anonymousMib} MiB after ${puts} puts`);
      }
    } finally {
      client.close();
      await server.end("SIGKILL");
    }
  }),
);
