import assert from "node:assert/strict";
import { test } from "node:test";
import { stub } from "../../base/testing/stub.ts";
import { type Client, EtcdError } from "../../client/index.ts";
import { type ClusterRequest, members } from "./members.ts";

const OLD_TOKEN = new EtcdError(3, "etcdserver: revision of auth store is old");
const CORRUPT = new EtcdError(15, "etcdserver: corrupt cluster");

/** Removes member `a1` while reads fail with `readError`. Adds its id to `removed`. */
async function removeMember(readError: EtcdError, removed: bigint[]): Promise<void> {
  const client = stub<Client>({
    kv: { runTxn: () => Promise.reject(readError) },
    cluster: {
      memberRemove: (id) => {
        removed.push(BigInt(id));
        return Promise.resolve(stub({}));
      },
    },
  });
  await members(stub<ClusterRequest>({ client, options: {}, http: { method: "DELETE" } }), "a1");
}

test("a token from before a change of users changes no member", async () => {
  const removed: bigint[] = [];
  await assert.rejects(removeMember(OLD_TOKEN, removed), OLD_TOKEN);
  assert.deepEqual(removed, []);
});

test("a member can be removed while reads fail for another reason", async () => {
  const removed: bigint[] = [];
  await removeMember(CORRUPT, removed);
  assert.deepEqual(removed, [0xa1n]);
});
