import assert from "node:assert/strict";
import { test } from "node:test";
import { MetricsRegistry } from "../../base/metrics/registry.ts";
import { utf8 } from "../../base/testing/bytes.ts";
import type { Logger } from "../../platform/logger.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { LeaderPolicy } from "./leader-policy.ts";

/** Another member. By default it is a healthy Skein voter. */
interface Other {
  readonly delayMs?: number;
  readonly priority?: number;
  readonly is?: "etcd" | "down" | "behind" | "learner" | "refusing" | "silent";
}

function responseOf({ delayMs = 0, is }: Other) {
  if (is === "silent") return null;
  const fields = new Map(is === "etcd" ? [] : [["x-skein-delay-ms", String(delayMs)]]);
  return { status: is === "etcd" ? 404 : 200, fields, body: utf8(is === "refusing" ? "no\n" : "") };
}

/** Member 1 leads, and its disk delays it by `delayMs`. The others are 2, 3 and so on. */
function newLeader(delayMs: number, others: readonly Other[]) {
  const clock = new VirtualClock();
  const logger: Logger = { enabled: () => false, with: () => logger, log: () => {} };
  const otherOf = (id: bigint): Other => others[Number(id) - 2] ?? {};
  const ids = Array.from({ length: others.length + 1 }, (_, at) => BigInt(at + 1));
  const members = ids.map((id) => ({ id, isLearner: otherOf(id).is === "learner" }));
  const transfers: bigint[] = [];
  const diskLag = { waitTicks: delayMs / 100, successors: [] as bigint[] };
  const availability = { silentTicks: 1 };
  const check = {
    isHeldBack: false,
    holdBack: (): void => void (check.isHeldBack = true),
    run: () => {},
    problems: () => [],
    unreached: () => [],
  };
  const policy = new LeaderPolicy({
    platform: { clock, logger, metrics: new MetricsRegistry() },
    config: { leaderPriority: 0, electionTimeoutMs: 1000, heartbeatIntervalMs: 100 },
    memberId: 1n,
    membership: { list: () => members as ClusterMember[] },
    transport: {
      leaderPriorityOf: (id) => otherOf(id).priority ?? 0,
      isSendingSnapshot: () => false,
      activeSinceMs: (id) => (otherOf(id).is === "down" ? null : 0),
    },
    group: () => ({
      leader: 1n,
      term: 1,
      isLeader: true,
      commitIndex: 9,
      lastIndex: 9,
      diskLag,
      availability,
      matchOf: (id) => (otherOf(id).is === "behind" ? 8 : 9),
      transferLeadership: (to) => void transfers.push(to),
      hurryTransfer: () => {},
    }),
    check: () => check,
    pollPeers: (poll) => {
      poll.members.forEach(({ id }, at) => poll.onResponse(at, responseOf(otherOf(id))));
      poll.done();
    },
  });
  const runFor = (ms: number): void => {
    for (let at = 0; at < ms; at += 100) {
      clock.runFor(100);
      policy.tick();
    }
  };
  return { policy, transfers, diskLag, availability, runFor };
}

const CASES: [string, number, Other[], bigint | undefined][] = [
  ["a healthy leader stays", 100, [{}, {}], undefined],
  ["a slow leader gives way", 400, [{}, {}], 2n],
  ["it prefers the highest priority", 400, [{ priority: -2 }, { priority: -1 }], 3n],
  ["it needs a voter that is much faster", 400, [{ delayMs: 101 }, { delayMs: 100 }], 3n],
  ["it stays if all are slow", 900, [{ delayMs: 150 }, { delayMs: 150 }], undefined],
  ["it stays if each quorum has a slow member", 400, [{}, { delayMs: 400 }], undefined],
  ["it stays if the third member is down", 400, [{}, { is: "down" }], undefined],
  ["it stays if the third member is behind", 400, [{}, { is: "behind" }], undefined],
  ["it stays if the third member is a learner", 400, [{}, { is: "learner" }], undefined],
  ["three healthy voters of five are enough", 400, [{ is: "down" }, {}, {}, {}], 3n],
  ["it passes over a voter with a problem", 400, [{ is: "refusing" }, {}], 3n],
  ["it passes over a voter that does not answer", 400, [{ is: "silent" }, {}], 3n],
  ["it passes over etcd, whose health is unknown", 400, [{ is: "etcd" }, {}], 3n],
  ["it stays among etcd members", 400, [{ is: "etcd" }, { is: "etcd" }], undefined],
  ["health comes before priority", 0, [{ priority: 2, delayMs: 150 }, { priority: 1 }], 3n],
  [
    "priority decides among slow members",
    400,
    [{ delayMs: 400 }, { priority: 1, delayMs: 400 }],
    3n,
  ],
];

for (const [name, delayMs, others, transferee] of CASES) {
  test(name, () => {
    const { transfers, runFor } = newLeader(delayMs, others);
    runFor(20_000);
    assert.equal(transfers[0], transferee);
  });
}

test("a leader whose answers arrive late does not take missing acknowledgements for lag", () => {
  const { transfers, availability, runFor } = newLeader(0, [{}, { is: "behind" }]);
  availability.silentTicks = 5;
  runFor(20_000);
  assert.equal(transfers[0], 2n);
});

test("after a failed transfer, a slow leader tries the next voter and then backs off", () => {
  const { transfers, runFor } = newLeader(400, [{}, {}]);
  runFor(20_000);
  assert.deepEqual(transfers, [2n, 3n]);
});

test("a slow leader does not redirect a transfer that was requested", () => {
  const { policy, transfers, runFor } = newLeader(400, [{}, {}]);
  policy.requested(3n);
  runFor(20_000);
  assert.deepEqual(transfers, []);
});

test("a stuck leader tries the voters with the longest log in turn, without a pause", () => {
  const { transfers, diskLag, runFor } = newLeader(0, [
    { is: "behind" },
    { is: "etcd" },
    { priority: 1 },
  ]);
  diskLag.successors = [2n, 3n, 4n];
  runFor(300);
  assert.deepEqual(transfers, [4n, 3n, 4n]);
});
