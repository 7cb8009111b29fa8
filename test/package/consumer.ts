// A user's program. The suite copies it into another project, and there compiles and runs it.
import assert from "node:assert/strict";
import { startMember } from "skeindb";
import * as alone from "skeindb-client";
import * as raftAlone from "skeindb-raft";
import { Client, EtcdError, Session } from "skeindb/client";
import { startNode } from "skeindb/multiraft";
import { MemoryStorage, RawNode } from "skeindb/raft";
import { testMember } from "skeindb/testing";

async function main(): Promise<void> {
  const member = await startMember({ dataDir: process.argv[2]! });
  const client: Client = member.client();
  await client.kv.put("a", "1");
  assert.equal((await client.kv.range("a")).count, 1);
  await member.close();

  const server = await testMember();
  assert.ok(client instanceof Client && server.client instanceof Client);
  // The objects and types of one package work with those of another.
  const same: alone.Client = server.client;
  assert.ok(same instanceof alone.Client && !(same instanceof class extends Client {}));
  await new alone.Mutex(await Session.open(same), "lock").run(() => {});
  const error: unknown = await same.kv.get("").catch((reason: unknown) => reason);
  assert.ok(error instanceof alone.EtcdError && !(error instanceof alone.ClusterHistoryError));
  assert.ok(new alone.ClusterHistoryError("", "epoch", "") instanceof EtcdError);
  assert.ok(new raftAlone.MemoryStorage() instanceof MemoryStorage);
  await server.close();

  const node = await startNode({
    id: 1n,
    dir: `${process.argv[2]!}.groups`,
    listen: "127.0.0.1:0",
    addressOf: () => undefined,
    createStateMachine: () => ({
      apply: (command: Uint8Array) => command.length,
      snapshot: () => [],
      restore: () => ({ write: () => {}, finish: () => {} }),
    }),
  });
  await node.createGroup(1, [1n]);
  const length: number = await node.propose(1, new Uint8Array(3));
  assert.equal(length, 3);
  await node.close();

  assert.equal(typeof RawNode, "function");
  // @ts-expect-error The types are not `any`.
  assert.equal(client.noSuchMember, undefined);
  console.log("done");
}

void main();
