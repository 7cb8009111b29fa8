import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Text } from "../../../src/base/testing/bytes.ts";
import {
  compare,
  EtcdError,
  Mutex,
  ops,
  Session,
  type KeyValue,
} from "../../../src/client/index.ts";
import { ClientWorld } from "./world.ts";

const keys = (kvs: readonly KeyValue[]): string[] => kvs.map(({ key }) => utf8Text(key));

test("a namespace shows its own keys only, without the prefix", async () => {
  const world = await ClientWorld.start(1);
  const client = world.connect();
  const app = client.namespace("app/");
  for (const key of ["aaa", "app0", "zzz"]) await world.until(client.kv.put(key, "outside"));
  for (const key of ["a", "b", "c"]) await world.until(app.kv.put(key, key));
  assert.deepEqual(keys(await world.until(client.kv.getAll("app/"))), ["app/a", "app/b", "app/c"]);

  assert.deepEqual(keys(await world.until(app.kv.getAll(""))), ["a", "b", "c"]);
  const from = await world.until(app.kv.range("b", { fromKey: true }));
  assert.deepEqual(keys(from.kvs), ["b", "c"]);
  const range = await world.until(app.kv.range("a", { rangeEnd: "c" }));
  assert.deepEqual(keys(range.kvs), ["a", "b"]);
  const { prevKv } = await world.until(app.kv.put("a", "new", { prevKv: true }));
  assert.equal(utf8Text(prevKv!.key), "a");
  const streamed: string[] = [];
  const reading = (async () => {
    for await (const { kvs } of app.kv.rangeStream("", { prefix: true }))
      streamed.push(...keys(kvs));
  })();
  await world.until(reading);
  assert.deepEqual(streamed, ["a", "b", "c"]);

  const nested = { compare: [compare.value("a", "=", "new")], success: [ops.get("a")] };
  const txn = app.kv
    .txn()
    .if(compare.withRange(compare.version("a", ">", 0), "d"))
    .then(ops.put("d", "d"), ops.txn(nested), ops.delete("b", { prevKv: true }))
    .commit();
  const [, inner, removed] = (await world.until(txn)).responses;
  assert.ok(inner?.kind === "txn" && removed?.kind === "delete");
  const [read] = inner.result.responses;
  assert.deepEqual(read?.kind === "range" && keys(read.result.kvs), ["a"]);
  assert.deepEqual(keys(removed.result.prevKvs), ["b"]);
  assert.equal((await world.until(app.kv.delete("", { prefix: true }))).deleted, 3);
  assert.deepEqual(keys(await world.until(client.kv.getAll(""))), ["aaa", "app0", "zzz"]);
  await assert.rejects(
    world.until(app.kv.get("")),
    (error) => error instanceof EtcdError && error.code === "EmptyKey",
  );
  client.close();
});

test("watches, leases and locks are in the namespace too", async () => {
  const world = await ClientWorld.start(2);
  const client = world.connect();
  const inner = client.namespace("app/").namespace("one/");
  const watch = inner.watch("", { prefix: true, prevKv: true, createdNotify: true });
  assert.deepEqual((await world.until(watch.next())).value?.events, []);
  const { id } = await world.until(client.lease.grant(60));
  await world.until(client.kv.put("app/two/k", "", { lease: id }));
  await world.until(inner.kv.put("k", "1", { lease: id }));
  await world.until(inner.kv.put("k", "2", { lease: id }));
  const seen = [await world.until(watch.next()), await world.until(watch.next())];
  const events = seen.flatMap(({ value }) => value?.events ?? []);
  assert.deepEqual(
    events.map(({ kv }) => utf8Text(kv.key)),
    ["k", "k"],
  );
  assert.equal(utf8Text(events[1]!.prevKv!.key), "k");
  await watch.return();
  const left = await world.until(inner.lease.timeToLive(id, { keys: true }));
  assert.deepEqual(left.keys.map(utf8Text), ["k"]);

  // One session and the same name, but two different locks.
  const session = await world.until(Session.open(client));
  const ofInner = await world.until(Session.open(inner, { lease: session.id }));
  const outer = await world.until(new Mutex(session, "m").lock());
  const own = await world.until(new Mutex(ofInner, "m").lock());
  assert.equal(own.key, outer.key);
  const there = await world.until(client.kv.get(`app/one/${own.key}`));
  assert.equal(there?.createRevision, own.revision);
  client.close();
});
