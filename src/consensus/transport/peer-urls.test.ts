import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualSwitch } from "../../sim/world/network.ts";
import { Transport } from "./transport.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";

const QUIET = { enabled: () => false, log: () => {}, with: () => assert.fail() };

test("a peer is reached by its second URL when the way to the first is cut", () => {
  const clock = new VirtualClock();
  const net = new VirtualSwitch({ clock, seed: 1 });
  net.block("a", "a2");
  /** Dials of streams that found the member; probes do not count. */
  let dials = 0;
  const onData = (chunk: Uint8Array): void => {
    if (Buffer.from(chunk).includes("/raft/stream/")) dials += 1;
  };
  const handler = { onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} };
  net.host("b").listen(
    { kind: "tcp", host: "b", port: 2380 },
    (socket) => {
      socket.attach(handler);
    },
    () => {},
  );
  const transport = new Transport({
    clock,
    network: net.host("a"),
    logger: QUIET,
    metrics: new MetricsRegistry(),
    scheduler: new Scheduler(clock),
    memory: new MemoryBudget(),
  });
  transport.start({
    identity: { memberId: 1n, clusterId: 9n, serverVersion: "3.7.0", peerUrls: [] },
    onMessage: () => {},
    onUnreachable: () => {},
    onSnapshotDone: () => {},
    openSnapshot: () => null,
    writes: () => ({ appliedIndex: 0, lastIndex: 0 }),
    onRemoved: () => {},
  });
  transport.setMembers([{ id: 2n, peerUrls: ["http://a2:2380", "http://b:2380"] }]);
  clock.runFor(60_000);
  transport.stop();
  assert.ok(dials >= 2, `${dials} streams`);
});
