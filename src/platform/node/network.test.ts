import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { existsSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import { test, type TestContext } from "node:test";
import { needs } from "../../base/testing/needs.ts";
import { until } from "../../../test/until.ts";
import { secondsToTcpProbe, CAN_READ_TCP_PROBES } from "../../base/testing/tcp-probes.ts";
import type { Address, ByteSocket, Listener } from "../network.ts";
import { NodeNetwork, NodeSocket } from "./network.ts";
import { clientConnectionsMax } from "./platform.ts";
import { SharedInput, withSharedInput } from "./sockets/shared-input.ts";
import { networkOf, type NetworkTest, testOfBothNetworks } from "./testing/implementations.ts";

const both = testOfBothNetworks();

/** A socket that records its events. */
class Recorder {
  readonly chunks: Uint8Array[] = [];
  readonly told: string[] = [];
  readonly socket: ByteSocket;

  constructor(socket: ByteSocket) {
    this.socket = socket;
    socket.attach({
      // Copied, as the bytes are only valid during the call.
      onData: (chunk) => void this.chunks.push(new Uint8Array(chunk)),
      onDrain: () => void this.told.push("drain"),
      onEnd: () => void this.told.push("end"),
      onClose: (error) => void this.told.push(`close ${error}`),
    });
  }

  get text(): string {
    return Buffer.concat(this.chunks).toString();
  }
}

/** Listens with our network; returns the port, and the accepted sockets with their events. */
async function listen(t: NetworkTest, maxConnections?: number) {
  const network = networkOf(t, maxConnections);
  const accepted: Recorder[] = [];
  const listener = await new Promise<Listener>((resolve, reject) => {
    network.listen(
      { kind: "tcp", host: "127.0.0.1", port: 0 },
      (socket) => void accepted.push(new Recorder(socket)),
      (result) => (result instanceof Error ? reject(result) : resolve(result)),
    );
  });
  t.after(() => {
    listener.close();
    for (const { socket } of accepted) socket.destroy();
  });
  const { address } = listener;
  return { network, accepted, port: address.kind === "tcp" ? address.port : 0 };
}

async function client(t: TestContext, port: number): Promise<net.Socket> {
  const socket = net.connect({ port, host: "127.0.0.1", noDelay: true, allowHalfOpen: true });
  t.after(() => socket.destroy());
  socket.on("error", () => {});
  await once(socket, "connect");
  return socket;
}

both("every socket brings its own bytes while others read into the same buffer", async (t) => {
  const { accepted, port } = await listen(t);
  const clients: net.Socket[] = [];
  // Threads report connections in any order, so each is awaited.
  while (clients.length < 3) {
    clients.push(await client(t, port));
    await until(() => accepted.length === clients.length);
  }
  const wanted = clients.map(() => "");
  for (let round = 0; round < 20; round++) {
    for (const [i, socket] of clients.entries()) {
      const text = `${"abc"[i]}${round}-`.repeat(1 + ((round * 7 + i) % 40));
      socket.write(text);
      wanted[i] += text;
    }
    await until(() => accepted.every((one, i) => one.text.length === wanted[i]!.length));
  }
  const names = new Map(clients.map((socket, i) => [`127.0.0.1:${socket.localPort}`, wanted[i]!]));
  for (const { socket, text } of accepted) assert.equal(text, names.get(socket.remoteAddress));
});

both("TCP keepalive is enabled to detect dead peers", async (t) => {
  if (!CAN_READ_TCP_PROBES) return t.skip("only Linux tells");
  const { accepted, port } = await listen(t);
  await client(t, port);
  await until(() => accepted.length === 1);
  const seconds = await secondsToTcpProbe(port);
  assert.ok(seconds !== null && seconds <= 30, `asked in ${seconds} s`);
});

both("a paused socket brings nothing; resumed, everything, in order", async (t) => {
  const { accepted, port } = await listen(t);
  const sender = await client(t, port);
  await until(() => accepted.length === 1);
  const other = await client(t, port);
  await until(() => accepted.length === 2);
  const paused = accepted[0]!;
  const open = accepted[1]!;
  sender.write("a");
  await until(() => paused.text === "a");
  paused.socket.pause();
  const rest = Buffer.alloc(3_000_000, "bcdefgh");
  sender.write(rest);
  // Data that the other connection sends later arrives: the event loop runs, and the network works.
  for (let i = 1; i <= 5; i++) {
    other.write("x");
    await until(() => open.text.length === i);
  }
  assert.equal(paused.text, "a");
  paused.socket.resume();
  await until(() => paused.text.length === 1 + rest.length);
  assert.ok(Buffer.from(paused.text.slice(1)).equals(rest));
});

both("half-open: after the peer's end it can be written to; then both are told", async (t) => {
  const { accepted, port } = await listen(t);
  const peer = await client(t, port);
  await until(() => accepted.length === 1);
  const one = accepted[0]!;
  peer.end("last words");
  await until(() => one.told.includes("end"));
  assert.equal(one.text, "last words");
  const reply: Buffer[] = [];
  peer.on("data", (chunk: Buffer) => reply.push(chunk));
  one.socket.write(Buffer.from("answer"));
  one.socket.end();
  await once(peer, "end");
  assert.equal(Buffer.concat(reply).toString(), "answer");
  await until(() => one.told.length === 2);
  assert.deepEqual(one.told, ["end", "close null"]);
});

both(
  "a reader that stalls: full, queued, drained; the end comes behind all of it",
  needs("partial writes to sockets"),
  async (t) => {
    const { accepted, port } = await listen(t);
    const peer = await client(t, port);
    await until(() => accepted.length === 1);
    const { socket, told } = accepted[0]!;
    peer.pause();
    const pieces = [20_000_000, 300_000, 10].map((bytes, i) => Buffer.alloc(bytes, `${i}-piece`));
    assert.equal(socket.write(pieces[0]!), false);
    assert.ok(socket.queuedBytes() > 0);
    for (const piece of pieces.slice(1)) socket.write(piece);
    const chunks: Buffer[] = [];
    peer.on("data", (chunk: Buffer) => chunks.push(chunk));
    peer.resume();
    await until(() => told.includes("drain"));
    await until(() => socket.queuedBytes() === 0);
    assert.equal(socket.write(Buffer.from("small")), true);
    socket.write(pieces[0]!);
    socket.end();
    await once(peer, "end");
    const received = Buffer.concat(chunks);
    const wanted = Buffer.concat([...pieces, Buffer.from("small"), pieces[0]!]);
    assert.ok(received.equals(wanted), `${received.length} of ${wanted.length} bytes`);
  },
);

both("a write that the peer's reset undoes closes the socket, once", async (t) => {
  const { accepted, port } = await listen(t);
  const peer = await client(t, port);
  await until(() => accepted.length === 1);
  const { socket, told } = accepted[0]!;
  peer.pause();
  socket.write(Buffer.alloc(20_000_000));
  peer.resetAndDestroy();
  await until(() => told.length > 0);
  socket.write(Buffer.from("late"));
  for (let round = 0; round < 20; round++) await new Promise((resolve) => setImmediate(resolve));
  assert.equal(told.length, 1);
  assert.match(told[0]!, /^close (EPIPE|ECONNRESET)$/);
});

both("a reset is reported with its code, as the last event", async (t) => {
  const { accepted, port } = await listen(t);
  const peer = await client(t, port);
  await until(() => accepted.length === 1);
  peer.resetAndDestroy();
  await until(() => accepted[0]!.told.length > 0);
  assert.deepEqual(accepted[0]!.told, ["close ECONNRESET"]);
});

both("connections over the limit are closed until another one ends", async (t) => {
  const { accepted, port } = await listen(t, 2);
  await client(t, port);
  await client(t, port);
  await until(() => accepted.length === 2);
  const third = await client(t, port);
  third.resume();
  await once(third, "end");
  assert.equal(accepted.length, 2);
  accepted[0]!.socket.destroy();
  await until(() => accepted[0]!.told.length > 0);
  await client(t, port);
  await until(() => accepted.length === 3);
});

test("the client connection limit reserves descriptors for the member", () => {
  assert.equal(clientConnectionsMax(20_000), 19_744);
  assert.equal(clientConnectionsMax(300), 150);
  assert.equal(clientConnectionsMax(Infinity), Infinity, "the system does not say");
});

both("connect: both ends of a stream of our own", async (t) => {
  const { network, accepted, port } = await listen(t);
  const made = await new Promise<Recorder>((resolve, reject) => {
    const address = { kind: "tcp", host: "127.0.0.1", port } as const;
    network.connect(address, (socket) => resolve(new Recorder(socket)), reject);
  });
  t.after(() => made.socket.destroy());
  await until(() => accepted.length === 1);
  made.socket.write(Buffer.from("there"));
  accepted[0]!.socket.write(Buffer.from("back"));
  await until(() => made.text === "back" && accepted[0]!.text === "there");
});

both(
  "a taken port and a refused dial are errors with their codes; a closed port is free",
  async (t) => {
    const network = networkOf(t);
    const bind = (address: Address) =>
      new Promise<Listener | Error>((resolve) => network.listen(address, () => {}, resolve));
    const first = (await bind({ kind: "tcp", host: "127.0.0.1", port: 0 })) as Listener;
    assert.match(((await bind(first.address)) as Error).message, /^EADDRINUSE/);
    first.close();
    ((await bind(first.address)) as Listener).close();
    await t.io?.flush();
    const dialled = new Promise((resolve, reject) =>
      network.connect(first.address, resolve, reject),
    );
    await assert.rejects(dialled, { message: /^ECONNREFUSED/ });
  },
);

both(
  "a unix socket's server may speak first and close at once; its file is removed",
  needs("unix sockets"),
  async (t) => {
    const network = networkOf(t);
    const address = { kind: "unix", path: `${tmpdir()}/skein-${process.pid}.sock` } as const;
    const greet = (socket: ByteSocket): void => {
      socket.write(Buffer.from(`hello ${socket.remoteAddress}`));
      socket.destroy();
    };
    const listener = await new Promise((resolve) => network.listen(address, greet, resolve));
    for (let round = 0; round < 2; round++) {
      const made = new Recorder(
        await new Promise((resolve, reject) => network.connect(address, resolve, reject)),
      );
      await until(() => made.told.includes("end"));
      made.socket.destroy();
      assert.equal(made.text, "hello @");
    }
    (listener as Listener).close();
    await t.io?.flush();
    assert.equal(existsSync(address.path), false);
  },
);

test("sockets also work on a Node without user buffers", async (t) => {
  const accepted: Recorder[] = [];
  const server = net.createServer({ pauseOnConnect: true, allowHalfOpen: true }, (socket) => {
    Object.assign((socket as unknown as { _handle: object })._handle, { useUserBuffer: null });
    const input = new SharedInput();
    accepted.push(new Recorder(new NodeSocket(withSharedInput(socket, input), input)));
  });
  t.after(() => server.close());
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const peer = await client(t, (server.address() as net.AddressInfo).port);
  peer.end("as ever");
  await until(() => accepted[0]?.told.includes("end") === true);
  assert.equal(accepted[0]!.text, "as ever");
  accepted[0]!.socket.destroy();
});

test("localhost listens on 127.0.0.1 even when the resolver prefers ::1", async (t) => {
  const { lookup } = dns;
  t.mock.method(dns, "lookup", (host: string, ...rest: unknown[]) => {
    Reflect.apply(lookup, dns, [host === "localhost" ? "::1" : host, ...rest]);
  });
  const listener = await new Promise<Listener | Error>((resolve) => {
    const address = { kind: "tcp", host: "localhost", port: 0 } as const;
    new NodeNetwork().listen(address, (socket) => socket.destroy(), resolve);
  });
  assert.ok(!(listener instanceof Error) && listener.address.kind === "tcp");
  t.after(() => listener.close());
  const client = net.connect(listener.address.port, "127.0.0.1");
  await once(client, "connect");
  client.destroy();
});

test(
  "a busy listener accepts many connections per iteration, until it is closed",
  needs("Linux's system calls"),
  async (t) => {
    if (!process.getBuiltinModule("node:ffi")) return t.skip("needs node:ffi");
    let accepted = 0;
    const listener = await new Promise<Listener>((resolve) =>
      new NodeNetwork().listen(
        { kind: "tcp", host: "127.0.0.1", port: 0 },
        (socket) => {
          accepted++;
          socket.destroy();
        },
        (result) => resolve(result as Listener),
      ),
    );
    const dial = () => net.connect(listener.address as net.TcpNetConnectOpts).on("error", () => {});
    let most = 0;
    for (let target = 100; target <= 400; target += 100) {
      Array.from({ length: 100 }, dial);
      for (let before = accepted; before < target; before = accepted) {
        await new Promise(setImmediate);
        most = Math.max(most, accepted - before);
      }
    }
    listener.close();
    assert.ok(most > 8, `${most} connections`);
    await assert.rejects(once(dial(), "connect"), /ECONNREFUSED/);
  },
);
