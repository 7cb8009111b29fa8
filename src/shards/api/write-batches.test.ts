import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../base/prng.ts";
import { stub } from "../../base/testing/stub.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import type { Link, OnAnswer } from "../node/link.ts";
import { Routing } from "../protocol/routing.ts";
import { WriteBatches } from "./write-batches.ts";

const { DONE, DECLINED, REFUSED, IN_DOUBT, DISK_FULL, TOO_LARGE } = pb.AnswerStatus;
const KIB = 1024;
const TICK_MS = 100;

/** Two groups, led by members 1 and 2. Writes are numbered from 0. */
function rig(capBytes = 64 * KIB * KIB) {
  const clock = new VirtualClock();
  const memory = new MemoryBudget(Infinity, { proposals: capBytes }).account("proposals");
  const leaders = [1n, 2n];
  const down = new Set<bigint>();
  const count = (group: number) => ({ ...pb.createGroupCount(), leader: leaders[group]! });
  const sequencer = { policy: 8, ledger: { revision: 10, routing: Routing.even(2, 2), count } };
  const sent: { head: unknown[]; ids: number[]; onAnswer: OnAnswer }[] = [];
  const link = stub<Link>({
    ask(to, { group, kind }, onAnswer) {
      assert.ok(kind?.case === "writes" && onAnswer !== undefined);
      const { requests, policy, fence } = kind.value;
      sent.push({ head: [to, group, policy, fence], ids: requests.map(([id]) => id!), onAnswer });
    },
  });
  const batches = new WriteBatches({
    clock,
    memory,
    sequencer: stub(sequencer),
    link: () => link,
    isUp: (member) => !down.has(member),
    heartbeatMs: TICK_MS,
    electionTimeoutMs: 1000,
  });
  /** A revision, an error, null for no effect, or "pending". */
  const outcomes: (number | string | null)[] = [];
  /** `bytes` is what the write counts, with its 256 bytes of overhead. */
  const add = ({ group = 0, bytes = KIB, policy = 8, fence = 0, untilMs = 5000 } = {}): void => {
    const id = outcomes.push("pending") - 1;
    const request = new Uint8Array(bytes - 256).fill(id, 0, 1);
    batches.add(group, {
      request,
      policy,
      fence,
      untilMs,
      isWanted: () => true,
      done(outcome) {
        assert.equal(outcomes[id], "pending");
        outcomes[id] = typeof outcome === "string" ? outcome : (outcome?.revision ?? null);
      },
    });
  };
  const answer = (batch: number, position: number, status: number, revision = 0): void => {
    const results = [{ ...pb.createWriteResult(), position, status, revision }];
    sent[batch]!.onAnswer({ ...pb.createAnswer(), results });
  };
  /** The batches that were sent after `ms` more. */
  const after = (ms = 0): string => {
    clock.runFor(ms);
    return sent.map(({ ids }) => ids.join()).join(" ");
  };
  const assertIdle = (): void => {
    clock.runFor(TICK_MS);
    assert.equal(memory.usedBytes, 0);
    assert.equal(clock.waiting, 0);
  };
  return {
    clock,
    batches,
    sequencer,
    leaders,
    down,
    sent,
    outcomes,
    add,
    answer,
    after,
    assertIdle,
  };
}

test("writes share a batch only if they are adjacent and agree in group, policy and fence", () => {
  const { sent, add, after } = rig();
  for (const write of [{}, { group: 1 }, {}, { fence: 3 }, {}, { policy: 7 }]) add(write);
  assert.equal(after(), "0,2 3 4 5 1");
  assert.deepEqual(
    sent.map(({ head }) => head.join()),
    ["1,0,8,0", "1,0,8,3", "1,0,8,0", "1,0,7,0", "2,1,8,0"],
  );
});

test("any number of writes need one timer and one flush", () => {
  const { clock, add } = rig();
  for (const group of [0, 0, 1]) add({ group });
  assert.equal(clock.waiting, 2);
});

test("a batch ends at 128 KiB, and a group has at most 2 MiB unanswered", () => {
  const { add, answer, after } = rig();
  for (const kib of [127, 1, 1919, 128, 1]) add({ bytes: kib * KIB });
  add({ group: 1 });
  assert.equal(after(), "0,1 2 3 5");
  answer(0, 0, DECLINED);
  assert.equal(after(), "0,1 2 3 5");
  answer(0, 1, DECLINED);
  assert.equal(after(), "0,1 2 3 5 4");
});

test("each write gets the first result for its position, and is not sent again", () => {
  const { outcomes, add, answer, after, assertIdle } = rig();
  const statuses = [DONE, DECLINED, DISK_FULL, TOO_LARGE, IN_DOUBT, 99];
  for (const _ of statuses) add();
  after();
  answer(0, statuses.length, DONE, 3);
  for (const [at, status] of [...statuses.entries()].reverse()) {
    answer(0, at, status, 10);
    answer(0, at, REFUSED);
  }
  assert.deepEqual(outcomes, [10, null, "diskFull", "replyTooLarge", "timeout", "timeout"]);
  assertIdle();
  assert.equal(after(), "0,1,2,3,4,5");
});

test("a write is acknowledged only when the local ledger has its revision", () => {
  const { batches, sequencer, outcomes, add, answer, after, assertIdle } = rig();
  for (const untilMs of [500, 500]) add({ untilMs });
  after();
  for (const at of [0, 1]) answer(0, at, DONE, 11 + at);
  after(499);
  assert.deepEqual(outcomes, ["pending", "pending"]);
  sequencer.ledger.revision = 11;
  batches.ledgerChanged();
  after();
  assert.deepEqual(outcomes, [11, "pending"]);
  after(1);
  assert.deepEqual(outcomes, [11, "timeout"]);
  assertIdle();
});

test("a refused write goes to the same leader at the next tick, and to a new one at once", () => {
  const { batches, leaders, sent, add, answer, after } = rig();
  add();
  add();
  after();
  sent[0]!.onAnswer({ ...pb.createAnswer(), status: REFUSED });
  assert.equal(after(TICK_MS - 1), "0,1");
  assert.equal(after(1), "0,1 0,1");
  answer(1, 1, REFUSED);
  after();
  leaders[0] = 3n;
  batches.ledgerChanged();
  assert.equal(after(), "0,1 0,1 1");
  assert.equal(sent[2]!.head[0], 3n);
});

test("writes wait for a reachable leader, each until its own deadline", () => {
  const { leaders, down, outcomes, add, after } = rig();
  leaders[0] = 0n;
  down.add(2n);
  for (const group of [0, 1]) for (const untilMs of [200, 301]) add({ group, untilMs });
  assert.equal(after(200), "");
  assert.deepEqual(outcomes, ["timeout", "pending", "timeout", "pending"]);
  leaders[0] = 1n;
  down.clear();
  assert.equal(after(TICK_MS), "1 3");
});

test("a new policy ends unsent writes without effect, but not those that were sent", () => {
  const { sequencer, outcomes, add, after } = rig();
  add();
  after();
  for (const policy of [8, 9, 8]) add({ policy });
  sequencer.policy = 9;
  assert.equal(after(), "0 2");
  assert.deepEqual(outcomes, ["pending", null, "pending", null]);
});

test("a silent batch is not repeated, and fails at its last deadline or after an election", () => {
  for (const [leader, endMs, error] of [
    [1n, 3000, "timeout"],
    [3n, TICK_MS + 1000, "leaderFailed"],
  ] as const) {
    const { leaders, outcomes, add, answer, after, assertIdle } = rig();
    for (const untilMs of [200, 3000, 300]) add({ untilMs });
    after();
    leaders[0] = leader;
    after(endMs - 1);
    answer(0, 0, DONE, 5);
    assert.equal(after(1), "0,1,2");
    assert.deepEqual(outcomes, [5, error, error]);
    assertIdle();
  }
});

test("a group may fill the memory, but another group keeps its share", () => {
  const { outcomes, add, after } = rig(4 * KIB);
  for (const group of [0, 0, 0, 0, 0, 1]) add({ group });
  after();
  for (const group of [1, 1]) add({ group });
  assert.equal(after(), "0,1,2,3 5 6");
  assert.equal(outcomes[4], "tooManyRequests");
  assert.equal(outcomes[7], "tooManyRequests");
});

test("a stop ends answered, sent, waiting and later writes", () => {
  const { batches, outcomes, add, answer, after, assertIdle } = rig();
  add();
  add();
  after();
  answer(0, 0, DONE, 11);
  add();
  batches.stop();
  add();
  assert.equal(after(), "0,1");
  assert.deepEqual(outcomes, Array(4).fill("stopped"));
  assertIdle();
});

test("under any answers and elections, a write ends once and is repeated only if refused", () => {
  for (let seed = 1; seed <= 30; seed += 1) {
    const prng = new Prng(seed);
    const { leaders, sent, outcomes, add, answer, after, assertIdle } = rig();
    const refused = new Set<string>();
    for (let step = 0; step < 60; step += 1) {
      add({ group: prng.below(2), fence: prng.below(2), untilMs: prng.below(5000) });
      after(prng.below(TICK_MS));
      leaders[prng.below(2)] = BigInt(prng.below(3));
      const batch = prng.below(sent.length + 1);
      const at = prng.below(2);
      const status = prng.pick([DONE, REFUSED, REFUSED, DECLINED, IN_DOUBT]);
      if (batch === sent.length) continue;
      if (status === REFUSED) refused.add(`${batch} ${sent[batch]!.ids[at]}`);
      answer(batch, at, status, 10 + prng.below(2));
    }
    after(5000);
    for (const [id, outcome] of outcomes.entries()) {
      const batches = [...sent.keys()].filter((batch) => sent[batch]!.ids.includes(id));
      const isSafe = batches.slice(0, -1).every((batch) => refused.has(`${batch} ${id}`));
      assert.ok(isSafe && outcome !== "pending" && outcome !== 11, `seed ${seed}, write ${id}`);
    }
    assertIdle();
  }
});
