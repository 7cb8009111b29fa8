import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import type { ByteSocket } from "../../platform/network.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { EntryType, NO_CONF_STATE, NO_DATA } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualSwitch } from "../../sim/world/network.ts";
import { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { AppendEncoder } from "./append-stream.ts";
import { MessageEncoder } from "./message-stream.ts";
import { StreamKind } from "./stream-dialer.ts";
import { Transport, type TransportGroup, type TransportPlatform } from "./transport.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";

const QUIET = { enabled: () => false, log: () => {}, with: () => assert.fail() };

type Surroundings = Pick<TransportPlatform, "clock" | "network"> &
  Pick<TransportGroup, "onMessage"> &
  Partial<Pick<TransportGroup, "onRemoved" | "features" | "onStreams">>;

function bodyTo(write: (bytes: Uint8Array) => void): ChunkedBody {
  return new ChunkedBody({ write, end: () => {}, queuedBytes: () => 0 });
}

function open(options: Surroundings): Transport {
  const transport = new Transport({
    ...options,
    logger: QUIET,
    metrics: new MetricsRegistry(),
    scheduler: new Scheduler(options.clock),
    memory: new MemoryBudget(),
  });
  transport.start({
    identity: { memberId: 1n, clusterId: 9n, serverVersion: "3.7.0", peerUrls: [] },
    onUnreachable: () => {},
    onSnapshotDone: () => {},
    openSnapshot: () => null,
    writes: () => ({ appliedIndex: 0, lastIndex: 0 }),
    onRemoved: () => {},
    ...options,
  });
  return transport;
}

test("what waits behind a post without an answer goes out once the stream is there", () => {
  const clock = new VirtualClock();
  const net = new VirtualSwitch({ clock, seed: 1 });
  let posted = "";
  const onData = (chunk: Uint8Array): void => {
    posted += Buffer.from(chunk).toString("latin1");
  };
  const silent = { onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} };
  const accept = (socket: ByteSocket): void => socket.attach(silent);
  net.host("b").listen({ kind: "tcp", host: "b", port: 2380 }, accept, () => {});
  const transport = open({ clock, network: net.host("a"), onMessage: () => {} });
  transport.setMembers([{ id: 2n, peerUrls: ["http://b:2380"] }]);
  const proposal = (text: string): Message => {
    const message = new Message(MessageType.prop, 2n);
    message.from = 1n;
    message.entries = [{ type: EntryType.normal, term: 0, index: 0, data: Buffer.from(text) }];
    return message;
  };
  transport.send([proposal("first"), proposal("second"), proposal("third")]);
  clock.runFor(1000);
  let streamed = "";
  const write = (bytes: Uint8Array): void => {
    streamed += Buffer.from(bytes).toString("latin1");
  };
  transport.attach(2n, StreamKind.message, () => bodyTo(write));
  assert.match(streamed, /second.*third/s);
  assert.doesNotMatch(streamed, /first/, "it may have arrived");
  clock.runFor(10_000);
  assert.match(posted, /first/);
  assert.doesNotMatch(posted, /second|third/);
  transport.stop();
});

test("only a member of this cluster is believed that this member was removed", () => {
  const removal = '{"message":"cannot process message from removed member"}';
  for (const [method, status, cluster, body, isBelieved] of [
    ["POST", 403, "own", removal, true],
    ["POST", 403, "own", '{"message":"cannot process message to mismatch member"}', false],
    ["POST", 403, "own", "Forbidden", false],
    ["POST", 403, "other", removal, false],
    ["POST", 403, "none", removal, false],
    ["POST", 500, "own", removal, false],
    // The next two are the answers of etcd 3.5.35, 3.6.16 and 3.7.4 to a removed member.
    ["POST", 500, "own", "error processing raft message\n", false],
    ["GET", 410, "own", "removed member\n", true],
    ["GET", 410, "own", "Gone", false],
    ["GET", 410, "other", "removed member\n", false],
    ["GET", 410, "none", "removed member\n", false],
  ] as const) {
    const clock = new VirtualClock();
    const net = new VirtualSwitch({ clock, seed: 1 });
    const accept = (socket: ByteSocket): void => {
      const onData = (chunk: Uint8Array): void => {
        if (!Buffer.from(chunk).toString().startsWith(method)) return;
        const id = cluster === "own" ? transport.identity.clusterId.toString(16) : "bad";
        const field = cluster === "none" ? "" : `X-Etcd-Cluster-Id: ${id}\r\n`;
        const head = `HTTP/1.1 ${status} No\r\n${field}Content-Length: ${body.length}\r\n\r\n`;
        socket.write(Buffer.from(head + body));
      };
      socket.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
    };
    net.host("b").listen({ kind: "tcp", host: "b", port: 2380 }, accept, () => {});
    let removed = 0;
    const onRemoved = (): void => void (removed += 1);
    const transport = open({ clock, network: net.host("a"), onMessage: () => {}, onRemoved });
    transport.setMembers([{ id: 2n, peerUrls: ["http://b:2380"] }]);
    transport.send([new Message(MessageType.heartbeat, 2n)]);
    clock.runFor(1000);
    assert.equal(removed > 0, isBelieved, `${status} of cluster ${cluster}: ${body}`);
    transport.stop();
  }
});

test("while a feature is enabled, only streams that announce it are used", () => {
  for (const [features, field, isUsed] of [
    [[], "", true],
    [["b"], "", false],
    [["a", "b"], "X-Skein-Capabilities: a\r\n", false],
    [["b"], "X-Skein-Capabilities: a,b\r\n", true],
  ] as const) {
    const clock = new VirtualClock();
    const net = new VirtualSwitch({ clock, seed: 1 });
    const fields = `X-Server-Version: 3.7.1\r\n${field}Transfer-Encoding: chunked\r\n`;
    const accept = (socket: ByteSocket): void => {
      const onData = (): void => void socket.write(Buffer.from(`HTTP/1.1 200 OK\r\n${fields}\r\n`));
      socket.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
    };
    net.host("b").listen({ kind: "tcp", host: "b", port: 2380 }, accept, () => {});
    const network = net.host("a");
    const transport = open({ clock, network, onMessage: () => {}, features: () => features });
    transport.setMembers([{ id: 2n, peerUrls: ["http://b:2380"] }]);
    clock.runFor(1000);
    assert.equal(transport.activeSinceMs(2n) !== null, isUsed, `${features.join()} ${field}`);
    transport.stop();
  }
});

test("appends with a gap do not reach the core, which would stop", () => {
  const clock = new VirtualClock();
  const received: Message[] = [];
  const transport = open({
    clock,
    network: new VirtualSwitch({ clock, seed: 1 }).host("a"),
    onMessage: (message) => received.push(message),
  });
  for (const indexes of [[6, 7], [7], [6, 8], []]) {
    const message = new Message(MessageType.app, 1n);
    Object.assign(message, { from: 2n, term: 3, logTerm: 3, index: 5 });
    message.entries = indexes.map((index) => {
      return { type: EntryType.normal, term: 3, index, data: NO_DATA };
    });
    transport.receive(message);
  }
  assert.deepEqual(
    received.map(({ entries }) => entries.length),
    [2, 0],
  );
});

test("a snapshot without its database does not reach the core, which would go on behind it", () => {
  const clock = new VirtualClock();
  const received: Message[] = [];
  const transport = open({
    clock,
    network: new VirtualSwitch({ clock, seed: 1 }).host("a"),
    onMessage: (message) => received.push(message),
  });
  const message = new Message(MessageType.snap, 1n);
  const metadata = { index: 7, term: 3, confState: { ...NO_CONF_STATE, voters: [1n, 2n] } };
  transport.receive(
    Object.assign(message, { from: 2n, term: 3, snapshot: { data: NO_DATA, metadata } }),
  );
  assert.deepEqual(received, []);
});

test("a post that was lost says nothing of a peer whose streams have come since", () => {
  const clock = new VirtualClock();
  const net = new VirtualSwitch({ clock, seed: 1 });
  const ok = "HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.0\r\nTransfer-Encoding: chunked\r\n\r\n";
  /** Streams live, posts are never answered. */
  const accept = (socket: ByteSocket): void => {
    const beat = (heartbeat: Uint8Array): void => {
      socket.write(Buffer.from(`${heartbeat.length.toString(16)}\r\n`));
      socket.write(Buffer.concat([heartbeat, Buffer.from("\r\n")]));
      clock.startTimer(1000, () => beat(heartbeat));
    };
    const onData = (chunk: Uint8Array): void => {
      const [, kind] = /^GET \/raft\/stream\/(\w+)/.exec(Buffer.from(chunk).toString()) ?? [];
      if (kind === undefined) return;
      socket.write(Buffer.from(ok));
      beat((kind === StreamKind.append ? new AppendEncoder() : new MessageEncoder()).heartbeat);
    };
    socket.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
  };
  net.host("b").listen({ kind: "tcp", host: "b", port: 2380 }, accept, () => {});
  const transport = open({ clock, network: net.host("a"), onMessage: () => {} });
  transport.setMembers([{ id: 2n, peerUrls: ["http://b:2380"] }]);
  transport.send([new Message(MessageType.heartbeat, 2n)]);
  clock.runFor(1000);
  transport.attach(2n, StreamKind.message, () => bodyTo(() => {}));
  const sinceMs = transport.activeSinceMs(2n);
  assert.ok(sinceMs !== null);
  clock.runFor(20_000);
  assert.equal(transport.activeSinceMs(2n), sinceMs);
  transport.stop();
});

test("the frames of one batch leave in one write, and large ones in order without a copy", () => {
  const clock = new VirtualClock();
  const network = new VirtualSwitch({ clock, seed: 1 }).host("a");
  const transport = open({ clock, network, onMessage: () => {} });
  transport.setMembers([{ id: 2n, peerUrls: ["http://b:2380"] }]);
  const writtenKib: number[] = [];
  const write = ({ length }: Uint8Array): void => void writtenKib.push(Math.floor(length / 1024));
  transport.attach(2n, StreamKind.append, () => bodyTo(write));
  const append = (kib: number): Message => {
    const data = new Uint8Array(kib * 1024);
    const entries = [{ type: EntryType.normal, term: 1, index: 1, data }];
    return Object.assign(new Message(MessageType.app, 2n), { from: 1n, term: 1, entries });
  };
  transport.send([1, 2, 3].map(append));
  transport.send([1, 1000, 3].map(append));
  assert.deepEqual(writtenKib, [6, 1, 1003]);
  transport.stop();
});

/** A transport whose peer 2 answers each stream with `peer.fields`, and records all requests. */
function withPeer() {
  const clock = new VirtualClock();
  const net = new VirtualSwitch({ clock, seed: 1 });
  const peer = { fields: "X-Skein-Failover: 1\r\n", requests: "" };
  const changes: string[] = [];
  const accept = (socket: ByteSocket): void => {
    const onData = (chunk: Uint8Array): void => {
      const text = Buffer.from(chunk).toString("latin1");
      peer.requests += text;
      if (!text.includes("\r\n\r\n") || !text.includes("X-Raft-To")) return;
      const head = "HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.0\r\nTransfer-Encoding: chunked\r\n";
      socket.write(Buffer.from(`${head}${peer.fields}\r\n`));
    };
    socket.attach({ onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} });
  };
  const listen = () =>
    net.host("b").listen({ kind: "tcp", host: "b", port: 2380 }, accept, () => {});
  listen();
  const onStreams = (_id: bigint, change: string): void => void changes.push(change);
  const transport = open({ clock, network: net.host("a"), onMessage: () => {}, onStreams });
  transport.setMembers([{ id: 2n, peerUrls: ["http://b:2380"] }]);
  clock.runFor(1000);
  changes.length = 0;
  return { clock, net, peer, changes, listen, transport };
}

test("a dead peer is reported once and at once; a reset or silent one is not", () => {
  const { clock, net, peer, changes, listen, transport } = withPeer();
  net.reset("a", "b");
  clock.runFor(1000);
  assert.deepEqual(changes.splice(0), ["resumed"]);
  net.crash("b");
  clock.runFor(5);
  assert.equal(changes.splice(0)[0], "refused");
  clock.runFor(1010);
  peer.fields = "X-Skein-Failover: 2\r\n";
  listen();
  transport.attach(2n, StreamKind.message, () => bodyTo(() => {}), true);
  clock.runFor(5);
  assert.deepEqual(changes.splice(0), ["attached", "restarted"], "it is dialled without a pause");
  net.partition(["a"], ["b"]);
  clock.runFor(20_000);
  assert.deepEqual(changes, []);
});

test("a numbered batch never reaches a route that etcd serves", () => {
  const { clock, peer, transport } = withPeer();
  const batch = Object.assign(new Message(MessageType.prop, 2n), { term: 3, index: 1 });
  transport.send([batch]);
  clock.runFor(10);
  assert.match(peer.requests, /POST \/raft\/proposals /u);
  for (const supportsFailover of [true, false]) {
    let isWritten = false;
    const body = bodyTo(() => void (isWritten = true));
    transport.attach(2n, StreamKind.message, () => body, supportsFailover);
    transport.send([batch]);
    assert.equal(isWritten, supportsFailover);
  }
});

test("a full queue of POSTs takes one proposal, and makes further ones wait", () => {
  const { transport } = withPeer();
  transport.send(Array.from({ length: 100 }, () => new Message(MessageType.heartbeatResp, 2n)));
  assert.equal(transport.queuedBytes(2n), 0);
  transport.send([new Message(MessageType.prop, 2n)]);
  assert.equal(transport.queuedBytes(2n), Number.POSITIVE_INFINITY);
});
