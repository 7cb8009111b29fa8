import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { Expirer } from "./expirer.ts";
import { NO_LEADER } from "./testing/memory-cluster.ts";
import { newTree } from "./testing/tree.ts";

/** The expirer knows the tree after `writes`, and hears of later ones only by `learn`. */
async function rig(...writes: string[]) {
  const tree = await newTree(...writes);
  const { clock, cluster } = tree;
  const counts = { expired: 0, errors: 0 };
  const expirer = new Expirer({
    client: cluster.clientFor(),
    clock,
    onExpired: () => (counts.expired += 1),
    onError: () => (counts.errors += 1),
  });
  const learn = (): void => {
    for (const node of tree.nodes()) expirer.update(node.path, node);
  };
  /** The tree after `ms` more. */
  const after = async (ms: number): Promise<string> => {
    const untilMs = clock.monotonicMs() + ms;
    while (clock.step(untilMs)) await settle();
    clock.runFor(untilMs - clock.monotonicMs());
    return tree.dump();
  };
  learn();
  return { ...tree, expirer, counts, learn, after };
}

test("a node and its subtree are deleted at the end of its TTL, and nothing else is", async () => {
  const { clock, cluster, counts, after } = await rig(
    "PUT /a?ttl=2",
    "PUT /d?dir=true&ttl=1",
    "PUT /d/x",
    "PUT /d0",
  );
  assert.equal(await after(999), "/a=~2000 /d/~1000 /d/x= /d0=");
  assert.equal(await after(1), "/a=~2000 /d0=");
  assert.equal(await after(1000), "/d0=");
  assert.equal(counts.expired, 2);
  assert.equal(cluster.kvs.at(-1)!.text(), "expire");
  assert.equal(clock.waiting, 0);
});

test("every write that sets a TTL makes its node expire", async () => {
  const plain = ["", "dir=true"];
  // A refresh can turn a file into a directory, which must still expire.
  const all = [...plain, "refresh=true", "dir=true&refresh=true"];
  const writes: [setup: string[], condition: string, flags: string[]][] = [
    [[], "", plain],
    [[], "prevExist=false", all],
    [["PUT /a?value=1"], "", all],
    [["PUT /a?value=1"], "prevExist=true", all],
    [["PUT /a?value=1"], "prevIndex=2", all],
    [["PUT /a/b"], "prevExist=true", all],
  ];
  for (const [setup, condition, flagSets] of writes) {
    for (const flags of flagSets) {
      const { write, learn, after } = await rig(...setup);
      const request = `PUT /a?ttl=1&${condition}&${flags}`;
      const name = [...setup, request].join(", ");
      await write(request);
      learn();
      assert.notEqual(await after(999), "", name);
      assert.equal(await after(1), "", name);
    }
  }
});

test("a renewed or replaced node stays, although the expirer has not heard of it", async () => {
  for (const setup of [
    ["PUT /a?ttl=1"],
    ["PUT /a?dir=true&ttl=1"],
    ["PUT /a?dir=true&ttl=1", "POST /a"],
  ]) {
    for (const changes of [
      ["PUT /a?prevExist=true&refresh=true&ttl=5"],
      ["DELETE /a?recursive=true", "PUT /a/b"],
    ]) {
      const { counts, write, dump, after } = await rig(...setup);
      for (const change of changes) await write(change);
      const before = dump();
      assert.equal(await after(1000), before);
      assert.equal(counts.expired, 0);
    }
  }
});

test("a stream of in-order keys does not keep its directory alive", async () => {
  const { write, after } = await rig("PUT /q?dir=true&ttl=1", "POST /q");
  await write("POST /q");
  assert.equal(await after(1000), "");
});

test("a deadline ends with its node or its TTL, and clearing leaves no timer", async () => {
  const { clock, cluster, expirer, nodes, after } = await rig(
    "PUT /a?ttl=1",
    "PUT /b?ttl=1",
    "PUT /c?ttl=9",
  );
  expirer.update("/a", null);
  expirer.update("/b", { ...nodes()[1]!, expiresMs: null });
  await after(2000);
  expirer.clear();
  assert.deepEqual(cluster.calls, []);
  assert.equal(clock.waiting, 0);
  expirer.update("/a", { ...nodes()[0]!, ttl: null });
  assert.deepEqual([await after(0), await after(9000)], Array(2).fill("/b=~1000 /c=~9000"));
});

test("a wrong wall clock changes no TTL of up to an hour", async () => {
  for (const source of ["watched", "scanned"] as const) {
    for (const aheadMs of [60_000, -60_000]) {
      const { clock, expirer, nodes, after } = await rig("PUT /a?ttl=30");
      clock.jumpWall(aheadMs);
      expirer.update("/a", nodes()[0]!, source);
      clock.jumpWall(aheadMs);
      assert.equal(await after(29_999), "/a=~30000", `${source}, ${aheadMs} ms ahead`);
      assert.equal(await after(1), "", `${source}, ${aheadMs} ms ahead`);
    }
  }
});

test("a scan delays the end of a long TTL by at most an hour", async () => {
  for (const [scannedAtHour, endHour] of [
    [2, 10],
    [9.5, 10.5],
  ] as const) {
    const { expirer, nodes, after } = await rig("PUT /a?ttl=36000");
    expirer.clear();
    await after(scannedAtHour * 3_600_000);
    expirer.update("/a", nodes()[0]!, "scanned");
    assert.notEqual(await after((endHour - scannedAtHour) * 3_600_000 - 1), "");
    assert.equal(await after(1), "");
  }
});

test("a refresh begins the TTL of a directory again, and an in-order key does not", async () => {
  for (const [change, leftMs] of [
    ["POST /q", 400],
    ["PUT /q?dir=true&prevExist=true&refresh=true&ttl=1", 1000],
  ] as const) {
    const { write, learn, after } = await rig("PUT /q?dir=true&ttl=1");
    await after(600);
    await write(change);
    learn();
    assert.notEqual(await after(leftMs - 1), "", change);
    assert.equal(await after(1), "", change);
  }
});

test("a failed deletion is repeated ever more slowly, and holds up no other", async () => {
  const { cluster, counts, after } = await rig("PUT /a?ttl=0", "PUT /b?ttl=1");
  cluster.refusals.set("delete /a/", NO_LEADER);
  assert.equal(await after(3499), "/a=~0");
  assert.equal(counts.errors, 3);
  cluster.refusals.clear();
  assert.equal(await after(1), "");
});

test("a failed deletion is not repeated if its deadline has ended meanwhile", async () => {
  const { cluster, expirer, counts, after } = await rig("PUT /a?ttl=0", "PUT /b?ttl=1");
  cluster.beforeCalls.push(() => {
    expirer.update("/a", null);
    return Promise.reject(NO_LEADER);
  });
  assert.equal(await after(2000), "/a=~0");
  assert.equal(counts.errors, 0);
});

test("at most 64 deletions are in flight, the oldest nodes first", async () => {
  const { cluster, learn, after } = await rig(
    ...Array.from({ length: 65 }, (_, at) => `PUT /${99 - at}?ttl=0`),
  );
  const slow = Promise.withResolvers<void>();
  cluster.beforeCalls.push(() => slow.promise);
  await after(0);
  learn();
  assert.equal(await after(1000), "/35=~0 /99=~0");
  slow.resolve();
  await settle();
  assert.equal(await after(0), "");
});
