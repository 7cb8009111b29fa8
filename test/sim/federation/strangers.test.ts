// A cluster that has lost its users lets anyone in. That must give a stranger nothing of the other
// clusters: neither the federation's password, nor their keys.

import assert from "node:assert/strict";
import { test } from "node:test";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import * as fed from "../../../src/proto/gen/federationpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { DEFAULT_FEDERATION } from "../../../src/replica/config.ts";
import { REVISION_BUMP } from "../../../src/federation/state.ts";
import { field, message } from "../../compat/errors/proto-writer.ts";
import type { Outcome } from "../sim-member.ts";
import { Calls, decoded, errorOf, watchRequest, witnessRequest } from "./calls.ts";
import { copyOf, rollBack, setStandbyOf, wipe } from "./directories.ts";
import { enableAuth, logIn, started } from "./setup.ts";
import { type Host, serves, stateOf, statusOf } from "./world.ts";

const NO_BYTES = new Uint8Array(0);
const PASSWORD = "only the members know it";
const credentials = {
  ...DEFAULT_FEDERATION.credentials,
  user: "fed",
  readPassword: () => PASSWORD,
};
const federation = { ...DEFAULT_FEDERATION, credentials, witnessCredentials: credentials };
const config = { federation, snapshotCount: 20, snapshotCatchupEntries: 5 };
const UNPROVEN = /these URLs could obtain the password/u;

/** Enables authentication, with the user `fed` for the members. Later calls are those of root. */
function secure(calls: Calls, host: Host, password = PASSWORD): void {
  assert.ok(calls.call(host, "Auth/UserAdd", message([1, "fed"], [2, password])).ok);
  assert.ok(calls.call(host, "Auth/UserGrantRole", message([1, "fed"], [2, "root"])).ok);
  enableAuth(calls, host);
  logIn(calls, host, "root");
}

const prepare = (calls: Calls, host: Host): void => secure(calls, host);

/** The primary `east` is back on empty disks, and has not met the promoted `west` yet. */
function wiped(size = 1) {
  const setup = started({ size, config, prepare });
  const { world, calls, east, west, witness, e, w } = setup;
  wipe(world, east);
  logIn(calls, w, "root");
  assert.ok(calls.promote(w).ok);
  world.cut(west.hosts);
  world.start(east.hosts);
  const stranger = new Calls(world);
  world.until("a leader", () => east.hosts.every(({ member }) => member!.host.isServing));
  stranger.get(e, "seeded");
  // The unused witness stands for the stranger's server.
  const dialled: string[] = [];
  witness.hosts[0]!.member!.dispatcher.intercept({
    received: ({ method }) => {
      dialled.push(method.path);
      return null;
    },
  });
  return { ...setup, stranger, urls: [...witness.urls], dialled };
}

function peerRequest(request: Partial<fed.Request>): Uint8Array {
  const payload = fed.encodeRequestToBytes({ ...fed.createRequest(), ...request });
  return pb.encodePeerMessageToBytes({ payload });
}

function fencingHello(otherUrls: string[]): Uint8Array {
  const addressee = { name: "east", isAdvertised: true, otherUrls };
  const claim = { ...fed.createClaim(), lineage: 7, point: fed.createPoint(), addressee };
  return peerRequest({ claim, request: { case: "hello", value: true } });
}

const rejoinRequest = (endpoints: string[]) => pb.encodeRejoinRequestToBytes({ endpoints });

/** Tries to add a member at `peerURLs`, and to move one there. Returns the errors. */
function memberChanges(calls: Calls, host: Host, peerURLs: string[]): string[] {
  const add = etcd.encodeMemberAddRequestToBytes({ peerURLs, isLearner: true });
  const { id } = host.member!.replica.group;
  const update = etcd.encodeMemberUpdateRequestToBytes({ id, peerURLs });
  return [
    errorOf(calls.call(host, "Cluster/MemberAdd", add)),
    errorOf(calls.call(host, "Cluster/MemberUpdate", update)),
  ];
}

/** Opens a watch of all keys. */
function watch({ token }: Calls, { member }: Host, startRevision: number) {
  const seen = { keys: [] as string[], end: "" };
  const onMessage = (bytes: Uint8Array): void => {
    const { events } = etcd.decodeWatchResponse(bytes, 0, bytes.length);
    for (const { kv } of events) seen.keys.push(Buffer.from(kv!.key).toString());
  };
  const onEnd = (outcome: Outcome): void => void (seen.end = errorOf(outcome));
  const metadata = new Map(token === undefined ? [] : [["token", token]]);
  member!.send(
    member!.open("Watch/Watch", onMessage, onEnd, metadata),
    watchRequest(startRevision),
  );
  return seen;
}

for (const hasOwnUsers of [false, true]) {
  const caller = hasOwnUsers ? "the root that a stranger has created" : "a caller without a login";
  test(`a wiped primary dials no URL of ${caller}`, () => {
    const { world, stranger, e, urls, dialled } = wiped();
    if (hasOwnUsers) secure(stranger, e, "a guess");
    const refusalOf = (method: string, request: Uint8Array): string =>
      errorOf(stranger.federation(e, method, request));
    assert.ok(stranger.call(e, "skeinpb.Settings/FeatureEnable", field(1, "federation")).ok);
    const site = { ...fed.createSite(), id: 7, name: "rogue", urls };
    const join = peerRequest({ request: { case: "join", value: site } });
    assert.match(refusalOf("Peer", join), UNPROVEN);
    for (const error of memberChanges(stranger, e, urls)) assert.match(error, UNPROVEN);

    stranger.federation(e, "Peer", fencingHello(urls));
    world.until("the fence", () => stateOf(e)!.stored?.fence !== undefined);
    assert.match(refusalOf("Rejoin", NO_BYTES), /has named the primary.*--standby-of/u);
    assert.match(refusalOf("Rejoin", rejoinRequest(urls)), UNPROVEN);

    for (const error of memberChanges(stranger, e, urls)) assert.match(error, /remembers this/u);

    const promotion = stranger.promote(e, { force: true });
    world.clock.runFor(3000);
    assert.deepEqual(dialled, []);
    if (!hasOwnUsers) return assert.match(errorOf(promotion), /that you are an operator/u);
    assert.ok(promotion.ok);
    assert.match(refusalOf("Peer", join), UNPROVEN);
    assert.match(refusalOf("Rejoin", rejoinRequest(urls)), UNPROVEN);
    assert.match(refusalOf("Configure", witnessRequest(urls)), UNPROVEN);
    world.clock.runFor(3000);
    assert.deepEqual(dialled, []);
  });
}

test("a wiped primary that a stranger has fenced rejoins the URLs of its flag", () => {
  const { world, stranger, east, west, e, urls } = wiped();
  stranger.put(e, "own", "1");
  stranger.federation(e, "Peer", fencingHello(urls));
  world.until("the fence", () => stateOf(e)!.stored?.fence !== undefined);
  world.clock.runFor(500);
  world.kill(east.hosts, "kill");
  setStandbyOf(east, west.urls);
  world.network.heal();
  world.start(east.hosts);
  world.clock.runFor(2000);
  e.member!.call("skeinpb.Federation/Rejoin", NO_BYTES, () => {});
  world.until("a standby", () => serves(east, "STANDBY"));
});

for (const way of ["rejoin", "--standby-of"]) {
  test(`with only a certificate, ${way} gives no seed to the member of a stranger`, () => {
    const certified = { ...DEFAULT_FEDERATION.credentials, certFile: "root.pem" };
    const { world, calls, east, west, e, w } = started({
      config: { federation: { ...DEFAULT_FEDERATION, credentials: certified } },
    });
    wipe(world, east);
    assert.ok(calls.promote(w).ok);
    world.cut(west.hosts);
    world.start(east.hosts);
    calls.get(e, "seeded");
    // Later, the feature would need an answer from the stranger's member.
    assert.ok(calls.call(e, "skeinpb.Settings/FeatureEnable", field(1, "federation")).ok);
    const add = { peerURLs: ["http://stranger:2380"], isLearner: true };
    const added = calls.call(e, "Cluster/MemberAdd", etcd.encodeMemberAddRequestToBytes(add));
    const { id } = decoded(added, etcd.decodeMemberAddResponse).member!;
    world.network.heal();
    world.until("the fence", () => stateOf(e)!.stored?.fence !== undefined);
    for (const error of memberChanges(calls, e, ["http://other:2380"]))
      assert.match(error, /remembers this/u);
    assert.match(errorOf(calls.promote(e, { force: true })), /that you are an operator/u);
    const refusal = /stranger:2380 would get the primary's data/u;
    if (way === "rejoin") assert.match(errorOf(calls.federation(e, "Rejoin", NO_BYTES)), refusal);
    else {
      world.kill(east.hosts, "kill");
      setStandbyOf(east, west.urls);
      world.start(east.hosts);
      world.until("the refusal", () => refusal.test(statusOf(e)!.problem));
    }
    world.clock.runFor(5000);
    assert.equal(stateOf(e)!.shared, undefined);
    if (way === "rejoin") {
      const removal = etcd.encodeMemberRemoveRequestToBytes({ id });
      assert.ok(calls.call(e, "Cluster/MemberRemove", removal).ok);
      e.member!.call("skeinpb.Federation/Rejoin", NO_BYTES, () => {});
    } else {
      wipe(world, east);
      world.start(east.hosts);
    }
    world.until("a standby", () => serves(east, "STANDBY"));
  });
}

test("a primary with the federation's users takes a standby with another login", () => {
  const other = { ...credentials, user: "root", readPassword: () => "root" };
  started({
    config,
    standbyConfig: { federation: { ...federation, credentials: other } },
    prepare,
  });
});

test("root adds members to a cluster with the federation's users", () => {
  const { calls, e, w } = started({ config, prepare });
  const learner = { peerURLs: ["http://new:2380"], isLearner: true };
  const add = etcd.encodeMemberAddRequestToBytes({ ...etcd.createMemberAddRequest(), ...learner });
  for (const host of [e, w]) {
    logIn(calls, host, "root");
    assert.ok(calls.call(host, "Cluster/MemberAdd", add).ok, host.name);
  }
});

test("a fence ends streams and waiting locks", () => {
  const { world, stranger, e } = wiped();
  const leases = [stranger.grant(e, 600).id, stranger.grant(e, 600).id];
  const LOCK = "v3lockpb.Lock/Lock";
  assert.ok(stranger.call(e, LOCK, message([1, "lock"], [2, leases[0]!])).ok);
  const ends: string[] = [];
  const onEnd = (outcome: Outcome): void => void ends.push(errorOf(outcome));
  e.member!.call(LOCK, message([1, "lock"], [2, leases[1]!]), onEnd);
  e.member!.call("v3electionpb.Election/Observe", field(1, "lock"), onEnd, () => {});
  e.member!.open("Lease/LeaseKeepAlive", () => {}, onEnd);
  const seen = watch(stranger, e, 0);
  world.clock.runFor(500);
  assert.equal(ends.length, 0);
  world.network.heal();
  world.until("the fence", () => statusOf(e)!.fenced);
  world.clock.runFor(10);
  assert.equal(ends.length, 3);
  for (const end of [...ends, seen.end]) assert.match(end, /west remembers this cluster/u);
});

test("a stranger's watch ends at a member that gets the seed in a Raft snapshot", () => {
  const { world, calls, stranger, east, west, w } = wiped(3);
  const late = east.hosts.find(({ member }) => !member!.replica.group.isLeader)!;
  const host = east.hosts.find((each) => each !== late)!;
  const seen = watch(stranger, late, REVISION_BUMP + 10);
  // The record of the fence needs the feature, and enabling it needs all members.
  assert.ok(stranger.call(host, "skeinpb.Settings/FeatureEnable", field(1, "federation")).ok);
  world.network.heal();
  world.cut([late]);
  world.until("the fence", () => stateOf(host)!.stored?.fence !== undefined);
  host.member!.call("skeinpb.Federation/Rejoin", NO_BYTES, () => {});
  world.until("the seed", () => stateOf(host)?.shared !== undefined);
  for (let count = 0; count < 60; count += 1) calls.put(w, `secret${count}`, "1");
  world.clock.runFor(10_000);
  world.network.heal();
  world.cut([late], west.hosts);
  world.until("the Raft snapshot", () => stateOf(late)?.shared !== undefined);
  world.clock.runFor(2000);
  assert.deepEqual(seen.keys, []);
  assert.match(seen.end, /database was replaced/u);
});

test("a permitted watch outlasts a Raft snapshot in a federation", () => {
  const { world, calls, east } = started({ size: 3, config, prepare });
  const leader = east.hosts.find(({ member }) => member!.replica.group.isLeader)!;
  const late = east.hosts.find((host) => host !== leader)!;
  const { replica } = late.member!;
  logIn(calls, late, "root");
  const seen = watch(calls, late, 0);
  world.cut([late]);
  for (let count = 0; count < 60; count += 1) calls.put(leader, `k${count}`, "1");
  world.clock.runFor(10_000);
  world.network.heal();
  world.until("all events", () => seen.keys.length === 60);
  assert.notEqual(late.member!.replica, replica, "the member has installed a snapshot");
  assert.equal(seen.end, "");
});

for (const way of ["the log", "a seed"]) {
  test(`a stranger's watch ends when a rolled-back standby gets the users from ${way}`, () => {
    const { world, calls, west, e, w } = started({ config: { ...config, maxWals: 2 } });
    world.clock.runFor(500);
    const copy = copyOf(world, west);
    secure(calls, e);
    rollBack(world, west, copy);
    for (let count = 0; count < (way === "a seed" ? 300 : 1); count += 1) {
      calls.put(e, `secret${count}`, "v".repeat(2000));
      world.clock.runFor(20);
    }
    world.cut(west.hosts);
    world.start(west.hosts);
    world.clock.runFor(500);
    const seen = watch(new Calls(world), w, 0);
    world.network.heal();
    world.until("a standby", () => serves(west, "STANDBY"));
    world.clock.runFor(2000);
    assert.deepEqual(seen.keys, []);
    assert.match(seen.end, way === "a seed" ? /was replaced/u : /has enabled authentication/u);
  });
}

test("a watch at a standby ends when the primary deletes its user", () => {
  const { world, calls, e, w } = started({ config, prepare });
  assert.ok(calls.call(e, "Auth/UserGrantRole", message([1, "app"], [2, "root"])).ok);
  world.clock.runFor(500);
  const app = new Calls(world);
  logIn(app, w, "app");
  const seen = watch(app, w, 0);
  calls.put(e, "before", "1");
  world.until("the event", () => seen.keys.length > 0);
  assert.ok(calls.call(e, "Auth/UserDelete", field(1, "app")).ok);
  calls.put(e, "secret", "1");
  world.clock.runFor(2000);
  assert.deepEqual(seen.keys, ["before"]);
  assert.match(seen.end, /permission denied/u);
});
