import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../../../src/proto/gen/etcdserverpb.ts";
import { decodeKeyValue } from "../../../../src/proto/gen/mvccpb.ts";
import { Routing } from "../../../../src/shards/protocol/routing.ts";
import { text } from "../../cluster/simulation/keys.ts";
import { type ClusterWorld, putBytes } from "../../cluster/world.ts";
import { shardedWorld, shardingOf } from "../world.ts";
import { crashed, exportFrom, type Snapshot } from "./rig.ts";

/** A cluster that has put 20 keys, of which the last are only in its logs. */
function smallWorld(members: number, shards: number): ClusterWorld {
  const world = shardedWorld(1, { members, config: { shards } });
  world.start();
  world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  for (let at = 0; at < 20; at += 1) assert.ok(world.put(world.newLeader(), `k${at}`, "v").ok);
  return world;
}

function keysOf({ changes }: Snapshot): string[] {
  return changes.map(({ bytes }) => text(decodeKeyValue(bytes, 0, bytes.length).key));
}

test("the directories of all members give the last acknowledged write", async () => {
  const files = crashed(smallWorld(3, 4).machines);
  const { said, snapshot } = await exportFrom(files, ["m0", "m1", "m2"]);
  assert.deepEqual(
    keysOf(snapshot!),
    Array.from({ length: 20 }, (_, at) => `k${at}`),
  );
  assert.doesNotMatch(said, /missing/iu);
});

test("missing shards are named, and left out only on request; clusters are not mixed", async () => {
  const files = crashed(smallWorld(4, 4).machines);
  const refused = await exportFrom(files, ["m0"]);
  const [, shard] = /^  shard (\d), held by (m[123],? ?){3}: no replica$/mu.exec(refused.said)!;
  assert.equal(refused.snapshot, null);
  const { said, snapshot } = await exportFrom(files, ["m0"], "--allow-missing-shards");
  assert.match(said, new RegExp(`Missing: .*\n  shard ${shard},`, "u"));
  const written = Array.from({ length: snapshot!.currentRevision - 1 }, (_, at) => `k${at}`);
  const isKept = (key: string) => Routing.even(4, 4).shardOf(Buffer.from(key)) !== Number(shard);
  assert.ok(written.length >= 19);
  assert.deepEqual(keysOf(snapshot!), written.filter(isKept));
  const mixed = new Map([...files].filter(([path]) => path.startsWith("m1/")));
  for (const [path, bytes] of crashed(smallWorld(1, 4).machines)) mixed.set(path, bytes);
  assert.match((await exportFrom(mixed, ["m0", "m1"])).said, /belong to different clusters/u);
});

test("the end of a deposed shard leader's log does not replace later writes", async () => {
  const world = smallWorld(3, 1);
  const { clock, machines, network } = world;
  clock.runFor(1000);
  const deposed = machines.find(({ member }) => {
    return shardingOf(member!.host).node.raft.status(0)!.leader === member!.replica.start.memberId;
  })!;
  const others = machines.filter((each) => each !== deposed);
  network.partition([deposed.name], [others[0]!.name, others[1]!.name]);
  deposed.member!.call("Put", putBytes("stale", "v"), () => {});
  clock.runFor(5000);
  assert.ok(world.put(others[0]!, "acknowledged", "v").ok);
  clock.runFor(2000);
  // The other directory has only the control group, as on a member without this shard.
  const files = new Map(
    [...crashed(machines)].filter(([path]) => {
      return path.startsWith(deposed.name) || !path.includes("/shards/log/");
    }),
  );
  const { said, snapshot } = await exportFrom(files, [deposed.name, others[0]!.name]);
  assert.equal(keysOf(snapshot!).at(-1), "k19");
  assert.match(said, /Missing: the revisions up to 22, .* These shards end there: 0\./u);
});

test("of the requests that never got a quorum, those that give rights are left out", async () => {
  const world = smallWorld(3, 1);
  const leader = world.newLeader();
  const addUser = (name: string): Uint8Array => {
    const options = { noPassword: true };
    return pb.encodeAuthUserAddRequestToBytes({ ...pb.createAuthUserAddRequest(), name, options });
  };
  for (const name of ["user-kept", "user-fired"]) {
    assert.ok(world.call(leader, "Auth/UserAdd", addUser(name)).ok);
  }
  world.clock.runFor(500);
  for (const other of world.machines) if (other !== leader) world.kill(other, "power");
  leader.member!.call("Auth/UserAdd", addUser("user-in-doubt"), () => {});
  const deletion = pb.encodeAuthUserDeleteRequestToBytes({ name: "user-fired" });
  leader.member!.call("Auth/UserDelete", deletion, () => {});
  world.clock.runFor(200);
  const { said, snapshot } = await exportFrom(crashed([leader]), [leader.name]);
  const users = ["user-kept", "user-fired", "user-in-doubt"];
  assert.deepEqual(
    users.filter((name) => snapshot!.file.includes(name)),
    ["user-kept"],
  );
  assert.match(said, /Missing: 1 last changes that give rights/u);
  assert.match(said, /Included: 1 last changes of users/u);
});

test("a directory of an earlier cluster with the same flags does not hide newer data", async () => {
  const earlier = shardedWorld(2, { members: 3, config: { shards: 1 } });
  earlier.start();
  for (let terms = 0; terms < 3; terms += 1) {
    const leader = earlier.newLeader();
    earlier.kill(leader, "kill");
    earlier.newLeader();
    earlier.start([leader]);
  }
  earlier.clock.runFor(2000);
  const world = smallWorld(3, 1);
  world.clock.runFor(1000);
  const files = crashed(world.machines);
  for (const [path, bytes] of crashed(earlier.machines)) files.set(`old-${path}`, bytes);
  const current = await exportFrom(files, ["m0", "m1"]);
  assert.match(current.said, /^  m1: member m1, revision 21$/mu);
  const { said, snapshot } = await exportFrom(files, ["m0", "m1", "old-m2"]);
  assert.equal(snapshot, null);
  assert.match(said, /m0 has committed entries that old-m2 lacks/u);
});

test("an error names the mistake, and no directory that is in order", async () => {
  const files = crashed(smallWorld(1, 1).machines);
  const without = (part: string) => new Map([...files].filter(([path]) => !path.includes(part)));
  const saidOf = async (...args: Parameters<typeof exportFrom>) => (await exportFrom(...args)).said;
  assert.match(await saidOf(files, ["typo"]), /typo: no such file or directory/u);
  assert.match(await saidOf(without("shards/groups"), ["m0"]), /m0 lacks shards\/groups/u);
  assert.match(await saidOf(without("/wal/"), ["m0"]), /--wal-dir/u);
  assert.match(
    await saidOf(without("shards/log/"), ["m0"], "--allow-missing-shards"),
    /lack all shards/u,
  );
});
