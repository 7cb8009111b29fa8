// The record meter of x509/handshake, on both sides of an endpoint's connections.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { needs } from "../../../base/testing/needs.ts";
import { FULL_TIER, sized } from "../../../base/testing/tier.ts";
import type { Side } from "../../../x509/handshake/certificate-filter.ts";
import { IDLE_MESSAGES_MAX } from "../../../x509/handshake/record-meter.ts";
import {
  FILLER,
  patternsOf,
  RecordSender,
  RecordType,
  sealAll,
  type TlsVersion,
} from "../../../x509/testing/raw-records.ts";
import { record } from "../../../x509/testing/raw-tls.ts";
import type { ByteSocket } from "../../network.ts";
import { TestAuthority } from "../testing/authority.ts";
import { type NetworkTest, testOfBothNetworks } from "../testing/implementations.ts";
import { attach, TlsRig } from "../testing/tls-rig.ts";

const both = testOfBothNetworks();
const dir = mkdtempSync(path.join(tmpdir(), "skein-tls-"));
after(() => rmSync(dir, { recursive: true }));
const ca = await TestAuthority.create(dir);
const own = await ca.issue("server");

/** The last byte that a test sends. */
const LAST = Buffer.from("!");

/** The endpoint's side of a connection. */
class Receiver {
  readonly socket: ByteSocket;
  readonly chunks: string[] = [];
  /** Resolves with what happens first. */
  readonly outcome: Promise<"got all" | "closed">;
  onData = (): void => {};

  constructor(socket: ByteSocket) {
    this.socket = socket;
    this.outcome = new Promise((resolve) => {
      attach(socket, {
        onClose: () => resolve("closed"),
        onData: (chunk) => {
          this.chunks.push(Buffer.from(chunk).toString("latin1"));
          this.onData();
          if (chunk.at(-1) === LAST[0]) resolve("got all");
        },
      });
    });
  }
}

/** Connects a sender that plays `side` with the rig. */
async function connect(t: NetworkTest, rig: TlsRig, side: Side, version: TlsVersion) {
  let sending: Promise<RecordSender>;
  let receiver: Receiver;
  if (side === "client") {
    sending = RecordSender.connect(rig.port, version);
    receiver = await new Promise((resolve) => (rig.serve = (each) => resolve(new Receiver(each))));
  } else {
    const server = net.createServer().listen(0, "127.0.0.1");
    t.after(() => server.close());
    await once(server, "listening");
    sending = once(server, "connection").then(([socket]) =>
      RecordSender.accept(socket as net.Socket, version, own),
    );
    receiver = new Receiver(
      (await rig.dial((server.address() as net.AddressInfo).port)) as ByteSocket,
    );
  }
  const sender = await sending;
  t.after(() => sender.socket.destroy());
  return { sender, receiver };
}

function openRig(t: NetworkTest, side: Side): Promise<TlsRig> {
  return TlsRig.open(t, side === "client" ? own : { trustedCaFile: ca.own.certFile });
}

for (const side of ["client", "server"] as const) {
  for (const pattern of sized({ quick: patternsOf(side).slice(0, 2), full: patternsOf(side) })) {
    const { name, version, outcome } = pattern;
    both(`a ${side} that sends ${name} in ${version} is ${outcome}`, async (t) => {
      const rig = await openRig(t, side);
      const { sender, receiver } = await connect(t, rig, side, version);
      const records = [...sealAll(sender, pattern, pattern.count)];
      if (outcome === "slowed") records.push(sender.seal(RecordType.data, LAST));
      void sender.send(records);
      assert.equal(await receiver.outcome, outcome === "slowed" ? "got all" : "closed");
      if (outcome === "refused") return;
      const line = `^${outcome} connection on peer endpoint .*"remote-addr":"127.0.0.1:\\d+"`;
      assert.match(rig.warnings.at(-1) ?? "", new RegExp(line));
      assert.match(rig.limits.at(-1) ?? "", /^tls: .* at 127.0.0.1:\d+$/);
      assert.match(rig.metrics.expose(), new RegExp(`floods_total.*${outcome}.*\\} 1`));
    });
  }

  both(`a ${side} may renew its keys and write single bytes, one request at a time`, async (t) => {
    const rig = await openRig(t, side);
    const { sender, receiver } = await connect(t, rig, side, "TLSv1.3");
    const sendRequest = (): void => {
      const content = receiver.chunks.length < 500 ? FILLER : LAST;
      void sender.send([sender.keyUpdate(true), sender.seal(RecordType.data, content)]);
    };
    receiver.onData = sendRequest;
    sendRequest();
    assert.equal(await receiver.outcome, "got all");
    assert.deepEqual(rig.warnings, []);
  });
}

test("an idle client may go on renewing its keys", async (t) => {
  const rig = await openRig(t, "client");
  const { sender, receiver } = await connect(t, rig, "client", "TLSv1.3");
  for (let round = 0; round < 3; round++) {
    await sender.send(Array.from({ length: IDLE_MESSAGES_MAX / 2 - 4 }, () => sender.keyUpdate()));
    await sleep(300);
  }
  await sender.send([sender.seal(RecordType.data, LAST)]);
  assert.equal(await receiver.outcome, "got all");
});

both("tiny records that wait for a paused handler are merged, and stay in order", async (t) => {
  const rig = await openRig(t, "client");
  const { sender, receiver } = await connect(t, rig, "client", "TLSv1.3");
  const text = `${Array.from({ length: 150 }, (_, at) => at).join()}!`;
  receiver.socket.pause();
  await t.io?.flush();
  await sender.send([...Buffer.from(text)].map((b) => sender.seal(RecordType.data, Buffer.of(b))));
  sender.socket.end();
  await sleep(50);
  receiver.socket.resume();
  assert.equal(await receiver.outcome, "got all");
  assert.equal(receiver.chunks.join(""), text);
  assert.ok(receiver.chunks.length < text.length / 3, `${receiver.chunks.length} chunks`);
});

test("many floods at once are spread over event-loop iterations", FULL_TIER, async (t) => {
  const rig = await openRig(t, "client");
  const floods = [];
  for (let i = 0; i < 40; i++) floods.push(await connect(t, rig, "client", "TLSv1.3"));
  const recordsEach = 600;
  // A large record makes Node's read buffer grow to its usual size.
  for (const { sender, receiver } of floods) {
    void sender.send([sender.seal(RecordType.data, Buffer.alloc(16_000, FILLER))]);
    await new Promise<void>((resolve) => (receiver.onData = resolve));
  }
  let readNow = new Set<Receiver>();
  let readAtOnceMax = 0;
  const ticker = (): void => {
    readAtOnceMax = Math.max(readAtOnceMax, readNow.size);
    readNow = new Set();
    immediate = setImmediate(ticker);
  };
  let immediate = setImmediate(ticker);
  t.after(() => clearImmediate(immediate));
  for (const { sender, receiver } of floods) {
    receiver.onData = () => void readNow.add(receiver);
    const records = Array.from({ length: recordsEach }, () => sender.seal(RecordType.data, FILLER));
    void sender.send([...records, sender.seal(RecordType.data, LAST)]);
  }
  for (const { receiver } of floods) assert.equal(await receiver.outcome, "got all");
  assert.ok(readAtOnceMax < floods.length / 2, `${readAtOnceMax} floods in one iteration`);
});

both(
  "a handshake without client certificates is bounded too",
  needs("descriptors for sockets"),
  async (t) => {
    const rig = await openRig(t, "client");
    const socket = net.connect(rig.port, "127.0.0.1").on("error", () => {});
    t.after(() => socket.destroy());
    socket.write(record(Buffer.of(1, 2, 0, 0)));
    socket.write(Buffer.concat(Array.from({ length: 20_000 }, () => record(Buffer.of(0)))));
    assert.match(await rig.nextWarning(), /handshake is larger than 16384 bytes/);
    assert.match(rig.limits.join(), /^tls: handshake is larger at 127.0.0.1:\d+$/);
  },
);
