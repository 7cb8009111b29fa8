import assert from "node:assert/strict";
import { test } from "node:test";
import { spawnServer, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

for (const signal of ["SIGUSR1", "SIGUSR2"] as const) {
  test(`${signal} neither opens a debugger nor ends the server`, async () => {
    await withTempDir(async (dir) => {
      const [client, peer] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
      const server = spawnServer([
        `--data-dir=${dir}`,
        `--listen-client-urls=${client}`,
        `--listen-peer-urls=${peer}`,
      ]);
      try {
        await server.saw(/ready to serve client requests/);
        server.kill(signal);
        assert.equal((await fetch(`${client}/livez`)).status, 200);
        server.kill("SIGTERM");
        assert.equal((await server.exited).signal, "SIGTERM");
        assert.doesNotMatch(server.stderr, /debugger|inspector/i);
      } finally {
        server.kill("SIGKILL");
      }
    });
  });
}
