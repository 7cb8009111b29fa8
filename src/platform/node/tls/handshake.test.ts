import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test, type TestContext } from "node:test";
import { createSecureContext } from "node:tls";
import { HANDSHAKE_BYTES_MAX, tooLargeError } from "../../../x509/handshake/metered-input.ts";
import { needs } from "../../../base/testing/needs.ts";
import { RecordMeter } from "../../../x509/handshake/record-meter.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import type { TlsUse } from "../../network.ts";
import { NodeNetwork, type NodeSocket } from "../network.ts";
import { TIMED_OUT } from "./failures.ts";
import {
  Handshake,
  HANDSHAKE_TIMEOUT_MS,
  type HandshakeContext,
  QUEUE_WAIT_MS_MAX,
} from "./handshake.ts";

const USE = {} as TlsUse;
const SILENT_MS = 3000;

/** A handshake whose client has sent its first byte after `SILENT_MS`, and sends no more. */
async function queued(t: TestContext, hello = "\u0016") {
  const accepted = Promise.withResolvers<NodeSocket>();
  const port = await new Promise<number>((resolve) => {
    const address = { kind: "tcp", host: "127.0.0.1", port: 0 } as const;
    const accept = (socket: unknown): void => accepted.resolve(socket as NodeSocket);
    new NodeNetwork().listen(address, accept, (listener) => {
      assert.ok(!(listener instanceof Error) && listener.address.kind === "tcp");
      t.after(() => listener.close());
      resolve(listener.address.port);
    });
  });
  const client = net.connect(port, "127.0.0.1").on("error", () => {});
  t.after(() => client.destroy());
  await once(client, "connect");
  const clock = new VirtualClock();
  const credentials = { serverContext: createSecureContext(), requiresClientCert: false };
  const context = { clock, credentials } as unknown as HandshakeContext;
  const results: unknown[] = [];
  const judged = Promise.withResolvers<void>();
  const handshake = new Handshake(context, await accepted.promise, (end) => {
    results.push(end);
    judged.resolve();
  });
  t.after(() => handshake.fail("the test has ended"));
  clock.runFor(SILENT_MS);
  client.write(hello);
  handshake.awaitHello(USE, judged.resolve);
  await judged.promise;
  return { clock, client, handshake, results };
}

test("the deadline counts the client's silence, but not the wait in the queue", async (t) => {
  const { clock, handshake, results } = await queued(t);
  clock.runFor(QUEUE_WAIT_MS_MAX - 1);
  handshake.serve(USE, (work) => work(), new RecordMeter());
  clock.runFor(HANDSHAKE_TIMEOUT_MS - SILENT_MS - 1);
  assert.deepEqual(results, []);
  clock.runFor(1);
  assert.deepEqual(results, [TIMED_OUT]);
});

test("the wait for a turn does not count either", needs("descriptors for sockets"), async (t) => {
  const { clock, client, handshake, results } = await queued(t);
  client.write("\u0003");
  const work = await new Promise<() => void>((turn) =>
    handshake.serve(USE, turn, new RecordMeter()),
  );
  clock.runFor(QUEUE_WAIT_MS_MAX - 1);
  work();
  clock.runFor(HANDSHAKE_TIMEOUT_MS - SILENT_MS - 1);
  assert.deepEqual(results, []);
  clock.runFor(1);
  assert.deepEqual(results, [TIMED_OUT]);
});

test("an oversized hello is refused before it waits in the queue", async (t) => {
  const { results } = await queued(t, "\u0016".repeat(HANDSHAKE_BYTES_MAX.client));
  assert.deepEqual(results, [tooLargeError("client")]);
});

test("the wait in the queue is bounded", async (t) => {
  const { clock, results } = await queued(t);
  clock.runFor(QUEUE_WAIT_MS_MAX);
  assert.deepEqual(results, [TIMED_OUT]);
});
