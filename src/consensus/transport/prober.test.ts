import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import { utcText, wallMsOf } from "../../base/text.ts";
import type { ByteSocket } from "../../platform/network.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualSwitch } from "../../sim/world/network.ts";
import { Transport } from "./transport.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";

const healthy = (wallMs: number): string => `{"OK":true,"Now":"${utcText(wallMs)}"}`;

/** A transport whose peer, 10 ms away, answers probes after `delayMs`; never, for a null body. */
function probing(bodyAt: (wallMs: number) => string | null, delayMs = 0, status = 200) {
  const clock = new VirtualClock();
  const net = new VirtualSwitch({ clock, seed: 1 });
  net.latencyMs = { min: 10, max: 10 };
  const open = new Set<ByteSocket>();
  const accept = (socket: ByteSocket): void => {
    let request = "";
    const onData = (chunk: Uint8Array): void => {
      request += Buffer.from(chunk).toString();
      if (!request.startsWith("GET /raft/probing ") || !request.endsWith("\r\n\r\n")) return;
      open.add(socket);
      const body = bodyAt(clock.wallMs());
      if (body === null) return;
      const answer = `HTTP/1.1 ${status} X\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
      clock.startTimer(delayMs, () => socket.write(Buffer.from(answer)));
    };
    const onClose = (): void => void open.delete(socket);
    socket.attach({ onData, onDrain: () => {}, onEnd: onClose, onClose });
  };
  net.host("b").listen({ kind: "tcp", host: "b", port: 2380 }, accept, () => {});
  const warnings: string[] = [];
  const metrics = new MetricsRegistry();
  const transport = new Transport({
    clock,
    network: net.host("a"),
    logger: {
      enabled: () => true,
      log: (_, text) => void warnings.push(text),
      with: () => assert.fail(),
    },
    metrics,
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
    onRemoved: () => assert.fail(),
  });
  transport.setMembers([{ id: 2n, peerUrls: ["http://b:2380"] }]);
  return { clock, net, transport, metrics, warnings, open };
}

test("round trips are measured without the time to connect, and only to members", () => {
  const { clock, transport, metrics } = probing(healthy);
  transport.addRemote(0xbadn, ["http://b:2380"]);
  clock.runFor(13_000);
  assert.match(metrics.expose(), /To="2",le="0.0128"\} 0\n.*le="0.0256"\} 3\n/u);
  assert.doesNotMatch(metrics.expose(), /"bad"/u);
});

test("a clock that differs is warned of, a slow answer is not", () => {
  for (const [aheadMs, delayMs, count] of [
    [900, 0, 0],
    [1100, 0, 2],
    [-1100, 0, 2],
    [0, 3000, 0],
  ] as const) {
    const { clock, warnings } = probing((wallMs) => healthy(wallMs + aheadMs), delayMs);
    clock.runFor(60_000);
    assert.deepEqual(warnings, Array(count).fill("clock of peer differs"));
  }
});

test("the time of a peer is understood in any zone", () => {
  for (const day of ["2028-02-29", "2100-03-01", "2026-12-31"]) {
    for (const end of ["Z", ".250000000+05:30", ".5-03:30"]) {
      const text = `${day}T23:48:51${end}`;
      assert.equal(wallMsOf(text), Date.parse(text));
    }
  }
});

test("silence and nonsense cost a warning", () => {
  const bodies = [
    null,
    "",
    "null",
    '{"OK":true,"Now":{}}',
    healthy(0).replace("true", "false"),
    healthy(0).padEnd(2000),
  ];
  const peers = [...bodies.map((body) => probing(() => body)), probing(healthy, 0, 410)];
  for (const { clock, warnings, metrics } of peers) {
    clock.runFor(20_000);
    assert.deepEqual(warnings, ["peer is unhealthy"]);
    assert.match(metrics.expose(), /seconds_count\{To="2"\} 0/u);
  }
});

test("no timer or socket outlives the peer, before a probe or during one", () => {
  for (const afterMs of [1000, 4005, 4500]) {
    const { clock, transport, warnings, open } = probing(() => null);
    clock.runFor(afterMs);
    transport.setMembers([]);
    clock.runFor(100);
    assert.equal(clock.waiting, 0);
    assert.equal(open.size, 0);
    assert.deepEqual(warnings, []);
  }
});

test("probes share a connection, which is replaced when it breaks and closed with the peer", () => {
  const { clock, transport, metrics, warnings, open } = probing(healthy);
  clock.runFor(5000);
  const [first] = open;
  clock.runFor(8000);
  assert.ok(open.size === 1 && open.has(first!));
  first!.destroy();
  clock.runFor(4000);
  assert.match(metrics.expose(), /seconds_count\{To="2"\} 4/u);
  transport.setMembers([]);
  clock.runFor(100);
  assert.equal(clock.waiting, 0);
  assert.equal(open.size, 0);
  assert.deepEqual(warnings, []);
});

test("one slow probe moves the reported round trip by an eighth, as in etcd", () => {
  const { clock, net, metrics } = probing(healthy);
  clock.runFor(5000);
  net.latencyMs = { min: 250, max: 250 };
  clock.runFor(5000);
  // 20 ms, then 20 + (500 - 20) / 8.
  assert.match(metrics.expose(), /To="2",le="0.0512"\} 1\n.*le="0.1024"\} 2\n/u);
});
