import assert from "node:assert/strict";
import { test } from "node:test";
import { ops } from "../../client/index.ts";
import { keyOf, REMOVAL_KEY } from "./layout.ts";
import { Store } from "./store.ts";
import { DENIED, NO_LEADER, NO_SPACE, OVER_QUOTA } from "./testing/memory-cluster.ts";
import { errorText, newTree, nodeText, requestOf } from "./testing/tree.ts";

async function rig(...writes: string[]) {
  const tree = await newTree(...writes);
  const store = new Store(tree.clock);
  const charges: number[] = [];
  /** The node, and then the children of each listed directory. */
  const get = (target: string): Promise<string> =>
    store
      .get(tree.access, requestOf(`GET ${target}`), (bytes) => charges.push(bytes))
      .then(({ node, children }) => [[node], ...children.values()])
      .then((lists) => lists.map((nodes) => nodes.map(nodeText).join(" ")).join(" | "), errorText);
  return { ...tree, store, charges, get };
}

test("a listing has the visible children or descendants, and no siblings", async () => {
  const { get } = await rig("PUT /d/a/x_", "PUT /d/a0", "PUT /d/_h/y", "PUT /d0", "PUT /d.");
  for (const [target, listing] of Object.entries({
    "/": "/ | /d.= /d/ /d0=",
    "/d": "/d/ | /d/a/ /d/a0=",
    "/d?recursive=true": "/d/ | /d/a/ /d/a0= | /d/a/x_=",
    "/d/_h": "/d/_h/ | /d/_h/y=",
    "/d0": "/d0=",
    "/d0/a": "104 /d0",
    "/d/n/m": "100 /d/n",
  })) {
    assert.equal(await get(target), listing);
  }
});

test("each listed node is charged with its path and value", async () => {
  const { charges, get } = await rig("PUT /a?value=123", "PUT /_hidden");
  await get("/");
  assert.deepEqual(charges, [256 + 2 + 3]);
});

test("a listing of several pages shows one revision, also from a member that lags", async () => {
  const { cluster, write, get } = await rig("PUT /d?dir=true", "PUT /z");
  const paths = Array.from({ length: 300 }, (_, at) => `/d/${100 + at}`);
  cluster.commit({ success: paths.map((path) => ops.put(keyOf(path), "file - - -\n")) });
  assert.equal(await get("/"), "/ | /d/ /z=");
  cluster.beforeCalls.push(
    null,
    () => (cluster.localRevision = 2),
    () => write("DELETE /d/399"),
  );
  assert.equal(await get("/d"), `/d/ | ${paths.join("= ")}=`);
});

test("a read is local, unless it asks for a quorum or would go back in time", async () => {
  const { cluster, store, write, get } = await rig("PUT /a?value=2", "PUT /a?value=3");
  cluster.localRevision = 2;
  const values = [await get("/a"), await get("/a"), await get("/a?quorum=true")];
  assert.equal(values.join(), "/a=2,/a=2,/a=3");
  assert.equal(cluster.calls.join(), "local,local,quorum");
  store.observe(1);
  assert.equal(await get("/a"), "/a=3");
  cluster.localRevision = 3;
  await write("PUT /a?value=4", store);
  assert.equal(await get("/a"), "/a=4");
});

test("a write is not judged by the state of a member that lags, nor is its retry", async () => {
  const { cluster, write, dump } = await rig("PUT /a?value=old", "PUT /a?value=1");
  cluster.localRevision = 2;
  cluster.beforeCalls.push(null, () => write("PUT /a?value=1"));
  await write("PUT /a?prevValue=1&value=2");
  assert.equal(dump(), "/a=2");
});

test("a request begins again after a compaction, but after no other error", async () => {
  const { cluster, write, get } = await rig("PUT /a");
  cluster.beforeCalls.push(
    null,
    async () => (cluster.compactRevision = (await write("PUT /b")).index),
  );
  assert.equal(await get("/"), "/ | /a= /b=");
  for (const request of [() => get("/"), () => get("/n/m"), () => write("DELETE /a?prevIndex=2")]) {
    cluster.beforeCalls.push(null, () => Promise.reject(NO_LEADER));
    await assert.rejects(request, NO_LEADER);
  }
});

test("writes of one path queue and never retry, and plain sets do not even queue", async () => {
  for (const [query, calls] of Object.entries({
    "": "quorum quorum txn txn",
    "prevExist=true": "quorum txn quorum txn",
    "refresh=true&ttl=1": "quorum txn quorum txn",
    "prevExist=false": "quorum quorum",
  })) {
    const { cluster, store, write } = await rig("PUT /a");
    await Promise.allSettled([1, 2].map(() => write(`PUT /a?${query}`, store)));
    assert.equal(cluster.calls.join(" "), calls);
  }
});

test("a known directory is not read again to create a node in it", async () => {
  const { cluster, store, write } = await rig("PUT /d/a");
  for (const request of ["PUT /d/b", "PUT /d/c"]) await write(request, store);
  assert.equal(cluster.calls.join(" "), "quorum local txn quorum txn");
});

test("a known directory that has changed gives the answer of an unknown one", async () => {
  const removal = "DELETE /d?recursive=true";
  for (const rivals of [[removal], [removal, "PUT /d"], [removal, "PUT /d/c"], ["POST /d"], []]) {
    const outcomes = [];
    for (const isKnown of [true, false]) {
      const { cluster, store, write, nodes } = await rig("PUT /d/a");
      await write("PUT /d/b", isKnown ? store : undefined);
      for (const rival of rivals) await write(rival);
      // This value sorts like the header of a directory.
      if (rivals.length === 0) cluster.commit({ success: [ops.put(keyOf("/d"), "a")] });
      outcomes.push([await write("PUT /d/c", store).catch(errorText), nodes()]);
    }
    assert.deepEqual(outcomes[0], outcomes[1], rivals.join());
  }
});

test("a user needs the right to the nearest ancestor only to create a node", async () => {
  const { cluster, write, get } = await rig("PUT /d/own/a");
  cluster.refusals.set("get /", DENIED).set("get /d/", DENIED);
  await write("PUT /d/own/b/c");
  await write("PUT /top");
  assert.equal(await get("/d/new/a"), "100 /d/new");
  await assert.rejects(write("PUT /d/new/a"), DENIED);
  await assert.rejects(get("/d"), DENIED);
});

test("a TTL needs the right to delete exactly what will expire", async () => {
  const { cluster, write } = await rig();
  cluster.refusals.set("delete /f/", DENIED).set("delete /d/*", DENIED);
  for (const request of ["PUT /f?ttl=1", "PUT /d?dir=true&ttl=1"])
    await assert.rejects(write(request), DENIED);
  for (const request of ["PUT /f", "PUT /d?ttl=1", "DELETE /d", "PUT /d?dir=true"])
    await write(request);
});

test("a conditional removal names its action, but also succeeds if it cannot", async () => {
  for (const refusal of [null, DENIED, NO_SPACE, OVER_QUOTA]) {
    const { cluster, write } = await rig("PUT /a");
    if (refusal !== null) cluster.refusals.set("put removal", refusal);
    await write("DELETE /a?prevIndex=2");
    const left = cluster.kvs.flatMap((kv) => [kv.keyText(), kv.text()]);
    assert.deepEqual(left, refusal === null ? [REMOVAL_KEY, "compareAndDelete"] : []);
  }
});

test("an applied write does not fail for lack of memory, and its TTL is in whole ms", async () => {
  const { clock, access, store, dump } = await rig();
  clock.runFor(50.5);
  const options = { ...access.options, admitsResponse: () => false };
  await store.write({ ...access, options }, requestOf("PUT /a?ttl=1"));
  assert.equal(dump(), "/a=~1050");
});

test("a key that a v3 client has spoiled is not listed and not overwritten", async () => {
  const { cluster, write, get } = await rig("PUT /b");
  cluster.commit({ success: [ops.put(keyOf("/a"), "no header")] });
  assert.equal(await get("/"), "/ | /b=");
  await assert.rejects(write("PUT /a"), { errorCode: 300, cause: /delete it through v3/ });
});
