import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberStatus } from "../../../src/index.ts";
import { clusterOf, NAMES, ThreeMembers, url } from "./three-members.ts";

const KEYS = 30;

/** Three members that serve, and one that is about to install a Raft snapshot. */
async function withLate(world: ThreeMembers) {
  const members = await world.until(Promise.all(NAMES.map((name) => world.start(name))));
  const isLeader = ({ memberId, leader }: MemberStatus): boolean => memberId === leader;
  const late = members.find((member) => !isLeader(member.status()))!;
  const name = NAMES[members.indexOf(late)]!;
  const leader = NAMES[members.findIndex((member) => isLeader(member.status()))]!;
  await leaveBehind(world, name, leader);
  return { members, late, name };
}

/** Cuts member `name` off until it needs a Raft snapshot from `leader`. */
async function leaveBehind(world: ThreeMembers, name: string, leader: string): Promise<void> {
  const others = NAMES.filter((each) => each !== name);
  world.net.partition([name], others);
  const writer = world.connect(leader);
  for (let key = 0; key < KEYS; key += 1) {
    await world.until(writer.kv.put(`k${key}`, "x".repeat(5000)));
  }
  writer.close();
  // By now the others' logs begin later than it would need. What is still on its way to it is lost.
  await world.pass(5000);
  for (const other of others) world.net.reset(name, other);
  world.net.heal();
}

test("a member whose state is replaced while it serves is opened anew", async () => {
  const world = new ThreeMembers();
  const { members, late, name } = await withLate(world);
  await world.untilTrue(() => world.installs(name) === 1);
  assert.ok(world.lines.get(name)!.includes("received and saved database snapshot"));
  const reader = world.connect(name);
  const { kvs } = await world.until(reader.kv.range("k0"));
  assert.equal(kvs.length, 1);
  assert.equal(late.status().revision, KEYS + 1);
  assert.deepEqual(late.clientUrls, [`http://${name}:2379`]);
  reader.close();
  await world.until(Promise.all(members.map((member) => member.close())));
  for (const member of members) assert.equal(await member.closed, null);
});

test("such a member can be closed and started again at once", async () => {
  const world = new ThreeMembers();
  const { members, late, name } = await withLate(world);
  const lines = world.lines.get(name)!;
  await world.untilTrue(() => lines.includes("received and saved database snapshot"));
  await world.until(late.close());
  assert.equal(await late.closed, null);
  members.push(await world.until(world.start(name)));
  await world.until(Promise.all(members.map((member) => member.close())));
});

test("a member that listens on two peer URLs is opened anew as well", async () => {
  const world = new ThreeMembers();
  world.peerPorts = [2380, 2381];
  const { members, late, name } = await withLate(world);
  const ends: (Error | null)[] = [];
  void late.closed.then((reason) => ends.push(reason));
  await world.untilTrue(() => ends.length > 0 || world.installs(name) === 1);
  assert.deepEqual(ends, []);
  await world.until(Promise.all(members.map((member) => member.close())));
});

test("a member that was forced to be alone stays with those that joined it since", async () => {
  const world = new ThreeMembers();
  const before = await world.until(world.start("m0", { initialCluster: clusterOf(1) }));
  await world.until(before.close());
  const forced = await world.until(world.start("m0", { forceNewCluster: true }));
  const members = [forced];
  const operator = world.connect("m0");
  for (const name of NAMES.slice(1)) {
    await world.until(operator.cluster.memberAdd([url(name, 2380).text]));
    const initialCluster = clusterOf(members.length + 1);
    const joining = world.start(name, { initialCluster, initialClusterState: "existing" });
    members.push(await world.until(joining));
    await world.pass(6000);
  }
  const ids = members.map((member) => member.status().memberId);
  await world.until(operator.maintenance.moveLeader(ids[1]!));
  operator.close();
  await leaveBehind(world, "m0", "m1");
  await world.untilTrue(() => world.installs("m0") === 1);
  await world.pass(1000);
  assert.equal(forced.status().leader, ids[1]);
  await world.until(Promise.all(members.map((member) => member.close())));
});
