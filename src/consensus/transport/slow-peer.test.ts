import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { EntryType } from "../../raft/types.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualSwitch } from "../../sim/world/network.ts";
import { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { StreamKind } from "./stream-dialer.ts";
import { Transport } from "./transport.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";

const PEER = 2n;
const MIB = 1024 * 1024;

/** A transport with one peer, at whose address nobody listens. */
function open() {
  const clock = new VirtualClock();
  let lost = 0;
  /** The number of dials of each host. */
  const dials = new Map<string, number>();
  const network = new VirtualSwitch({ clock, seed: 1 }).host("a");
  const connect = network.connect.bind(network);
  network.connect = (address, ...callbacks) => {
    if (address.kind === "tcp") dials.set(address.host, (dials.get(address.host) ?? 0) + 1);
    connect(address, ...callbacks);
  };
  const transport = new Transport({
    clock,
    network,
    logger: { enabled: () => false, log: () => {}, with: () => assert.fail() },
    metrics: new MetricsRegistry(),
    scheduler: new Scheduler(clock),
    memory: new MemoryBudget(),
  });
  transport.start({
    identity: { memberId: 1n, clusterId: 9n, serverVersion: "3.7.0", peerUrls: [] },
    onMessage: () => {},
    onUnreachable: () => void (lost += 1),
    onSnapshotDone: () => {},
    openSnapshot: () => null,
    writes: () => ({ appliedIndex: 0, lastIndex: 0 }),
    onRemoved: () => {},
  });
  transport.setMembers([{ id: PEER, peerUrls: ["http://b:2380"] }]);
  /** Sends `count` messages one by one; returns how many were not reported as lost. */
  const offer = (count: number, type: MessageType, bytes: number, to = PEER): number => {
    const entries = [{ type: EntryType.normal, term: 1, index: 1, data: new Uint8Array(bytes) }];
    lost = 0;
    for (let at = 0; at < count; at += 1) {
      transport.send([Object.assign(new Message(type, to), { from: 1n, entries })]);
    }
    return count - lost;
  };
  return { clock, transport, offer, dials };
}

for (const [kind, type] of [
  [StreamKind.append, MessageType.app],
  [StreamKind.message, MessageType.prop],
] as const) {
  test(`a ${kind} stream that is not read takes 16 MiB, and more once it is read`, () => {
    const { transport, offer } = open();
    let queued = 0;
    const write = ({ length }: Uint8Array): void => void (queued += length);
    const wire = { write, end: () => {}, queuedBytes: () => queued };
    transport.attach(PEER, kind, () => new ChunkedBody(wire));
    for (const round of ["at first", "after the peer has read everything"]) {
      queued = 0;
      assert.equal(offer(40, type, MIB), 16, round);
      assert.equal(Math.floor(queued / MIB), 16, round);
    }
    transport.stop();
  });
}

test("64 messages wait for a dead peer, and free the queue when their posts have failed", () => {
  const { clock, transport, offer } = open();
  assert.equal(offer(200, MessageType.prop, 1), 64);
  clock.runFor(10_000);
  assert.equal(offer(200, MessageType.prop, 1), 64);
  transport.stop();
});

/** Member 2 votes, and members 3 to 26 are learners. Nobody listens at their addresses. */
function openWithLearners() {
  const opened = open();
  const ids = Array.from({ length: 25 }, (_, at) => BigInt(at + 2));
  const peerUrls = (id: bigint) => [`http://m${id}:2380`];
  opened.transport.setMembers([]);
  opened.transport.setMembers(
    ids.map((id) => ({ id, peerUrls: peerUrls(id), isLearner: id > 2n })),
  );
  /** Attaches an append stream from which member `id` reads nothing. */
  const freeze = (id: bigint) => {
    const wire = {
      queued: 0,
      write: ({ length }: Uint8Array): void => void (wire.queued += length),
      end: () => {},
      queuedBytes: () => wire.queued,
    };
    opened.transport.attach(id, StreamKind.append, () => new ChunkedBody(wire));
    return wire;
  };
  return { ...opened, learners: ids.slice(1), freeze };
}

test("frozen learners share one limit, which spares the voters and the healthy learners", () => {
  const { transport, offer, learners, freeze } = openWithLearners();
  const wires = learners.map(freeze);
  for (const id of learners.slice(1)) offer(40, MessageType.app, MIB / 4, id);
  const queuedMib = wires.reduce((sum, { queued }) => sum + queued, 0) / MIB;
  assert.ok(queuedMib > 32 && queuedMib < 64, `${queuedMib} MiB are queued`);
  assert.equal(offer(5, MessageType.app, MIB / 4, learners[0]), 5, "a learner's equal part");
  freeze(PEER);
  assert.equal(offer(40, MessageType.app, MIB), 16, "a voter");
  transport.stop();
});

test("one slow learner among many may queue as much as a voter", () => {
  const { transport, offer, learners, freeze } = openWithLearners();
  freeze(learners[0]!);
  assert.equal(offer(40, MessageType.app, MIB, learners[0]), 16);
  transport.stop();
});

test("a dead learner is dialled rarely, and at once when it returns", () => {
  const { clock, transport, offer, dials, freeze } = openWithLearners();
  const dialsIn = (seconds: number): Map<string, number> => {
    dials.clear();
    for (let tick = 0; tick < 10 * seconds; tick += 1) {
      for (const id of [PEER, 3n]) offer(1, MessageType.heartbeat, 0, id);
      clock.runFor(100);
    }
    return dials;
  };
  assert.ok(dialsIn(1).get("m3")! >= 25, "in the first second, as during a restart");
  dialsIn(10);
  dialsIn(10);
  assert.ok(dials.get("m2")! >= 250, `a voter is dialled ${dials.get("m2")} times`);
  assert.ok(dials.get("m3")! <= 20, `a learner is dialled ${dials.get("m3")} times`);
  dials.clear();
  freeze(3n);
  assert.equal(dials.get("m3"), 2, "both streams");
  assert.equal(offer(1, MessageType.heartbeat, 0, 3n), 1, "a post");
  transport.stop();
});
