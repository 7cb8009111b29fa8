// Which history wins when several clusters come back with less, or two have the same data.

import assert from "node:assert/strict";
import { test } from "node:test";
import { REVISION_BUMP } from "../../../src/federation/state.ts";
import { DEFAULT_FEDERATION } from "../../../src/replica/config.ts";
import { Marks } from "../../../src/storage/marks.ts";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { type Calls, errorOf, putRequest } from "./calls.ts";
import { type Copy, copyOf, restoreFrom, rollBack, wipe } from "./directories.ts";
import { enableAuth, logIn, started } from "./setup.ts";
import { type FederationWorld, type Host, serves, stateOf, statusOf } from "./world.ts";

function putMany(calls: Calls, host: Host, prefix: string, count: number): void {
  for (let at = 0; at < count; at += 1) calls.put(host, `${prefix}${at}`, "1");
}

function putError(calls: Calls, host: Host): string {
  return errorOf(calls.call(host, "Put", putRequest("refused", "1")));
}

for (const mode of ["synchronous", "asynchronous"]) {
  for (const keeper of ["north", "north, cut off from west", "east"]) {
    // The number of released requests alone does not tell which history is the newer one.
    test(`${mode}: west's rolled-back history does not win against that of ${keeper}`, () => {
      const { world, calls, east, west, witness, e, w } = started();
      const kept = keeper === "east" ? east : world.add("north", 1, east);
      const k = kept.hosts[0]!;
      world.start(kept.hosts);
      world.until("all clusters", () => statusOf(k)?.serving === true);
      calls.useWitness(east, witness, 3);
      if (mode === "synchronous") calls.useSynchronous(east, west);
      world.clock.runFor(500);
      const copies = [east, west].map((cluster) => [cluster, copyOf(world, cluster)] as const);
      putMany(calls, k, "kept", 5);
      world.clock.runFor(500);
      const right = copyOf(world, kept);
      world.kill(kept.hosts);
      for (const [cluster, copy] of copies) rollBack(world, cluster, copy);
      world.start([e, w]);
      world.until("the old copies", () => serves(east, "PRIMARY") && serves(west, "STANDBY"));
      putMany(calls, w, "other", 10);

      rollBack(world, kept, right);
      if (keeper.includes("cut off")) world.cut(kept.hosts, west.hosts);
      world.start(kept.hosts);
      world.clock.runFor(15_000);
      assert.ok(statusOf(e)!.fenced, world.describe());
      assert.match(statusOf(w)!.problem, new RegExp(`may lack writes that ${kept.name} has`, "u"));
      assert.doesNotMatch(statusOf(w)!.problem, /promote at the synchronous standby/u);
      world.network.heal();
      assert.ok(calls.promote(k, { force: kept === east }).ok);
      world.until("the kept history", () => serves(west, "STANDBY", 2));
      assert.equal(calls.get(w, "kept4"), "1");
      assert.ok(calls.put(w, "new", "1") > REVISION_BUMP);
    });
  }

  test(`${mode}: an intact standby takes over by itself from a rolled-back primary`, () => {
    const { world, calls, east, west, witness, e, w } = started();
    calls.useWitness(east, witness, 3);
    if (mode === "synchronous") calls.useSynchronous(east, west);
    world.clock.runFor(500);
    const copy = copyOf(world, east);
    putMany(calls, w, "kept", 5);
    rollBack(world, east, copy);
    world.start(east.hosts);
    world.until("the takeover", () => serves(west, "PRIMARY") && serves(east, "STANDBY"));
    assert.equal(stateOf(w)!.epoch!.lossless, mode === "synchronous");
    assert.equal(calls.get(e, "kept4"), "1");
  });
}

test("a primary that has lost only its last entry is fenced, also beyond its WAL", () => {
  const config = { snapshotCount: 20, snapshotCatchupEntries: 5, maxWals: 1 };
  const { world, calls, east, west, e, w } = started({ config });
  const { sourceIndex } = stateOf(w)!.shared!;
  world.until("a report", () => stateOf(w)!.shared!.sourceIndex > sourceIndex);
  world.clock.runFor(200);
  const copy = copyOf(world, east);
  calls.put(w, "last", "1");
  world.kill(west.hosts, "kill");
  rollBack(world, east, copy);
  world.start(east.hosts);
  for (let count = 0; count < 100; count += 1) calls.put(e, "big", "x".repeat(2000));
  world.clock.runFor(35_000);
  world.start(west.hosts);
  world.until("the fence", () => statusOf(e)!.fenced, 10_000);
  assert.equal(calls.get(w, "last", true), "1");
});

for (const moment of ["the federation began", "its standby joined"]) {
  test(`a primary on a copy from before ${moment} waits for a hello at its start`, () => {
    let copy!: Copy;
    const prepare = (calls: Calls, host: Host, world: FederationWorld): void => {
      const feature = pb.encodeFeatureRequestToBytes({ name: "federation" });
      if (moment === "its standby joined")
        assert.ok(calls.call(host, "skeinpb.Settings/FeatureEnable", feature).ok);
      copy = copyOf(world, host.cluster);
    };
    const { world, calls, east, e } = started({ prepare });
    // The standby's hellos come once a second, so the start must fall between two of them.
    for (const downMs of [5000, 5300, 5600]) {
      rollBack(world, east, copy);
      world.clock.runFor(downMs);
      world.start(east.hosts);
      assert.match(putError(calls, e), /west remembers this cluster as east/u);
    }
  });
}

for (const westWas of ["wiped", "rolled-back"]) {
  test(`a rolled-back primary waits for a later standby, although a ${westWas} one answers`, () => {
    const { world, calls, east, west, e } = started();
    world.clock.runFor(500);
    const eastCopy = copyOf(world, east);
    const westCopy = copyOf(world, west);
    const north = world.add("north", 1, east);
    world.start(north.hosts);
    world.until("the later standby", () => serves(north, "STANDBY"));
    calls.put(north.hosts[0]!, "kept", "1");
    // North's hellos come once a second, so the start must fall between two of them.
    for (const downMs of [5000, 5300, 5600]) {
      rollBack(world, east, eastCopy);
      if (westWas === "wiped") wipe(world, west);
      else rollBack(world, west, westCopy);
      world.start(west.hosts);
      world.clock.runFor(downMs);
      world.start(east.hosts);
      assert.match(putError(calls, e), /north remembers/u);
    }
  });
}

for (const flags of ["with", "without"]) {
  test(`a wiped cluster ${flags} flags keeps its fence while one of its members is down`, () => {
    const { world, calls, east, west, e, w } = started({ size: 3 });
    const [lost, ...two] = east.hosts;
    calls.put(w, "a", "1");
    wipe(world, east);
    if (flags === "without") east.config = { federation: DEFAULT_FEDERATION };
    world.start(two);
    world.until("the fence", () => two.every((host) => statusOf(host)!.fenced));
    assert.ok(calls.promote(w).ok);
    world.cut(west.hosts);
    world.kill(two);
    world.start(two);
    world.clock.runFor(5000);
    assert.match(putError(calls, e), /west remembers this cluster as east/u);

    world.network.heal();
    const { id } = e
      .member!.replica.membership.list()
      .find(({ peerUrls }) => peerUrls[0]!.includes(lost!.name))!;
    world.clock.runFor(5000);
    assert.ok(
      calls.call(e, "Cluster/MemberRemove", etcd.encodeMemberRemoveRequestToBytes({ id })).ok,
    );
    world.until("the record", () => two.every((host) => stateOf(host)!.stored !== null));
    assert.ok(calls.promote(e, { force: true }).ok);
    calls.put(e, "own", "1");
    assert.ok(!new Marks(e.disk, "data").has("fenced"));
  });
}

for (const name of ["west", ""]) {
  test(`a copy of the primary's directory does not start as the standby "${name}"`, () => {
    const { world, east, west, e, w } = started();
    world.clock.runFor(500);
    world.kill(west.hosts);
    w.disk = copyOf(world, east).get(e)!;
    west.config = { federation: { ...west.config.federation!, name } };
    assert.throws(() => world.start(west.hosts), /belongs to the cluster east/u);
  });
}

/** A restore as the reference describes it. `old` has the standby's directories from before. */
function restored() {
  const setup = started();
  const { world, calls, east, west, witness, e, w } = setup;
  calls.useWitness(east, witness, 3);
  calls.useSynchronous(east, west);
  world.clock.runFor(500);
  const backup = copyOf(world, east);
  calls.put(w, "unwanted", "1");
  const old = copyOf(world, west);
  restoreFrom(world, east, backup);
  wipe(world, west);
  world.start([e, w]);
  world.until("a new federation", () => serves(east, "PRIMARY") && serves(west, "STANDBY"));
  calls.put(e, "later", "1");
  return { ...setup, old };
}

test("a standby from before a restore neither replaces nor stops the restored primary", () => {
  const { world, calls, west, e, w, old } = restored();
  rollBack(world, west, old);
  world.start([w]);
  world.clock.runFor(15_000);
  assert.match(statusOf(w)!.problem, /may lack writes that east has.*directories aside/u);
  assert.match(putError(calls, w), /has begun another federation/u);
  assert.equal(calls.get(w, "unwanted", true), "1");
  calls.put(e, "still", "1");

  assert.ok(calls.promote(w).ok);
  world.clock.runFor(8000);
  assert.ok(statusOf(e)!.fenced || statusOf(w)!.fenced, "two primaries never both serve");
});

test("a standby from before a restore does not take over if it reaches only the witness", () => {
  const { world, calls, east, west, witness, e, w, old } = restored();
  world.clock.runFor(4000);
  calls.useWitness(east, witness, 3);
  rollBack(world, west, old);
  world.cut([w], [e]);
  world.start([w]);
  world.clock.runFor(15_000);
  assert.match(statusOf(w)!.problem, /the witness does not know the primary/u);
  assert.ok(!stateOf(w)!.isPrimary);
});

test("a restored copy beside a running federation leaves its fail-over intact", () => {
  const { world, calls, east, west, witness, e } = started();
  calls.useWitness(east, witness, 3);
  world.clock.runFor(500);
  const drill = world.add("drill", 1);
  restoreFrom(world, drill, new Map([[drill.hosts[0]!, copyOf(world, east).get(e)!]]));
  const standby = world.add("second", 1, drill);
  world.start([...drill.hosts, ...standby.hosts]);
  world.until("the drill", () => serves(drill, "PRIMARY") && serves(standby, "STANDBY"));
  calls.useWitness(drill, witness, 3);
  world.kill(east.hosts);
  world.until("the takeover", () => serves(west, "PRIMARY"));
});

for (const remedy of ["Rejoin", "Promote"]) {
  test(`a restored cluster with users records its fence, which ${remedy} ends`, () => {
    const credentials = {
      ...DEFAULT_FEDERATION.credentials,
      user: "root",
      readPassword: () => "root",
    };
    const config = { federation: { ...DEFAULT_FEDERATION, credentials } };
    const { world, calls, east, e, w } = started({ config, prepare: enableAuth });
    world.clock.runFor(500);
    restoreFrom(world, east, copyOf(world, east));
    world.start(east.hosts);
    world.until("the fence", () => stateOf(e)!.stored?.fence !== undefined, 10_000);
    logIn(calls, w, "root");
    assert.ok(calls.promote(w).ok);
    logIn(calls, e, "root");
    if (remedy === "Promote") assert.ok(calls.promote(e, { force: true }).ok);
    else calls.federation(e, "Rejoin", new Uint8Array(0));
    world.until("the end of the fence", () => statusOf(e)?.serving === true);
  });
}
