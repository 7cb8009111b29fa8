import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { decodeShardRoutes, encodeShardRuleToBytes } from "../../../src/proto/gen/skeinpb.ts";
import { type Exchange, range, rangeBytes, received, watchBytes } from "../auth/world.ts";
import { AuthWorld, NO_USER } from "../auth/world.ts";
import { shardingOf, groupsOf } from "./world.ts";

const rule = (segments: number): Uint8Array =>
  encodeShardRuleToBytes({ prefix: utf8("d/"), segments });
const deletion = (key: string, end: string): Uint8Array =>
  pb.encodeDeleteRangeRequestToBytes({ ...range(key, end), prevKv: false });

test("with a rule, a directory needs only its own shard, also after a restart", () => {
  const world = new AuthWorld(1, 3, { shards: 3, shardReplicas: 1 });
  world.root.must("SetRule", rule(2));
  for (const machine of world.machines) world.kill(machine, "power");
  world.start();
  world.newLeader();
  const root = world.login("root");
  for (let at = 0; at < 6; at += 1) assert.equal(root.put(`d/a/${at}`), "ok");
  for (let at = 0; at < 6; at += 1) assert.equal(root.put(`e/${at}`), "ok");
  const shard = shardingOf(world.first.member!.host).ledger.routing.shardOf(utf8("d/a/0"));
  const down = world.machines.find(
    (each) => each !== world.first && !groupsOf(each.member!).has(shard),
  )!;
  world.kill(down, "power");
  world.newLeader();
  const watch = root.start("Watch", watchBytes("d/a/", "d/a0"));
  const listed = root.must("Range", rangeBytes("d/a/", "d/a0"));
  assert.equal(pb.decodeRangeResponse(listed, 0, listed.length).count, 6);
  root.must("DeleteRange", deletion("d/a/", "d/a0"));
  const values = (call: Exchange): number => received(call).split("<d/a/").length - 1;
  // Each is seen as a value, and as the previous value of its deletion.
  assert.ok(world.clock.runUntil(() => values(watch) === 12, 10_000));
  assert.match(root.call("Range", rangeBytes("d/", "d0")), /timed out/u);
});

test("a rule is fixed while its prefix has keys or history", () => {
  const { root } = new AuthWorld(2, 1, { shards: 4 });
  const compact = (revision: number) =>
    root.must("Compact", pb.encodeCompactionRequestToBytes({ revision, physical: false }));
  const assertFixed = (): void =>
    assert.match(root.call("SetRule", rule(1)), /has keys or history/u);
  for (const key of ["d/1", "other"]) root.put(key);
  compact(3);
  assertFixed();
  root.must("DeleteRange", deletion("d/1", ""));
  assertFixed();
  // A watch from revision 4 still reports the deletion.
  compact(4);
  assertFixed();
  root.put("other");
  compact(5);
  root.must("SetRule", rule(1));
  root.put("d/1");
  root.must("SetRule", rule(1));
  assert.match(root.call("SetRule", rule(0)), /has keys or history/u);
});

test("the routes show a rule only to users that may read a key under its prefix", () => {
  const world = new AuthWorld(3, 1, { shards: 2 });
  for (const prefix of ["a/", "b/", "c/"]) {
    world.root.must("SetRule", encodeShardRuleToBytes({ prefix: utf8(prefix), segments: 2 }));
  }
  const ann = world.newUser("ann");
  world.grant("ann", 0, "c/1", "c/2");
  const seen = [world.root, ann].map((user) => {
    const reply = user.must("Routes");
    const { rules } = decodeShardRoutes(reply, 0, reply.length);
    return rules.map(({ prefix }) => String(Buffer.from(prefix))).join();
  });
  assert.deepEqual(seen, ["a/,b/,c/", "a/,c/"]);
  assert.equal(world.nobody.call("Routes"), NO_USER);
});
