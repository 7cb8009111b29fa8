import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { test } from "node:test";
import { LEAVE_SCREEN } from "../../src/cli/cluster/terminal.ts";
import { until } from "../until.ts";
import { accepts, cleanEnv, Program, ROOT, withTempDir } from "./program.ts";

/** Like etcd, this member does not watch its input. Its port is open for as long as it exists. */
const MEMBER = `
  process.on("SIGHUP", () => {});
  const server = net.createServer().listen(0, "127.0.0.1");
  server.on("listening", () => console.error(String(server.address().port)));`;
const OWNER = `
  import { newReaper } from "./src/cli/cluster/reaper.ts";
  const reaper = newReaper(process.argv[1], null);
  reaper.setUsesScreen(true);
  const member = reaper.spawn([process.execPath, "-e", process.argv[2]]);
  member.stderr.once("data", (port) => {
    member.kill("SIGSTOP");
    process.stdout.write(port, () => process.kill(process.pid, "SIGKILL"));
  });`;

test("after SIGKILL, a local cluster leaves no frozen member, data or full screen", () =>
  withTempDir(async (dir) => {
    const owner = new Program([process.execPath, "-e", OWNER, dir, MEMBER], cleanEnv(), ROOT);
    try {
      // The reaper shares the output, so this also waits for its end.
      assert.equal((await owner.exited).signal, "SIGKILL", owner.stderr);
      const [port, rest] = owner.stdout.split("\n");
      assert.equal(rest, LEAVE_SCREEN);
      assert.equal(existsSync(dir), false);
      await until(async () => !(await accepts(Number(port))), { intervalMs: 200 });
    } finally {
      owner.kill("SIGKILL");
    }
  }));
