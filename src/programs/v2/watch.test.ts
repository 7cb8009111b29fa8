import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { stub } from "../../base/testing/stub.ts";
import { ops } from "../../client/index.ts";
import type { Exchange } from "../../edge/http/exchange.ts";
import { V2KeyError } from "./errors.ts";
import { EventHistory } from "./history.ts";
import { DENIED, NO_LEADER } from "./testing/memory-cluster.ts";
import { eventOf, newTree, requestOf } from "./testing/tree.ts";
import { serveWatch, type WatchParts } from "./watch.ts";

/** A server at index 2, whose history has the set of /d/a at that index. */
async function rig() {
  const { cluster, access } = await newTree("PUT /d/a");
  const history = new EventHistory(Infinity);
  const leaving = new AbortController();
  const state = { freeBytes: 100_000, index: 1, observed: 0, isWiped: false };
  /** The status, each event's index with a star if it has no previous node, and the ending. */
  const output: string[] = [];
  const exchange = stub<Exchange>({
    signal: leaving.signal,
    begin: (status) => output.push(String(status)),
    tryCharge: (bytes) => bytes <= state.freeBytes && (state.freeBytes -= bytes) >= 0,
    charge: (bytes) => (state.freeBytes -= bytes),
    write(pieces) {
      const json = [...pieces].join("");
      assert.ok(json.includes(`"modifiedIndex":${state.observed}`));
      output.push(`${state.observed}${json.includes("prevNode") ? "" : "*"}`);
      return Promise.resolve();
    },
  });
  const parts: WatchParts = {
    history,
    logins: stub({ run: (_, work) => work(access) }),
    headersOf: () => [],
    wallMs: () => 0,
    observe: (index) => (state.observed = index),
  };
  const add = async (...changes: string[]): Promise<string> => {
    for (const text of changes) {
      history.add(eventOf(++state.index, text), new Set(["/d/a"]));
      if (cluster.revision < state.index && !state.isWiped)
        cluster.commit({ success: [ops.put("other", "")] });
    }
    await settle();
    return output.join(" ");
  };
  const watch = (target: string): Promise<string> => {
    void serveWatch(parts, exchange, requestOf(`GET ${target}`)).then(
      () => output.push("end"),
      () => output.push("error"),
    );
    return add();
  };
  await add("set /d/a");
  return { cluster, history, leaving, state, add, watch };
}

for (const [rule, query, output] of [
  ["a watch ends with the first event after its request", "", "200 3 end"],
  ["a watch with an index begins in the history", "waitIndex=2", "200 2 end"],
  ["a stream gets every event in order", "waitIndex=1&stream=true", "200 2 3 4"],
] as const) {
  test(rule, async () => {
    const { cluster, state, add, watch } = await rig();
    await watch(`/d/a?${query}`);
    assert.equal(await add("set /d/a", "set /d/a"), output);
    assert.equal(state.freeBytes, 100_000);
    assert.deepEqual(cluster.calls.slice(0, 2), ["txn", "local"], "only the start needs a quorum");
  });
}

test("a watch needs the right to its node, and a recursive one to the whole subtree", async () => {
  for (const [refused, recursive, output] of [
    ["get /d/", false, "error"],
    ["get /d/*", true, "error"],
    ["get /d/*", false, "200"],
  ] as const) {
    const { cluster, watch } = await rig();
    cluster.refusals.set(refused, DENIED);
    assert.equal(await watch(`/d?recursive=${recursive}`), output);
  }
});

test("a stream sends and holds no more events once its right cannot be confirmed", async () => {
  for (const [error, ending] of [
    [new V2KeyError("unauthorized", ""), "end"],
    [NO_LEADER, "end"],
    [new TypeError("a bug"), "error"],
  ] as const) {
    const { cluster, state, add, watch } = await rig();
    await watch("/d?recursive=true&stream=true&waitIndex=2");
    cluster.refusals.set("get /d/*", error);
    assert.equal(await add("set /d/a"), `200 2 ${ending}`);
    const { freeBytes } = state;
    await add("set /d/a");
    assert.equal(state.freeBytes, freeBytes);
  }
});

test("a member that lacks an event does not decide who may see it", async () => {
  const { cluster, state, add, watch } = await rig();
  await watch("/d/a");
  state.isWiped = true;
  assert.equal(await add("set /d/a"), "200 end");
  assert.deepEqual(cluster.calls.slice(0, 3), ["txn", "local", "txn"]);
});

test("a removed ancestor is shown only to a user who may read it", async () => {
  for (const [error, output] of [
    [null, "200 3 end"],
    [DENIED, "200 3* end"],
    [NO_LEADER, "200 end"],
  ] as const) {
    const { cluster, add, watch } = await rig();
    if (error !== null) cluster.refusals.set("get /d/", error);
    await watch("/d/a");
    assert.equal(await add("delete /d/"), output);
  }
});

test("a stream that lacks memory ends instead of skipping an event", async () => {
  const { state, add, watch } = await rig();
  await watch("/?recursive=true&stream=true");
  state.freeBytes = 12;
  assert.equal(await add("set /a", "set /large", "set /b"), "200 3 end");
});

test("a stream that is 2,000 events behind ends after them", async () => {
  const { add, watch } = await rig();
  await watch("/a?stream=true");
  assert.match(await add(...Array<string>(2001).fill("set /a")), / 2002 end$/);
});

test("a watch ends without an event when its client has left or the history is lost", async () => {
  const early = await rig();
  const late = await rig();
  const lost = await rig();
  early.leaving.abort();
  for (const { watch } of [early, late, lost]) await watch("/a?stream=true");
  late.leaving.abort();
  lost.history.reset(9);
  for (const { add } of [early, late, lost]) assert.equal(await add(), "200 end");
});

test("a watch that lacks memory for a stored event ends without one", async () => {
  const { state, watch } = await rig();
  state.freeBytes = 0;
  assert.equal(await watch("/d/a?waitIndex=2"), "200 end");
});
