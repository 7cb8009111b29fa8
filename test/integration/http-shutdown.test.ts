// TLS sockets and I/O threads count their last output as sent before the system has it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { after } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import tls from "node:tls";
import { Http1Server } from "../../src/edge/http/http1-server.ts";
import type { HttpResponse } from "../../src/platform/http.ts";
import type { ByteSocket } from "../../src/platform/network.ts";
import { NodeClock } from "../../src/platform/node/clock.ts";
import { TestAuthority } from "../../src/platform/node/testing/authority.ts";
import { testOfBothNetworks } from "../../src/platform/node/testing/implementations.ts";
import { TlsRig } from "../../src/platform/node/testing/tls-rig.ts";
import { MemoryBudget } from "../../src/platform/sched/memory-budget.ts";
import { Scheduler } from "../../src/platform/sched/scheduler.ts";

const both = testOfBothNetworks();
const dir = mkdtempSync(path.join(tmpdir(), "skein-shutdown-"));
after(() => rmSync(dir, { recursive: true }));
const own = await (await TestAuthority.create(dir)).issue("server");

const ignore = (): void => {};
/** With a listener, a request counts as a call in flight. */
const LISTENER = { onBody: ignore, onEnd: ignore, onWritable: ignore, onAbort: ignore };
const PIECE = Buffer.alloc(30_000, "x");

/** Writes until the system takes no more. Returns the number of pieces. */
async function fillSystemBuffers(response: HttpResponse, socket: ByteSocket): Promise<number> {
  let pieces = 0;
  do {
    response.write(PIECE);
    pieces += 1;
    await sleep(1);
  } while (socket.queuedBytes() === 0);
  return pieces;
}

for (const protocol of ["TLS", "plaintext"]) {
  both(`${protocol}: a shutdown lets a slow reader have all of its reply`, async (t) => {
    const clock = new NodeClock();
    const scheduler = new Scheduler(clock);
    const server = new Http1Server({ clock, scheduler, memory: new MemoryBudget() });
    t.after(() => server.close());
    const rig = await TlsRig.open(t, own, { allowsPlaintext: true });
    const request = Promise.withResolvers<HttpResponse>();
    rig.serve = (socket) =>
      socket.attach(
        server.accept(socket, (_, response) => {
          request.resolve(response);
          return LISTENER;
        })!,
      );
    // This client never closes its side, which must not hold up the shutdown.
    const address = { host: "127.0.0.1", port: rig.port, allowHalfOpen: true };
    const client =
      protocol === "TLS"
        ? tls.connect({ ...address, rejectUnauthorized: false })
        : net.connect(address);
    t.after(() => client.destroy());
    client.pause().write("GET / HTTP/1.1\r\nHost: x\r\n\r\n");
    const response = await request.promise;
    response.begin(200, []);
    const socket = rig.accepted[0]!;
    const pieces = await fillSystemBuffers(response, socket);
    // From here on the socket reports what it does for up to 64 KiB that are still in the process.
    // A plain socket on the main thread always reports the truth.
    if (protocol === "TLS" || t.io !== undefined) socket.queuedBytes = () => 0;
    const drained = new Promise<void>((resolve) => server.shutdown(resolve));
    response.end();
    await sleep(50);
    const chunks: Buffer[] = [];
    await once(client.on("data", (chunk: Buffer) => void chunks.push(chunk)).resume(), "end");
    const reply = Buffer.concat(chunks);
    assert.ok(reply.length > pieces * PIECE.length, `${reply.length} bytes of ${pieces} pieces`);
    assert.equal(String(reply.subarray(-8)), "x\r\n0\r\n\r\n");
    if (protocol === "plaintext" && t.io === undefined) client.end();
    await drained;
  });
}
