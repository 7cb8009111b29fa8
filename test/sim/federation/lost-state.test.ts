// One test for each way in which a participant comes back with less state. The suite
// `federation-events` combines them at random.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { DEFAULT_FEDERATION } from "../../../src/replica/config.ts";
import { REVISION_BUMP } from "../../../src/federation/state.ts";
import { probe } from "../probe.ts";
import {
  type Calls,
  decoded,
  errorOf,
  getRequest,
  modeRequest,
  putRequest,
  witnessRequest,
} from "./calls.ts";
import {
  addNamesake,
  copyOf,
  force,
  readFile,
  restoreFrom,
  rollBack,
  setStandbyOf,
  wipe,
} from "./directories.ts";
import { enableAuth, logIn, started } from "./setup.ts";
import { type FederationWorld, type Host, serves, stateOf, statusOf } from "./world.ts";

const { ACTIVE, OFF, UNCONFIRMED } = pb.SynchronousState;
const NO_BYTES = new Uint8Array(0);
const WEST = pb.encodeClusterNameToBytes({ name: "west" });

function putError(calls: Calls, host: Host): string {
  return errorOf(calls.call(host, "Put", putRequest("refused", "1")));
}

function answerOf(world: FederationWorld, { member }: Host, target: string): string {
  let answer = "";
  probe(member!, target, (text) => void (answer = text));
  world.until(target, () => answer !== "");
  return answer;
}

function reportOf(host: Host): string {
  return statusOf(host)!
    .reports.map(({ path }) => readFile(host.disk, path).toString())
    .join("");
}

for (const event of ["forced", "rolled back"]) {
  test(`a primary that was ${event} stops, and follows once the standby is promoted`, () => {
    const { world, calls, east, west, e, w } = started({ size: event === "forced" ? 3 : 1 });
    calls.useSynchronous(east, west);
    const copy = copyOf(world, east);
    if (event === "forced") world.kill([e]);
    world.clock.runFor(5000);
    for (let count = 0; count < 30; count += 1) calls.put(east.hosts[0]!, `k${count}`, "1");
    if (event === "forced") force(world, e);
    else rollBack(world, east, copy);
    world.start(east.hosts);
    assert.match(putError(calls, e), /lacks changes that west remembers.*promote/u);
    assert.match(errorOf(calls.call(e, "Range", getRequest("k0", true))), /lacks changes/u);
    world.clock.runFor(5000);
    assert.match(answerOf(world, e, "/health"), /^503 .*FENCED/u);
    assert.match(answerOf(world, w, "/readyz"), /^503 .*NO_PRIMARY.*is fenced/su);
    assert.match(answerOf(world, e, "/livez"), /^200/u);
    for (const host of [e, w]) assert.notEqual(statusOf(host)!.synchronousState, ACTIVE);
    assert.match(errorOf(calls.promote(e)), /--force/u);

    world.cut(west.hosts);
    world.kill(east.hosts);
    world.start(east.hosts);
    assert.match(putError(calls, e), /lacks changes/u, "the fence outlasts a restart");
    world.network.heal();
    assert.ok(calls.promote(w).ok);
    world.until("the old primary follows", () => serves(east, "STANDBY", 2));
    assert.equal(calls.get(e, "k29"), "1");
  });
}

test("a rolled-back primary that has passed its standby's position is found out too", () => {
  const { world, calls, east, west, e, w } = started();
  const copy = copyOf(world, east);
  calls.put(w, "theirs", "1");
  const user = { ...etcd.createAuthUserAddRequest(), name: "late", password: "x" };
  assert.ok(calls.call(w, "Auth/UserAdd", etcd.encodeAuthUserAddRequestToBytes(user)).ok);
  rollBack(world, east, copy);
  world.cut(west.hosts);
  world.start(east.hosts);
  for (let count = 0; count < 30; count += 1) calls.put(e, `own${count}`, "1");
  world.network.heal();
  world.until("the fence", () => statusOf(e)!.fenced, 5000);
  assert.ok(calls.promote(e, { force: true }).ok);
  assert.ok(calls.put(e, "new", "1") > REVISION_BUMP);
  world.until("the standby follows", () => serves(west, "STANDBY", 2));
  assert.match(reportOf(w), new RegExp(`"${btoa("theirs")}".*"USER","name":"late"`, "su"));
});

for (const event of ["wiped", "restored"]) {
  test(`a primary that was ${event} serves nothing, and rejoins at the operator's command`, () => {
    const { world, calls, east, west, witness, e, w } = started();
    calls.useWitness(east, witness, 3);
    calls.useSynchronous(east, west);
    world.clock.runFor(500);
    const copy = copyOf(world, east);
    const revision = calls.put(e, "a", "1");
    if (event === "wiped") wipe(world, east);
    else restoreFrom(world, east, copy);
    world.start(east.hosts);
    assert.match(putError(calls, e), /west remembers this cluster as east/u);
    world.until("the warning", () => statusOf(w)!.problem.includes("may be the only copy"));
    world.until("the takeover", () => serves(west, "PRIMARY"));
    assert.equal(calls.put(w, "b", "1"), revision + 1);
    assert.equal(statusOf(w)!.synchronousState, OFF);
    world.clock.runFor(10_000);
    assert.ok(statusOf(e)!.fenced);
    e.member!.call("skeinpb.Federation/Rejoin", NO_BYTES, () => {});
    world.until("synchronous mode", () => statusOf(w)!.synchronousState === ACTIVE);
    assert.equal(calls.get(e, "a"), "1");
    assert.equal(reportOf(e).includes(btoa("seeded")), event === "restored");
  });
}

test("a restored primary begins a new federation by force; the old standby keeps its data", () => {
  const { world, calls, east, west, e, w } = started();
  world.clock.runFor(500);
  const copy = copyOf(world, east);
  calls.put(w, "unwanted", "1");
  restoreFrom(world, east, copy);
  world.start(east.hosts);
  world.until("the fence", () => stateOf(e)?.stored?.fence !== undefined);
  assert.ok(calls.promote(e, { force: true }).ok);
  world.clock.runFor(5000);
  calls.put(e, "new", "1");
  assert.equal(calls.get(w, "unwanted", true), "1");
  wipe(world, west);
  world.start(west.hosts);
  world.until("a new standby", () => serves(west, "STANDBY"));
  assert.equal(calls.get(w, "new"), "1");
  assert.equal(calls.get(w, "unwanted"), undefined);
});

test("a restored standby is fenced, unless the operator has removed it", () => {
  for (const isRemoved of [false, true]) {
    const { world, calls, west, e, w } = started();
    world.clock.runFor(500);
    restoreFrom(world, west, copyOf(world, west));
    if (isRemoved) assert.ok(calls.federation(e, "Remove", WEST).ok);
    world.start(west.hosts);
    world.clock.runFor(8000);
    assert.equal(calls.call(w, "Put", putRequest("own", "1")).ok, isRemoved);
    assert.equal(calls.get(e, "own"), undefined);
  }
});

test("neither a mistake in --standby-of nor a removed standby fences a cluster", () => {
  const { world, calls, east, west, witness, e } = started();
  world.kill(west.hosts);
  assert.ok(calls.federation(e, "Remove", pb.encodeClusterNameToBytes({ name: "west" })).ok);
  const feature = pb.encodeFeatureRequestToBytes({ name: "federation" });
  assert.ok(calls.call(e, "skeinpb.Settings/FeatureDisable", feature).ok);
  setStandbyOf(west, witness.urls);
  world.start(west.hosts);
  world.clock.runFor(5000);
  for (const { hosts } of [east, witness]) calls.put(hosts[0]!, "a", "1");
});

test("synchronous mode holds through a switch-over whose link is cut", () => {
  const { world, calls, east, west, e, w } = started();
  calls.useSynchronous(east, west);
  e.member!.call("skeinpb.Federation/Switchover", NO_BYTES, () => {});
  assert.ok(world.clock.runUntil(() => stateOf(w)!.isPrimary, 10_000));
  world.cut(east.hosts);
  assert.match(putError(calls, w), /timed out/u);
  assert.match(answerOf(world, w, "/health"), /^503 .*NO_SYNCHRONOUS_STANDBY.*east/u);
  assert.match(answerOf(world, w, "/readyz"), /^200/u);
  world.clock.runFor(6000);
  assert.match(putError(calls, w), /wait for the synchronous standby east.*--asynchronous/u);
  assert.ok(calls.federation(w, "Configure", modeRequest("")).ok);
  calls.put(w, "a", "1");
});

test("synchronous mode holds while its standby is replaced", () => {
  for (const replacement of ["west", "north"]) {
    const { world, calls, east, west, e } = started();
    const north = world.add("north", 1, east);
    world.start(north.hosts);
    world.until("a second standby", () => serves(north, "STANDBY"));
    calls.useSynchronous(east, west);
    if (replacement === "west") {
      const { waitsFor } = stateOf(e)!.shared!;
      wipe(world, west);
      world.start(west.hosts);
      world.until("a true status", () => statusOf(e)!.synchronousState !== ACTIVE, 3000);
      world.clock.runFor(6000);
      assert.ok(calls.federation(e, "Remove", WEST).ok);
      const isReplaced = (): boolean =>
        stateOf(e)!.shared!.sites.some(({ id, name }) => name === "west" && id !== waitsFor);
      assert.ok(world.clock.runUntil(isReplaced, 10_000));
      world.cut(west.hosts);
    } else {
      world.cut(north.hosts);
      world.clock.runFor(3000);
      assert.ok(calls.federation(e, "Configure", modeRequest("north")).ok);
      world.clock.runFor(500);
    }
    assert.match(putError(calls, e), /timed out|wait for the synchronous standby/u);
    world.network.heal();
    world.until("synchronous mode", () => statusOf(e)!.synchronousState === ACTIVE);
  }
});

for (const copied of ["flags", "directories"]) {
  test(`a copy of the synchronous standby's ${copied} takes its place only by a command`, () => {
    const { world, calls, east, west, e, w } = started();
    calls.useSynchronous(east, west);
    world.clock.runFor(500);
    const second = addNamesake(world, west, east);
    const n = second.hosts[0]!;
    if (copied === "directories") n.disk = copyOf(world, west).get(w)!;
    assert.match(errorOf(calls.federation(e, "Remove", WEST)), /stop it and try again/u);
    world.cut(west.hosts);
    world.start(second.hosts);
    world.clock.runFor(13_000);
    assert.match(putError(calls, e), /wait for the synchronous standby west.*remove west/u);
    assert.match(statusOf(n)!.problem, /cannot take the place.*west0.*remove west/u);
    assert.notEqual(statusOf(n)!.synchronousState, ACTIVE);

    world.kill(second.hosts);
    assert.ok(calls.federation(e, "Remove", WEST).ok);
    world.clock.runFor(1000);
    assert.match(putError(calls, e), /synchronous standby west\. It was removed/u);
    world.start(second.hosts);
    world.until("synchronous mode", () => statusOf(e)!.synchronousState === ACTIVE);
    calls.put(e, "a", "1");
    const outlook = () => decoded(calls.promote(w, { dryRun: true }), pb.decodePromoteResponse);
    assert.match(outlook().warnings.join(), /cannot tell whether it was dropped, replaced/u);
    world.network.heal();
    world.until("the refusal", () => statusOf(w)!.problem.includes("cannot take the place"));
    assert.match(outlook().warnings.join(), /Another cluster is the synchronous standby west/u);
    assert.equal(statusOf(w)!.synchronousState, UNCONFIRMED);
    world.kill(second.hosts);
    assert.match(putError(calls, e), /timed out|wait for the synchronous standby/u);
  });
}

test("a primary that was superseded advises no second promotion, also after a restart", () => {
  const { world, calls, east, west, e, w } = started();
  assert.ok(calls.promote(w).ok);
  assert.ok(world.clock.runUntil(() => stateOf(e)!.shared!.ended, 10_000));
  world.kill([...west.hosts, ...east.hosts]);
  world.start(east.hosts);
  world.clock.runFor(5000);
  assert.match(statusOf(e)!.problem, /Another cluster was made the primary.*rejoin/u);
  assert.doesNotMatch(statusOf(e)!.problem, /promote/u);
  const { warnings } = decoded(calls.promote(e, { dryRun: true }), pb.decodePromoteResponse);
  assert.match(warnings.join(), /has a later epoch/u);
});

test("a promotion says how to end the alarm of the lost primary's member", () => {
  const { world, calls, east, w } = started();
  const alarm = (action: number): Uint8Array =>
    etcd.encodeAlarmRequestToBytes({ action, memberID: 7n, alarm: etcd.AlarmType.CORRUPT });
  assert.ok(calls.call(w, "Maintenance/Alarm", alarm(etcd.AlarmRequestAlarmAction.ACTIVATE)).ok);
  world.kill(east.hosts);
  const { warnings } = decoded(calls.promote(w), pb.decodePromoteResponse);
  assert.match(warnings.join(), /CORRUPT stays raised.*alarm disarm/u);
  assert.ok(calls.call(w, "Maintenance/Alarm", alarm(etcd.AlarmRequestAlarmAction.DEACTIVATE)).ok);
  calls.put(w, "a", "1");
});

test("a rolled-back synchronous standby does not take over while another remembers more", () => {
  const { world, calls, east, west, witness, w } = started();
  const north = world.add("north", 1, east);
  world.start(north.hosts);
  calls.useWitness(east, witness, 3);
  calls.useSynchronous(east, west);
  world.clock.runFor(500);
  const copy = copyOf(world, west);
  calls.put(north.hosts[0]!, "a", "1");
  world.kill(east.hosts);
  rollBack(world, west, copy);
  world.start(west.hosts);
  world.until("the objection", () => statusOf(w)!.problem.includes("may lack writes"));
  assert.equal(statusOf(w)!.synchronousState, UNCONFIRMED);
  const { lossless, warnings } = decoded(
    calls.promote(w, { dryRun: true }),
    pb.decodePromoteResponse,
  );
  assert.ok(
    !lossless && warnings.includes("This cluster lacks acknowledged writes that north has."),
  );
});

test("a witness that has lost its record grants no lease until it is set up again", () => {
  const { world, calls, east, west, witness, e } = started();
  calls.useWitness(east, witness, 3);
  wipe(world, witness);
  world.start(witness.hosts);
  world.clock.runFor(15_000);
  assert.match(putError(calls, e), /has lost this federation's record/u);
  for (const { hosts } of [east, west])
    assert.match(answerOf(world, hosts[0]!, "/health"), /^503 .*NO_WITNESS_LEASE/u);
  assert.ok(calls.federation(e, "Configure", witnessRequest([], 0, true)).ok);
  calls.useWitness(east, witness, 3);
  calls.put(e, "a", "1");
});

test("a witness must be one cluster outside the federation, under whatever URL", () => {
  const { world, calls, east, witness, e } = started();
  const other = world.add("other", 1);
  world.start(other.hosts);
  world.clock.runFor(2000);
  const refusal = (urls: readonly string[]): string =>
    errorOf(calls.federation(e, "Configure", witnessRequest(urls)));
  for (const urls of [east.urls, ["east0:2379"], ["west0:2379"]])
    assert.match(refusal(urls), /separate cluster in a third place/u);
  for (const url of [other.urls[0]!, "west0:2379"])
    assert.match(refusal([...witness.urls, url]), /are not one cluster/u);
  assert.equal(calls.put(e, "a", "1"), 3);
});

test("after a change of the federation's password, the primary says why writes wait", () => {
  let password = "root";
  const credentials = {
    ...DEFAULT_FEDERATION.credentials,
    user: "root",
    readPassword: () => password,
  };
  const config = { federation: { ...DEFAULT_FEDERATION, credentials } };
  const { world, calls, east, west, e } = started({ config, prepare: enableAuth });
  logIn(calls, e, "root");
  calls.useSynchronous(east, west);
  const change = { name: "root", password: "new", hashedPassword: "" };
  const request = etcd.encodeAuthUserChangePasswordRequestToBytes(change);
  assert.ok(calls.call(e, "Auth/UserChangePassword", request).ok);
  world.clock.runFor(5000);
  assert.match(answerOf(world, e, "/health"), /^503 .*--federation-password-file/u);
  password = "new";
  world.until("the recovery", () => serves(east, "PRIMARY") && serves(west, "STANDBY"));
});

test("a primary that promotes itself takes its standby along without a seed", () => {
  const { world, calls, west, e, w } = started();
  const events = calls.watch(w, 3);
  assert.ok(calls.promote(e, { force: true }).ok);
  const revision = calls.put(e, "a", "1");
  world.until("the event", () => serves(west, "STANDBY", 2) && events.length > 0);
  assert.deepEqual(events, [`a=1@${revision}`]);
});

test("a removed standby that is promoted deposes no primary without a rejoin", () => {
  const { world, calls, east, west, e, w } = started();
  const north = world.add("north", 1, east);
  world.start(north.hosts);
  world.until("a second standby", () => serves(north, "STANDBY"));
  world.cut(north.hosts);
  assert.ok(calls.federation(e, "Remove", pb.encodeClusterNameToBytes({ name: "north" })).ok);
  for (let epoch = 2; epoch <= 3; epoch += 1)
    assert.ok(calls.promote(north.hosts[0]!, { force: true }).ok);
  world.clock.runFor(10_000);
  world.network.reset(e.name, north.hosts[0]!.name);
  world.network.heal();
  world.clock.runFor(10_000);
  assert.ok(serves(east, "PRIMARY", 1) && serves(west, "STANDBY", 1), world.describe());
  assert.ok(calls.switchover(w).ok);
  assert.ok(
    calls.federation(w, "Rejoin", pb.encodeRejoinRequestToBytes({ endpoints: [...north.urls] })).ok,
  );
  world.until("the new primary", () => serves(west, "STANDBY", 3));
});

test("a restored primary that refuses the others' login finds them by itself", () => {
  let password = "root";
  const credentials = {
    ...DEFAULT_FEDERATION.credentials,
    user: "root",
    readPassword: () => password,
  };
  const config = { federation: { ...DEFAULT_FEDERATION, credentials } };
  const { world, calls, east, west, e, w } = started({ config, prepare: enableAuth });
  world.clock.runFor(500);
  const copy = copyOf(world, east);
  logIn(calls, w, "root");
  password = "new";
  const change = etcd.encodeAuthUserChangePasswordRequestToBytes({
    name: "root",
    password,
    hashedPassword: "",
  });
  assert.ok(calls.call(w, "Auth/UserChangePassword", change).ok);
  restoreFrom(world, east, copy);
  world.cut(west.hosts);
  world.start(east.hosts);
  world.clock.runFor(5000);
  world.kill(east.hosts);
  world.network.heal();
  world.start(east.hosts);
  world.until("the fence", () => statusOf(e)!.fenced, 2000);
});

test("a cluster whose rejoin finds no primary can still save and keep its data", () => {
  const { world, calls, east, west, e } = started();
  world.clock.runFor(500);
  restoreFrom(world, east, copyOf(world, east));
  world.start(east.hosts);
  world.until("the fence", () => stateOf(e)?.stored?.fence !== undefined);
  assert.match(errorOf(calls.federation(e, "Rejoin", NO_BYTES)), /waits for a primary/u);
  world.kill(west.hosts);
  assert.deepEqual(calls.call(e, "Maintenance/Snapshot", NO_BYTES), {
    ok: false,
    code: 0,
    text: "",
  });
  assert.ok(calls.promote(e, { force: true }).ok);
  assert.equal(calls.get(e, "seeded"), "1");
});

test("a cluster with another --federation-name is not fenced at the old one's address", () => {
  const { world, calls, east, e } = started();
  wipe(world, east);
  east.config = { federation: { ...east.config.federation!, name: "unrelated" } };
  world.start(east.hosts);
  world.clock.runFor(5000);
  calls.put(e, "a", "1");
});

test("a forced member of the synchronous standby acknowledges writes only after a command", () => {
  const { world, calls, east, west, e, w } = started({ size: 3 });
  calls.useSynchronous(east, west);
  force(world, w);
  world.start(west.hosts);
  world.clock.runFor(6000);
  assert.match(putError(calls, e), /timed out|wait for the synchronous standby/u);
  assert.match(statusOf(w)!.problem, /cannot take the place.*remove west/u);
  assert.ok(calls.federation(e, "Remove", WEST).ok);
  world.until("synchronous mode", () => statusOf(w)!.synchronousState === ACTIVE);
  world.until("writes", () => serves(east, "PRIMARY"));
  calls.put(e, "a", "1");
});

test("a forced member of a federation keeps the revision, and its standby follows it", () => {
  const { world, calls, east, e, w } = started({ size: 3 });
  calls.put(e, "before", "1");
  world.clock.runFor(2000);
  const revision = e.member!.replica.store.currentRevision;
  world.usesStartSequence = true;
  force(world, e);
  world.start(east.hosts);
  world.until("the forced start", () => e.member?.host.isServing === true);
  world.until("writes", () => serves(east, "PRIMARY"));
  calls.put(e, "after", "1");
  assert.equal(e.member!.replica.store.currentRevision, revision + 1);
  world.clock.runFor(2000);
  assert.equal(calls.get(w, "after"), "1");
});

test("a refused standby keeps trying a URL of the primary whose neighbour is dead", () => {
  const { world, calls, east, west, e } = started();
  calls.useSynchronous(east, west);
  const second = addNamesake(world, west, east);
  setStandbyOf(second, [...east.urls, "http://east0:1"]);
  world.kill(west.hosts);
  world.start(second.hosts);
  world.clock.runFor(10_000);
  assert.ok(calls.federation(e, "Remove", WEST).ok);
  world.until("the new standby", () => serves(second, "STANDBY"));
});

for (const kept of ["majority", "forced member"]) {
  test(`a standby that follows a forced member stops, until the ${kept} is chosen`, () => {
    const { world, calls, east, west, e, w } = started({ size: 3 });
    const majority = east.hosts.slice(0, 2);
    const { config } = east;
    world.clock.runFor(500);
    world.kill(east.hosts);
    east.config = { ...config, forceNewCluster: true };
    world.start([e]);
    east.config = config;
    world.clock.runFor(3000);
    calls.put(w, "forced member", "1");
    // The majority would stop if it reached the forced member.
    world.cut([e], majority);
    world.start(majority);
    world.until("the standby's fence", () => statusOf(w)!.fenced);
    world.clock.runFor(2000);
    for (const host of majority) calls.put(host, "majority", "1");
    assert.match(answerOf(world, w, "/health"), /^503 .*FENCED.*continued without it/u);

    world.kill(kept === "majority" ? [e] : majority);
    assert.ok(calls.promote(kept === "majority" ? majority[0]! : e, { force: true }).ok);
    world.until("the standby follows", () => serves(west, "STANDBY", 2));
    assert.equal(calls.get(w, kept), "1");
    assert.equal(reportOf(w).includes(btoa("forced member")), kept === "majority");
  });
}

test("a standby that is rolled back while the primary is down uses no revision twice", () => {
  const { world, calls, east, west, witness, e, w } = started();
  calls.useWitness(east, witness, 3);
  calls.useSynchronous(east, west);
  world.clock.runFor(500);
  const copy = copyOf(world, west);
  calls.put(e, "lost", "1");
  world.kill(east.hosts);
  rollBack(world, west, copy);
  world.start(west.hosts);
  world.until("the takeover", () => serves(west, "PRIMARY"));
  assert.equal(stateOf(w)!.epoch!.lossless, false);
  assert.ok(calls.put(w, "new", "1") > REVISION_BUMP);
});

test("a standby that still runs is not removed, but one that has just stopped is", () => {
  const { world, calls, west, e } = started();
  world.clock.runFor(2000);
  assert.match(errorOf(calls.federation(e, "Remove", WEST)), /west is still running/u);
  world.kill(west.hosts);
  assert.ok(calls.federation(e, "Remove", WEST).ok);
});
