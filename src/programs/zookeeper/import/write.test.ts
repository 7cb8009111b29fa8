import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1Text } from "../../../base/testing/bytes.ts";
import { ops } from "../../../client/index.ts";
import { DENIED, MemoryCluster, NO_LEADER } from "../../v2/testing/memory-cluster.ts";
import { AclTable } from "../state/acl.ts";
import { ZkMachine } from "../state/machine.ts";
import { nodeRecord } from "../state/tree.ts";
import { encodeNode, firstCheckpoint } from "../store/formats.ts";
import { writeTree } from "./write.ts";

const acl = new AclTable().of([]);
const checkpoint = firstCheckpoint(new ZkMachine());
/** Two such nodes do not fit one transaction. */
const LARGE = "\xff".repeat(530_000);
const fail = () => Promise.reject(NO_LEADER);
const passing = (length: number) => Array.from({ length }, () => null);

function setUp() {
  const cluster = new MemoryCluster();
  const stop = new AbortController();
  const write = (paths: string[], data = LARGE, prefix = "z/") => {
    const records = paths.map((path) => nodeRecord({ path, data, acl }));
    return writeTree(
      cluster.clientFor(),
      prefix,
      { records, checkpoint, ephemerals: 0 },
      stop.signal,
    );
  };
  return { cluster, stop, write, keys: () => cluster.kvs.map(({ key }) => latin1Text(key)).join() };
}

test("an import writes its nodes and the checkpoint, and only once", async () => {
  const { cluster, write, keys } = setUp();
  cluster.commit({ success: [ops.put("z0", "other")] });
  await write(["/a"], "\xff");
  await assert.rejects(write(["/b"]), /"z\/" is not empty/);
  assert.equal(keys(), "z/checkpoint,z/tree/a,z0");
  const node = encodeNode(nodeRecord({ path: "/a", data: "\xff", acl }));
  assert.deepEqual(
    cluster.kvs.map(({ value }) => latin1Text(value)),
    [JSON.stringify(checkpoint), node, "other"],
  );
});

test("a prefix with any other key is left as it is", async () => {
  for (const key of ["z/import", "z/tree/a", "z/x"]) {
    const { cluster, write, keys } = setUp();
    cluster.commit({ success: [ops.put(key, "")] });
    await assert.rejects(write(["/a"]), /is not empty/);
    assert.equal(keys(), key);
  }
});

test("a transaction has at most 128 nodes or 1 MiB", async () => {
  for (const [length, bytes, batches] of [
    [128, 0, 1],
    [129, 0, 2],
    [4, 500_000, 2],
    [3, 530_000, 3],
  ]) {
    const { cluster, write } = setUp();
    await write(
      Array.from({ length }, (_, at) => `/${at}`),
      "x".repeat(bytes),
    );
    assert.equal(cluster.calls.length - 2, batches);
    assert.equal(cluster.kvs.length - 1, length);
  }
});

for (const done of [1, 2, 3]) {
  test(`a failure or a signal after ${done} transactions leaves nothing`, async () => {
    const { cluster, stop, write, keys } = setUp();
    for (const faults of [[null, fail], [() => stop.abort()]]) {
      cluster.beforeCalls.push(...passing(done - 1), ...faults);
      await assert.rejects(write(["/a", "/b"]), /Nothing was imported/);
      assert.equal(keys(), "");
    }
  });

  test(`an import that is cut off after ${done} has no checkpoint, and is replaced`, async () => {
    const { cluster, write, keys } = setUp();
    cluster.beforeCalls.push(...passing(done), fail, fail);
    await assert.rejects(write(["/a", "/b"]), /no leader. Run the import again/);
    assert.match(keys(), /^z\/import/);
    await write(["/c"]);
    assert.equal(keys(), "z/checkpoint,z/tree/c");
  });

  test(`an import that is overtaken after ${done} changes nothing more`, async () => {
    const { cluster, write, keys } = setUp();
    cluster.beforeCalls.push(...passing(done), () => write(["/c"]));
    await assert.rejects(write(["/a", "/b"]), /taken over. Run the import again/);
    assert.equal(keys(), "z/checkpoint,z/tree/c");
  });
}

test("a prefix inside another tree is refused, as far as the user may see", async () => {
  const { cluster, write, keys } = setUp();
  await write([], "", "z/a/");
  await assert.rejects(write([], "", "z/a/tree/b/"), /"z\/a\/" already holds a tree/);
  cluster.refusals.set("get z/checkpoint", NO_LEADER);
  await assert.rejects(write([], "", "z/b/"), /no leader/);
  cluster.refusals.set("get z/checkpoint", DENIED);
  await write([], "", "z/b/");
  assert.equal(keys(), "z/a/checkpoint,z/b/checkpoint");
});
