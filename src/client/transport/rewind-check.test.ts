import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { FakeCluster } from "../testing/fake-cluster.ts";
import { type Method, METHODS } from "./method.ts";
import { RewindCheck } from "./rewind-check.ts";

const SILENCE_MS = 10_000;
const PAUSE_MS = 500;

/** A check whose reads end only when the test answers them. */
function newRig() {
  const cluster = new FakeCluster(1);
  const check = new RewindCheck(cluster);
  const reads: { readonly by: object; readonly resolve: (revision: number) => void }[] = [];
  const add = (position: number) => {
    const watch = {
      position,
      confirmedAtMs: cluster.monotonicMs(),
      rewoundTo: null as number | null,
      readRevision: () => new Promise<number>((resolve) => reads.push({ by: watch, resolve })),
      onRewound: (revision: number): void => void (watch.rewoundTo = revision),
    };
    check.add(watch);
    check.saw(watch, position);
    return watch;
  };
  const answer = (revision: number): Promise<void> => {
    reads.at(-1)!.resolve(revision);
    return cluster.run();
  };
  /** Begins a unary call. Returns the function that answers it at a revision. */
  const call = (method: Method = METHODS.range) => {
    let isResolved = false;
    const resolve = check.observe(method, () => (isResolved = true));
    return (revision: number): void => {
      const header = { ...pb.createResponseHeader(), revision };
      resolve(pb.encodeCompactionResponseToBytes({ header }));
      assert.ok(isResolved, "the caller gets its response");
    };
  };
  return { cluster, check, reads, add, answer, call };
}

test("one read ends exactly the watches that are ahead of the store", async () => {
  const { check, reads, add, answer } = newRig();
  const level = add(50);
  const ahead = add(51);
  assert.equal(reads.length, 0);
  check.saw(ahead, 50);
  assert.equal(ahead.rewoundTo, null, "the member may only lag");
  await answer(50);
  assert.equal(ahead.rewoundTo, 50);
  assert.equal(level.rewoundTo, null);
  assert.equal(reads.length, 1);
});

test("a read says nothing about a position that was reached after it began", async () => {
  const { check, add, answer } = newRig();
  const early = add(50);
  check.saw(early, 49);
  early.position = 60;
  const late = add(60);
  await answer(55);
  assert.equal(early.rewoundTo, null);
  assert.equal(late.rewoundTo, null);
});

test("doubts during a read get one further read, after a pause", async () => {
  const { cluster, check, reads, add, answer } = newRig();
  const watch = add(50);
  for (let at = 0; at < 3; at++) check.saw(watch, 49);
  await answer(50);
  add(50);
  await cluster.advance(PAUSE_MS - 1);
  assert.equal(reads.length, 1);
  await cluster.advance(1);
  assert.equal(reads.length, 2);
  await answer(50);
  await cluster.advance(2 * PAUSE_MS);
  assert.equal(reads.length, 2);
  check.saw(watch, 49);
  assert.equal(reads.length, 3, "after the pause, a doubt gets its read at once");
});

test("a failed read ends nothing, and the next watch repeats it after a longer pause", async () => {
  const { cluster, check, reads, add, answer } = newRig();
  const watches = [add(50), add(50)];
  check.saw(watches[0]!, 49);
  for (const [at, pauseMs] of [1000, 2000, 4000, 8000, SILENCE_MS].entries()) {
    assert.equal(reads[at]!.by, watches[at % 2]);
    await answer(0);
    await cluster.advance(pauseMs - 1);
    assert.equal(reads.length, at + 1);
    await cluster.advance(1);
  }
  assert.equal(watches[0]!.rewoundTo, null);
  await answer(50);
  check.saw(watches[0]!, 49);
  await cluster.advance(PAUSE_MS);
  assert.equal(reads.length, 7, "a success shortens the pause again");
});

test("only a silent watch with a position is compared without a doubt, and rarely", async () => {
  const { cluster, reads, add, answer } = newRig();
  add(0);
  const watch = add(50);
  for (let at = 0; at < 6; at++) {
    watch.confirmedAtMs = cluster.monotonicMs();
    await cluster.advance(SILENCE_MS / 2);
  }
  assert.equal(reads.length, 0);
  await cluster.advance(SILENCE_MS);
  assert.equal(reads[0]?.by, watch);
  await answer(50);
  await cluster.advance(SILENCE_MS - 1);
  assert.equal(reads.length, 1);
  await cluster.advance(SILENCE_MS);
  assert.equal(reads.length, 2);
});

test("a watch without a position causes no read", async () => {
  const { cluster, check, reads, add } = newRig();
  check.saw(add(0), -1);
  await cluster.advance(2 * SILENCE_MS);
  assert.equal(reads.length, 0);
});

test("a busy watch hides no silent one", async () => {
  const { cluster, reads, add } = newRig();
  add(50).confirmedAtMs = Infinity;
  add(50);
  await cluster.advance(2 * SILENCE_MS);
  assert.equal(reads.length, 1);
});

test("only a linearizable response of KV below an earlier position raises a doubt", async () => {
  const { check, reads, add, answer, call } = newRig();
  const watch = add(50);
  const earlier = call();
  watch.position = 60;
  check.saw(watch, 60);
  add(10);
  earlier(50);
  call()(60);
  call({ ...METHODS.range, isSerializable: true })(1);
  call(METHODS.compact)(1);
  call(METHODS.status)(1);
  assert.equal(reads.length, 0);
  call()(59);
  assert.equal(reads.length, 1);
  await answer(59);
  assert.equal(watch.rewoundTo, 59);
});

test("a range of the application ends a watch at once, unless it began before the position", () => {
  const { check, add, call } = newRig();
  const still = add(50);
  const moved = add(30);
  const range = call();
  const txn = call(METHODS.txn);
  moved.position = 45;
  check.saw(moved, 45);
  txn(40);
  assert.equal(still.rewoundTo, null, "a transaction may be serializable");
  range(40);
  assert.equal(still.rewoundTo, 40);
  assert.equal(moved.rewoundTo, null);
});

test("a doubt after a long outage does not wait for the pause of the failed reads", async () => {
  const { cluster, check, reads, add, answer } = newRig();
  const watch = add(50);
  check.saw(watch, 49);
  for (let failures = 0; failures < 5; failures++) {
    await answer(0);
    await cluster.advance(Math.min(PAUSE_MS * 2 ** (failures + 1), SILENCE_MS));
  }
  await answer(0);
  const count = reads.length;
  check.saw(watch, 8);
  await cluster.advance(PAUSE_MS);
  assert.equal(reads.length, count + 1);
});

test("a watch that has ended at a restore raises no further doubts", async () => {
  const { cluster, check, reads, add, answer, call } = newRig();
  add(10);
  const ended = add(50);
  ended.onRewound = () => check.remove(ended);
  check.saw(ended, 20);
  await answer(20);
  await cluster.advance(PAUSE_MS);
  check.saw(ended, 20);
  call()(20);
  assert.equal(reads.length, 1);
  call()(9);
  assert.equal(reads.length, 2, "the other watch is still checked");
});

for (const when of ["before", "during", "after"]) {
  test(`no timer and no doubt outlasts a watch that ends ${when} a read`, async () => {
    const { cluster, check, reads, add, answer, call } = newRig();
    const watch = add(50);
    if (when !== "before") for (const revision of [48, 49]) check.saw(watch, revision);
    if (when === "after") await answer(50);
    check.remove(watch);
    if (when === "during") await answer(50);
    assert.equal(cluster.pending, 0);
    reads.length = 0;
    const next = add(10);
    call()(10);
    await cluster.advance(SILENCE_MS);
    assert.equal(reads.length, 0);
    check.saw(next, 9);
    assert.equal(reads.length, 1);
  });
}
