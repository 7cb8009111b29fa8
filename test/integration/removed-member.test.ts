import assert from "node:assert/strict";
import path from "node:path";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { type Program, spawnServer, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

const NAMES = ["a", "b", "c"] as const;

test("a member that is removed while it runs ends well, and does not start again", async () => {
  const ports = await freePorts(2 * NAMES.length);
  const urls = ports.map((port) => `http://127.0.0.1:${port}`);
  const peerUrls = urls.slice(NAMES.length);
  const cluster = NAMES.map((name, at) => `${name}=${peerUrls[at]}`).join();
  await withTempDir(async (dir) => {
    const start = (at: number): Program =>
      spawnServer([
        ...["--name", NAMES[at]!, "--data-dir", path.join(dir, NAMES[at]!)],
        ...["--listen-client-urls", urls[at]!, "--advertise-client-urls", urls[at]!],
        ...["--listen-peer-urls", peerUrls[at]!, "--initial-advertise-peer-urls", peerUrls[at]!],
        ...["--initial-cluster", cluster, "--strict-reconfig-check=false"],
      ]);
    const programs = NAMES.map((_name, at) => start(at));
    const client = new Client({ endpoints: [urls[0]!] });
    try {
      await Promise.all(programs.map((program) => program.saw(/ready to serve client requests/)));
      const { members } = await client.cluster.memberList();
      await client.cluster.memberRemove(members.find(({ name }) => name === "c")!.id);
      // Exit code 0, as with etcd: a supervisor that restarts failed processes must not restart
      // this one.
      assert.deepEqual(await programs[2]!.exited, { code: 0, signal: null });
      assert.match(programs[2]!.stderr, /permanently removed from the cluster/);
      programs.push(start(2));
      assert.deepEqual(await programs[3]!.exited, { code: 0, signal: null });
      assert.match(programs[3]!.stderr, /permanently removed from the cluster/);
    } finally {
      client.close();
      for (const program of programs) program.kill("SIGKILL");
      await Promise.all(programs.map(({ exited }) => exited));
    }
  });
});
