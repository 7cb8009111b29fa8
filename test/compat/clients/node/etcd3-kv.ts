import assert from "node:assert/strict";
import { type Namespace, Range } from "etcd3";
import type { ClientCase } from "./scene.ts";

async function fill(keys: Namespace, pairs: Readonly<Record<string, string>>): Promise<void> {
  for (const [key, value] of Object.entries(pairs)) await keys.put(key).value(value);
}

/** Cases for reads, writes and transactions of npm's etcd3. */
export const ETCD3_KV_CASES: readonly ClientCase[] = [
  {
    name: "Namespace.put, Namespace.get, Namespace.delete, Namespace.getAll, Namespace.range",
    run: async ({ etcd, keys, prefix }) => {
      await fill(keys, { a: "1", b: "2", c: "3" });
      assert.equal(await etcd.get(`${prefix}a`), "1");
      const range = keys.range({ start: "a", end: "c" });
      assert.deepEqual(await keys.getAll().inRange(range), { a: "1", b: "2" });
      await keys.delete().all();
      assert.equal(await keys.get("a"), null);
    },
  },
  {
    name: "Namespace.namespace",
    run: async ({ keys }) => {
      await keys.namespace("inner/").put("a").value("1");
      assert.deepEqual(await keys.getAll(), { "inner/a": "1" });
    },
  },
  {
    name:
      "SingleRangeBuilder.string, SingleRangeBuilder.number, SingleRangeBuilder.json, " +
      "SingleRangeBuilder.buffer, SingleRangeBuilder.exists, SingleRangeBuilder.exec",
    run: async ({ keys }) => {
      await keys.put("a").value(42);
      assert.equal(await keys.get("a").string(), "42");
      assert.equal(await keys.get("a").number(), 42);
      assert.equal(await keys.get("a").json(), 42);
      assert.deepEqual(await keys.get("a").buffer(), Buffer.from("42"));
      assert.equal(await keys.get("a").exists(), true);
      assert.equal(await keys.get("b").exists(), false);
      assert.equal((await keys.get("a").exec()).kvs[0]?.version, "1");
    },
  },
  {
    name:
      "RangeBuilder.revision, RangeBuilder.serializable, RangeBuilder.minModRevision, " +
      "RangeBuilder.maxModRevision, RangeBuilder.minCreateRevision, " +
      "RangeBuilder.maxCreateRevision, RangeBuilder.options, RangeBuilder.op",
    run: async ({ keys }) => {
      await fill(keys, { a: "1", b: "1" });
      await keys.put("a").value("2");
      const kvs = (await keys.getAll().exec()).kvs;
      const changed = Number(kvs[0]!.mod_revision);
      const second = Number(kvs[1]!.create_revision);
      assert.equal(await keys.get("a").revision(changed - 1), "1");
      assert.equal(await keys.get("a").serializable(true), "2");
      assert.deepEqual(await keys.getAll().minModRevision(changed).keys(), ["a"]);
      assert.deepEqual(
        await keys
          .getAll()
          .maxModRevision(changed - 1)
          .keys(),
        ["b"],
      );
      assert.deepEqual(await keys.getAll().minCreateRevision(second).keys(), ["b"]);
      assert.deepEqual(
        await keys
          .getAll()
          .maxCreateRevision(second - 1)
          .keys(),
        ["a"],
      );
      const late = keys.get("a").options({ deadline: Date.now() - 1 });
      await assert.rejects(late.exec(), /DEADLINE_EXCEEDED/);
      assert.ok((await keys.get("a").op()).request_range);
    },
  },
  {
    name:
      "MultiRangeBuilder.prefix, MultiRangeBuilder.inRange, MultiRangeBuilder.all, " +
      "MultiRangeBuilder.limit, MultiRangeBuilder.sort, MultiRangeBuilder.count",
    run: async ({ keys }) => {
      await fill(keys, { "a/1": "3", "a/2": "2", b: "1" });
      assert.deepEqual(await keys.getAll().prefix("a/").keys(), ["a/1", "a/2"]);
      assert.deepEqual(await keys.getAll().inRange({ start: "a/2", end: "c" }).keys(), [
        "a/2",
        "b",
      ]);
      assert.equal(await keys.getAll().all().count(), 3);
      const lowest = await keys.getAll().all().sort("Value", "Ascend").limit(2).keys();
      assert.deepEqual(lowest, ["b", "a/2"]);
    },
  },
  {
    name:
      "MultiRangeBuilder.keys, MultiRangeBuilder.keyBuffers, MultiRangeBuilder.strings, " +
      "MultiRangeBuilder.numbers, MultiRangeBuilder.json, MultiRangeBuilder.buffers, " +
      "MultiRangeBuilder.exec",
    run: async ({ keys }) => {
      await fill(keys, { a: "1", b: "2" });
      const all = (): ReturnType<Namespace["getAll"]> => keys.getAll().all();
      assert.deepEqual(await all().keys(), ["a", "b"]);
      assert.deepEqual(await all().keyBuffers(), [Buffer.from("a"), Buffer.from("b")]);
      assert.deepEqual(await all().strings(), { a: "1", b: "2" });
      assert.deepEqual(await all().numbers(), { a: 1, b: 2 });
      assert.deepEqual(await all().json(), { a: 1, b: 2 });
      assert.deepEqual(await all().buffers(), { a: Buffer.from("1"), b: Buffer.from("2") });
      assert.equal((await all().exec()).count, "2");
    },
  },
  {
    name:
      "PutBuilder.value, PutBuilder.lease, PutBuilder.ignoreLease, PutBuilder.getPrevious, " +
      "PutBuilder.touch, PutBuilder.exec, PutBuilder.op, PutBuilder.options",
    run: async ({ keys }) => {
      const lease = keys.lease(60);
      const id = await lease.grant();
      await keys.put("a").value("1").lease(id).exec();
      const earlier = await keys.put("a").value("2").ignoreLease().getPrevious();
      assert.equal(earlier.value.toString(), "1");
      assert.equal((await keys.get("a").exec()).kvs[0]?.lease, id);
      await keys.put("a").touch();
      assert.equal(await keys.get("a"), "2");
      await keys
        .put("a")
        .value("3")
        .options({ deadline: Date.now() + 20_000 });
      assert.ok((await keys.put("a").value("1").op()).request_put);
      await lease.revoke();
    },
  },
  {
    name:
      "DeleteBuilder.key, DeleteBuilder.prefix, DeleteBuilder.range, DeleteBuilder.inRange, " +
      "DeleteBuilder.all, DeleteBuilder.getPrevious, DeleteBuilder.exec, DeleteBuilder.op, " +
      "DeleteBuilder.options",
    run: async ({ keys }) => {
      await fill(keys, { a: "1", "b/1": "1", "b/2": "2", c: "1", d: "1", e: "1", f: "1" });
      assert.equal((await keys.delete().key("a").exec()).deleted, "1");
      const gone = await keys.delete().prefix("b/").getPrevious();
      assert.deepEqual(
        gone.map((kv) => kv.value.toString()),
        ["1", "2"],
      );
      assert.equal((await keys.delete().range(new Range("c", "d"))).deleted, "1");
      assert.equal((await keys.delete().inRange({ start: "d", end: "e" })).deleted, "1");
      assert.ok((await keys.delete().key("e").op()).request_delete_range);
      assert.equal((await keys.delete().all().options({})).deleted, "2");
    },
  },
  {
    name:
      "Namespace.if, ComparatorBuilder.and, ComparatorBuilder.then, ComparatorBuilder.else, " +
      "ComparatorBuilder.commit, ComparatorBuilder.mapOperations, ComparatorBuilder.options",
    run: async ({ keys }) => {
      const take = (): ReturnType<ReturnType<Namespace["if"]>["commit"]> =>
        keys
          .if("a", "Version", "==", 0)
          .and("b", "Create", "==", 0)
          .options({})
          .then(keys.put("a").value("1"))
          .else(keys.get("a"))
          .commit();
      assert.equal((await take()).succeeded, true);
      const second = await take();
      assert.equal(second.succeeded, false);
      const found = second.responses[0] as { response_range: { kvs: { value: Buffer }[] } };
      assert.equal(found.response_range.kvs[0]?.value.toString(), "1");
      const comparisons = [
        await keys.if("a", "Value", "==", "1").commit(),
        await keys.if("a", "Value", ">", "1").commit(),
        await keys.if("a", "Mod", "!=", 0).commit(),
        await keys.if("a", "Lease", "==", 0).commit(),
      ];
      assert.deepEqual(
        comparisons.map((each) => each.succeeded),
        [true, false, true, true],
      );
    },
  },
  {
    name:
      "Namespace.stm, SoftwareTransaction.transact, SoftwareTransaction.get, " +
      "SoftwareTransaction.put, SoftwareTransaction.delete",
    run: async ({ keys }) => {
      // This client detects conflicts by the oldest revision that it has read, so the key that is
      // only deleted must be older than the one that is counted up.
      await fill(keys, { gone: "1", a: "0" });
      const add = (): Promise<void> =>
        keys.stm({ retries: 100 }).transact(async (tx) => {
          const value = (await tx.get("a").number()) ?? 0;
          await tx.put("a").value(value + 1);
          await tx.delete().key("gone");
        });
      await Promise.all(Array.from({ length: 8 }, add));
      assert.deepEqual(await keys.getAll(), { a: "8" });
    },
  },
];
