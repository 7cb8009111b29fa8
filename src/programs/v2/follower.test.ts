import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setImmediate as settle, setTimeout as sleep } from "node:timers/promises";
import { stub } from "../../base/testing/stub.ts";
import { EtcdError, ops, type WatchEvent } from "../../client/index.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Expirer } from "./expirer.ts";
import { TreeFollower } from "./follower.ts";
import type { EventHistory } from "./history.ts";
import { keyOf, REMOVAL_KEY } from "./layout.ts";
import { NO_LEADER } from "./testing/memory-cluster.ts";
import { newTree, nodeText } from "./testing/tree.ts";

/** Starts a follower, and records what it tells the history and the expirer. */
async function follow(
  t: TestContext,
  { cluster }: Awaited<ReturnType<typeof newTree>>,
  problem: Error | null = null,
) {
  const events: string[] = [];
  const updates: string[] = [];
  const errors: Error[] = [];
  const bugs: unknown[] = [];
  const stopping = new AbortController();
  t.after(() => stopping.abort());
  const follower = new TreeFollower({
    client: cluster.clientFor(),
    history: stub<EventHistory>({
      reset: (index) => events.push(`from ${index}`),
      add: ({ index, action, path }, removed) =>
        events.push([index, action, path, ...removed].join(" ")),
    }),
    expirer: stub<Expirer>({
      clear: () => updates.splice(0),
      update: (path, node, source) => {
        const text = node === null ? `no ${path}` : nodeText(node);
        updates.push(source === "scanned" ? `scanned ${text}` : text);
      },
    }),
    maxBatchBytes: Infinity,
    signal: stopping.signal,
    logger: stub<Logger>({ log: (_level, _text, fields) => void bugs.push(fields!["error"]) }),
    onError: (error) => errors.push(error),
  });
  assert.equal(await follower.problem(), problem);
  await settle();
  return { follower, events, updates, errors, bugs, stopping };
}

test("each write is one event, except for refreshes and implicit directories", async (t) => {
  const tree = await newTree();
  const { events } = await follow(t, tree);
  for (const request of [
    "PUT /d/e/a",
    "PUT /d/e/a?refresh=true&ttl=1",
    "DELETE /d/e/a?prevIndex=3",
    "DELETE /d?recursive=true",
    "PUT /q?dir=true",
    "POST /q",
  ])
    await tree.write(request);
  await settle();
  assert.deepEqual(events, [
    "from 1",
    "2 set /d/e/a",
    "4 compareAndDelete /d/e/a /d/e/a",
    "5 delete /d /d /d/e",
    "6 set /q",
    "7 create /q/00000000000000000007",
  ]);
});

test("a v3 client can remove nodes, but cannot invent an action or a root event", async (t) => {
  const tree = await newTree("PUT /a", "PUT /b");
  const { events } = await follow(t, tree);
  for (const success of [
    [ops.delete(keyOf("/a")), ops.put(REMOVAL_KEY, "expire")],
    [
      ops.put(keyOf("/b"), "no header"),
      ops.put(REMOVAL_KEY, "set"),
      ops.put(keyOf("/c"), "dir - - -\n"),
    ],
    [ops.put(keyOf(""), "dir set - -\n")],
  ]) {
    tree.cluster.commit({ success });
  }
  await settle();
  assert.deepEqual(events.slice(3), ["4 expire /a /a", "5 delete /b /b"]);
});

test("the expirer gets the whole tree and later changes, but no replayed ones", async (t) => {
  const tree = await newTree("PUT /_d/a?ttl=1", "PUT /_d/a?ttl=2");
  const { events, updates, stopping } = await follow(t, tree);
  assert.deepEqual(events, ["from 1", "2 set /_d/a", "3 set /_d/a"]);
  await tree.write("PUT /_d/a?refresh=true&ttl=3");
  await tree.write("DELETE /_d?recursive=true");
  await settle();
  assert.deepEqual(updates, [
    "scanned /_d/",
    "scanned /_d/a=~2000",
    "/_d/a=~3000",
    "no /_d",
    "no /_d/a",
  ]);
  stopping.abort();
  await settle();
  assert.deepEqual(updates, []);
});

test("a follower is ready only once its history begins after the compacted revision", async (t) => {
  const tree = await newTree("PUT /a", "PUT /b", "PUT /c");
  tree.cluster.compactRevision = 3;
  const starting = follow(t, tree);
  // Every call takes a turn of the event loop, so that readiness cannot come early unnoticed.
  tree.cluster.beforeCalls.push(settle, settle, settle, settle);
  const { events, errors } = await starting;
  assert.deepEqual(events.slice(-2), ["from 4", "4 set /c"]);
  assert.deepEqual(errors, []);
});

test("a follower that cannot read its first revision reports why", async (t) => {
  const tree = await newTree();
  tree.cluster.refusals.set("get removal", NO_LEADER);
  assert.deepEqual((await follow(t, tree, NO_LEADER)).errors, [NO_LEADER]);
});

test(
  "the history is read again when the cluster's revision has gone back",
  { timeout: 60_000 },
  async (t) => {
    const tree = await newTree("PUT /a", "PUT /b");
    const { follower, events, errors } = await follow(t, tree);
    tree.cluster.restoredRevision = 2;
    while (errors.length === 0) await sleep(20);
    assert.match(errors[0]!.message, /was restored/);
    assert.deepEqual(events.slice(3), ["from 4"], "the waiting requests end at once");
    assert.equal(await follower.problem(), null);
    assert.equal(events[4], "from 1");
  },
);

const TOO_LARGE = new EtcdError(8, "a batch is larger than max (1 bytes)");
const BUG = new TypeError("a bug");

for (const [rule, error, problem, next] of [
  ["a broken watch resumes without a gap or a repeat", NO_LEADER, NO_LEADER, "3 set /a"],
  ["the history begins anew after events that are too large", TOO_LARGE, null, "from 4"],
  ["the history begins anew after events that hit a bug", BUG, BUG, "from 4"],
  ["the history begins anew after events without their previous values", null, null, "from 4"],
] as const) {
  test(rule, async (t) => {
    const tree = await newTree("PUT /a");
    const { follower, events, updates, errors, bugs } = await follow(t, tree);
    const { onEvents } = tree.cluster;
    tree.cluster.onEvents = (all): WatchEvent[] => {
      tree.cluster.onEvents = onEvents;
      if (error !== null) throw error;
      return [...all, { ...all[0]!, prevKv: undefined }];
    };
    // The next scan waits, so that the problem lasts however slow the machine is.
    const asked = Promise.withResolvers<void>();
    const scan = Promise.withResolvers<void>();
    tree.cluster.beforeCalls.push(null, null, () => {
      asked.resolve();
      return scan.promise;
    });
    await tree.write("PUT /a?ttl=1");
    await asked.promise;
    assert.equal(await follower.problem(), problem);
    assert.deepEqual(errors, error instanceof EtcdError ? [error] : []);
    assert.deepEqual(bugs, error === BUG ? [BUG.stack] : []);
    scan.resolve();
    await settle();
    assert.deepEqual(events.slice(2), [next]);
    assert.equal(await follower.problem(), null);
    assert.deepEqual(updates, ["scanned /a=~1000"]);
  });
}
