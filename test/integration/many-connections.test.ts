import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import path from "node:path";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { cleanEnv, Program, ROOT, withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

/** Files and sockets that the server may have open. */
const DESCRIPTORS = 600;
const SEGMENT_BYTES = 100_000;
const LIMITED = `ulimit -n ${DESCRIPTORS} && exec "$0" "$@"`;

test("connections without end, to both ports, leave a member the files it needs", async (t) => {
  await withTempDir(async (dir) => {
    const [port, peerPort] = (await freePorts(2)) as [number, number];
    const url = `http://127.0.0.1:${port}`;
    const peerUrl = `http://127.0.0.1:${peerPort}`;
    const flags = [
      ...["--data-dir", path.join(dir, "data"), "--wal-segment-bytes", `${SEGMENT_BYTES}`],
      ...["--listen-client-urls", url, "--advertise-client-urls", url],
      ...["--listen-peer-urls", peerUrl, "--initial-advertise-peer-urls", peerUrl],
    ];
    const server = path.join(ROOT, "test/integration/small-log-server.ts");
    const command = ["sh", "-c", LIMITED, process.execPath, server, ...flags];
    const program = new Program(command, cleanEnv(), ROOT);
    t.after(() => program.kill("SIGKILL"));
    await program.saw(/ready to serve/);
    const client = new Client({ endpoints: [url] });
    t.after(() => client.close());
    await client.kv.put("k", "before");
    const sockets = [port, peerPort].flatMap((to) =>
      Array.from({ length: DESCRIPTORS }, () => net.connect(to, "127.0.0.1")),
    );
    t.after(() => sockets.forEach((socket) => socket.destroy()));
    for (const socket of sockets) socket.on("error", () => {});
    await Promise.all(sockets.map(async (socket) => once(socket, "connect").catch(() => {})));
    // The log goes on in new files, again and again.
    for (let i = 0; i < 40; i += 1) await client.kv.put("k", "x".repeat(SEGMENT_BYTES / 10));
    assert.equal((await client.kv.get("k"))?.value.length, SEGMENT_BYTES / 10);
    program.kill("SIGTERM");
    await program.exited;
  });
});
