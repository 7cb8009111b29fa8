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
  const transport = new Transport({
    clock,
    network: new VirtualSwitch({ clock, seed: 1 }).host("a"),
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
  const offer = (count: number, type: MessageType, bytes: number): number => {
    const entries = [{ type: EntryType.normal, term: 1, index: 1, data: new Uint8Array(bytes) }];
    lost = 0;
    for (let at = 0; at < count; at += 1) {
      transport.send([Object.assign(new Message(type, PEER), { from: 1n, entries })]);
    }
    return count - lost;
  };
  return { clock, transport, offer };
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
