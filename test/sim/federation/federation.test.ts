import assert from "node:assert/strict";
import { test } from "node:test";
import { FULL_TIER } from "../../../src/base/testing/tier.ts";
import { Replay } from "../../../src/offline/backup/replay.ts";
import * as etcd from "../../../src/proto/gen/etcdserverpb.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import type { World } from "../../../src/offline/world.ts";
import { DEFAULT_FEDERATION } from "../../../src/replica/config.ts";
import { REVISION_BUMP } from "../../../src/federation/state.ts";
import { LocalKeySpace } from "../../../src/replica/key-space/local.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import type { Outcome } from "../sim-member.ts";
import {
  type Calls,
  decoded,
  errorOf,
  getRequest,
  modeRequest,
  putRequest,
  witnessRequest,
} from "./calls.ts";
import { enableAuth, logIn, started } from "./setup.ts";
import {
  type Cluster,
  type FederationWorld,
  type Host,
  serves,
  stateOf,
  statusOf,
} from "./world.ts";

function assertEqual(world: FederationWorld, calls: Calls, clusters: readonly Cluster[]): void {
  const hosts = clusters.flatMap((cluster) => cluster.hosts);
  const revisions = (): Set<unknown> =>
    new Set(hosts.map((host) => statusOf(host)?.header!.revision));
  world.until("equal revisions", () => revisions().size === 1);
  assert.equal(new Set(hosts.map((host) => calls.hash(host))).size, 1);
}

/** Begins a put. The list gets its outcome. */
function beginPut({ member }: Host, key: string): Outcome[] {
  const outcomes: Outcome[] = [];
  member!.call("Put", putRequest(key, "1"), (outcome) => outcomes.push(outcome));
  return outcomes;
}

test("a standby has the primary's revisions, and serves reads, watches, writes and leases", () => {
  const { world, calls, east, west, e, w } = started({
    size: 3,
    standbyConfig: { electionTimeoutMs: 3000 },
  });
  const events = calls.watch(w, 2);
  assert.equal(calls.put(e, "a", "1"), 3);
  assert.equal(calls.get(w, "a"), "1");
  assert.equal(calls.put(w, "b", "2"), 4);
  assert.equal(calls.get(w, "b", true), "2");
  const { id, ttl } = calls.grant(w, 1);
  assert.equal(ttl, 2, "the primary's minimum");
  calls.put(w, "held", "3", id);
  for (let count = 0; count < 6; count += 1) {
    assert.equal(calls.renew(w, id), 2);
    world.clock.runFor(1000);
  }
  assert.equal(calls.get(w, "held"), "3");
  world.until("the expiry", () => events.length === 5);
  assert.deepEqual(events, ["seeded=1@2", "a=1@3", "b=2@4", "held=3@5", "held=@6"]);
  assert.equal(calls.renew(w, id), 0);
  assertEqual(world, calls, [east, west]);
  const metrics = e.member!.metricsText();
  assert.match(metrics, /^skein_federation_is_primary 1$/mu);
  assert.match(metrics, /^skein_federation_lag_revisions\{standby="west"\} \d+$/mu);
});

test("without its primary a standby serves only serializable reads, and says why", () => {
  const { world, calls, east, e, w } = started();
  world.kill(east.hosts);
  assert.equal(calls.get(w, "seeded", true), "1");
  assert.match(errorOf(calls.call(w, "Range", getRequest("seeded"))), /timed out/u);
  assert.match(errorOf(calls.call(w, "Put", putRequest("a", "1"))), /has no primary/u);
  const status = decoded(
    calls.federation(w, "Status", new Uint8Array(0)),
    pb.decodeFederationStatus,
  );
  assert.equal(status.serving, false);
  assert.match(status.problem, /east0:2379: ECONNREFUSED/u);
  assert.ok(status.clusters.find(({ name }) => name === "west")!.lagMs > 10_000);
  world.start(east.hosts);
  calls.put(w, "b", "1");
  assert.equal(calls.get(e, "a"), undefined, "a request that timed out is not kept");
});

test("a standby resumes after a restart, and seeds again when the primary's log is gone", () => {
  const config = { snapshotCount: 20, snapshotCatchupEntries: 5, maxWals: 2 };
  const { world, calls, east, west, e, w } = started({ config });
  const messages: string[] = [];
  const logger = {
    enabled: () => true,
    log: (_: string, text: string) => void messages.push(text),
    with: () => logger,
  };
  world.logger = logger;
  for (const [puts, seeds] of [
    [3, 0],
    [300, 1],
  ] as const) {
    world.kill(west.hosts);
    for (let count = 0; count < puts; count += 1) {
      calls.put(e, `k${count}`, "v".repeat(2000));
      world.clock.runFor(20);
    }
    world.start(west.hosts);
    const events = calls.watch(w, 3);
    assertEqual(world, calls, [east, west]);
    world.until("all events", () => events.length === statusOf(e)!.header!.revision - 2);
    assert.equal(messages.filter((text) => text === "seeding this standby").length, seeds);
  }
});

test("a cluster with data of its own does not become a standby", () => {
  const { world, calls, east, witness } = started();
  calls.put(witness.hosts[0]!, "own", "1");
  world.clock.runFor(500);
  world.kill(witness.hosts, "kill");
  witness.config = { federation: { ...DEFAULT_FEDERATION, standbyOf: east.urls } };
  assert.throws(() => world.start(witness.hosts), /--standby-of would overwrite/u);
});

test("a standby keeps its data when the primary is replaced by another cluster", () => {
  const { world, calls, east, e, w } = started();
  world.kill(east.hosts);
  world.wipe(e);
  world.start(east.hosts);
  assert.match(errorOf(calls.call(e, "Put", putRequest("other", "1"))), /that state is lost/u);
  world.until("the refusal", () => statusOf(w)!.problem.includes("another lineage"));
  assert.equal(calls.get(w, "seeded", true), "1");
  assert.equal(calls.get(w, "other", true), undefined);
  assert.ok(statusOf(e)!.fenced);
});

test("a standby forwards with the caller's permissions, and root can log in to promote it", () => {
  const credentials = {
    ...DEFAULT_FEDERATION.credentials,
    user: "root",
    readPassword: () => "root",
  };
  const config = { federation: { ...DEFAULT_FEDERATION, credentials } };
  const { world, calls, east, w } = started({ config, prepare: enableAuth });
  assert.match(errorOf(calls.call(w, "Put", putRequest("mine", "1"))), /user name is empty/u);
  logIn(calls, w, "root");
  const { id } = calls.grant(w, 60);
  calls.put(w, "roots", "1", id);
  logIn(calls, w, "app");
  calls.put(w, "mine", "1");
  assert.match(errorOf(calls.call(w, "Put", putRequest("roots", "2"))), /permission denied/u);
  assert.match(String(calls.renew(w, id)), /permission denied/u);
  assert.match(errorOf(calls.promote(w)), /permission denied/u);
  assert.match(errorOf(calls.federation(w, "Peer", new Uint8Array(0))), /permission denied/u);

  const north = world.add("north", 1, east);
  const [n] = north.hosts;
  world.start(north.hosts);
  world.until("the refusal", () =>
    statusOf(n!)!.problem.includes("credentials of a user with the root role"),
  );
  for (const method of ["Range", "skeinpb.Changes/Snapshot", "Auth/UserList"]) {
    assert.match(errorOf(world.call(n!, method, new Uint8Array(0))), /no data yet/u);
  }

  world.kill(east.hosts);
  logIn(calls, w, "root");
  assert.ok(calls.promote(w).ok);
  assert.equal(calls.get(w, "mine"), "1");
});

test("a switch-over fails no write, and keeps revisions, watches and leases", () => {
  for (const isGuarded of [false, true]) {
    const { world, calls, east, west, witness, e, w } = started({ size: isGuarded ? 3 : 1 });
    const north = world.add("north", 1, east);
    world.start(north.hosts);
    world.until("a second standby", () => serves(north, "STANDBY"));
    world.network.latencyMs = { min: 5, max: 20 };
    if (isGuarded) calls.useWitness(east, witness);
    if (isGuarded) calls.useSynchronous(east, west);
    const { id } = calls.grant(e, 5);
    const first = calls.put(e, "held", "1", id);
    const hosts = [e, w, north.hosts[0]!];
    const events = calls.watch(e, first + 1);
    const puts: Outcome[][] = [];
    let isLoading = true;
    const load = (): void => {
      puts.push(beginPut(hosts[puts.length % 3]!, `k${puts.length}`));
      if (isLoading) world.clock.startTimer(15, load);
    };
    load();
    assert.match(errorOf(calls.switchover(e)), /name the standby/u);
    assert.equal(
      decoded(calls.switchover(w), pb.decodeFederationStatus).role,
      pb.FederationRole.PRIMARY,
    );
    assert.equal(calls.renew(e, id), 5);
    assert.equal(decoded(calls.switchover(w, "east"), pb.decodeFederationStatus).epoch, 3);
    isLoading = false;
    world.clock.runFor(100);
    world.until("all answers", () => puts.every((outcomes) => outcomes.length > 0));
    assert.deepEqual(
      puts.flat().filter(({ ok }) => !ok),
      [],
    );
    assert.equal(calls.get(e, "held"), "1");
    assertEqual(world, calls, [east, west, north]);
    assert.equal(statusOf(e)!.header!.revision, first + puts.length, "each is applied once");
    assert.equal(events.length, puts.length);
  }
});

test("a promotion bumps the revision, and the old primary reports its tail and follows", () => {
  const { world, calls, east, west, e, w } = started();
  const { id } = calls.grant(e, 5);
  calls.put(w, "held", "1", id);
  world.cut(east.hosts);
  assert.equal(calls.put(e, "lost", "tail"), 4);
  const current = calls.watch(w, 4);
  const ahead = calls.watch(w, 5);
  const old = calls.watch(e, 5);
  world.clock.runFor(500);
  world.stall(east.hosts);
  world.network.reset(e.name, w.name);
  world.clock.runFor(10_000);
  const outlook = decoded(calls.promote(w, { dryRun: true }), pb.decodePromoteResponse);
  assert.equal(outlook.epoch, 2);
  assert.equal(outlook.lossless, false);
  assert.equal(outlook.fenced, false);
  assert.equal(outlook.revision, 3);
  assert.match(outlook.warnings.join(), /after revision 3 may be lost.*Stop east first/u);
  assert.ok(serves(west, "PRIMARY") === false);
  assert.ok(calls.promote(w).ok);
  assert.equal(calls.put(w, "new", "1"), REVISION_BUMP + 4);
  assert.equal(calls.renew(w, id), 5);
  world.until("the event", () => current.length > 0);
  assert.deepEqual(current, [`new=1@${REVISION_BUMP + 4}`]);
  assert.deepEqual(ahead, ["compacted"]);

  world.resume(east.hosts);
  world.network.heal();
  assert.ok(calls.federation(e, "Rejoin", new Uint8Array(0)).ok);
  world.until("the old primary follows", () => serves(east, "STANDBY", 2));
  assertEqual(world, calls, [east, west]);
  assert.ok(old.includes("compacted"));
  assert.deepEqual(
    statusOf(e)!.reports.map(({ epoch, afterRevision }) => [epoch, afterRevision]),
    [[1, 3]],
  );
  const request = pb.encodeDivergenceRequestToBytes({ epoch: 1, offset: 0 });
  const { data } = decoded(calls.federation(e, "Divergence", request), pb.decodeDivergenceResponse);
  const [, line] = Buffer.from(data).toString().split("\n");
  assert.deepEqual(JSON.parse(line!), {
    revision: 4,
    type: "PUT",
    key: btoa("lost"),
    value: btoa("tail"),
  });
});

test("an old primary that restarts asks for a newer epoch before it serves", () => {
  const { world, calls, east, e, w } = started();
  world.clock.runFor(500);
  world.kill(east.hosts);
  assert.ok(calls.promote(w).ok);
  world.network.latencyMs = { min: 40, max: 50 };
  world.start(east.hosts);
  assert.ok(calls.put(e, "a", "1") > REVISION_BUMP);
});

test("in synchronous mode a write is invisible until the standby has it, or is dropped", () => {
  const { world, calls, east, west, e, w } = started();
  calls.useSynchronous(east, west);
  calls.put(w, "a", "1");
  world.cut(west.hosts);
  const events = calls.watch(e, 4);
  const outcomes = beginPut(e, "b");
  world.clock.runFor(3000);
  assert.equal(calls.get(e, "b"), undefined);
  assert.deepEqual(outcomes, []);
  assert.deepEqual(events, []);
  world.kill(east.hosts);
  world.start(east.hosts);
  assert.equal(calls.get(e, "b"), undefined);
  assert.equal(stateOf(e)!.queue.size, 1);
  assert.ok(calls.federation(e, "Configure", modeRequest("west", 2000)).ok);
  calls.put(e, "c", "1");
  assert.equal(calls.get(e, "b"), "1");
  assert.equal(statusOf(e)!.synchronousState, pb.SynchronousState.OFF);
  world.network.heal();
  world.until("it is back", () => statusOf(e)!.synchronousState === pb.SynchronousState.ACTIVE);
  assertEqual(world, calls, [east, west]);
});

test(
  "with a witness the standby takes over by itself, and the old primary answers nothing",
  FULL_TIER,
  () => {
    for (const isSynchronous of [false, true]) {
      const { world, calls, east, west, witness, e, w } = started({ size: isSynchronous ? 3 : 1 });
      calls.useWitness(east, witness);
      if (isSynchronous) calls.useSynchronous(east, west);
      assert.match(errorOf(calls.promote(w)), /east is the primary and has its lease/u);
      const { id } = calls.grant(e, 5);
      const revision = calls.put(w, "held", "1", id);
      world.cut(east.hosts);
      world.clock.runFor(4000);
      assert.equal(calls.renew(e, id), 5);
      world.until("the takeover", () => serves(west, "PRIMARY", 2), 11_000);
      assert.equal(calls.put(w, "a", "1"), revision + 1 + (isSynchronous ? 0 : REVISION_BUMP));
      assert.equal(calls.renew(w, id), 5);
      assert.match(String(calls.renew(e, id)), /timed out/u);
      assert.match(errorOf(calls.call(e, "Range", getRequest("a"))), /timed out/u);
      assert.match(errorOf(calls.call(e, "Put", putRequest("a", "2"))), /no lease at the witness/u);
      world.network.heal();
      world.until("the old primary follows", () => serves(east, "STANDBY", 2));
      assertEqual(world, calls, [east, west]);
      assert.equal(statusOf(w)!.synchronous, isSynchronous ? "east" : "");
    }
  },
);

test("a dropped standby, or one that is far behind, waits for the operator", FULL_TIER, () => {
  for (const isSynchronous of [false, true]) {
    const { world, calls, east, west, witness, e, w } = started();
    calls.useWitness(east, witness);
    if (isSynchronous) calls.useSynchronous(east, west, 2000);
    world.cut(west.hosts, east.hosts);
    calls.put(e, "a", "1");
    if (!isSynchronous) world.clock.runFor(70_000);
    world.kill(east.hosts);
    const reason = isSynchronous ? "not the synchronous standby" : "may be far behind";
    world.until("the objection", () => statusOf(w)!.problem.includes(reason));
    const { lossless, fenced } = decoded(calls.promote(w), pb.decodePromoteResponse);
    assert.deepEqual({ lossless, fenced }, { lossless: false, fenced: true });
    assert.ok(calls.put(w, "b", "1") > REVISION_BUMP);
  }
});

test("a standby that missed the removal of the witness does not take over", () => {
  const { world, calls, east, west, witness, e, w } = started();
  assert.match(
    errorOf(calls.federation(e, "Configure", witnessRequest(["http://none:1"]))),
    /ECONNREFUSED/u,
  );
  calls.useWitness(east, witness, 3);
  world.cut(west.hosts, east.hosts);
  assert.ok(calls.federation(e, "Configure", witnessRequest([])).ok);
  world.clock.runFor(10_000);
  assert.equal(statusOf(e)!.witness, undefined);
  assert.equal(statusOf(w)!.role, pb.FederationRole.STANDBY);
  calls.put(e, "a", "1");
});

test("a primary without witness and standby serves once the witness is removed by force", () => {
  const { world, calls, east, west, witness, e } = started();
  calls.useWitness(east, witness, 3);
  const { id } = calls.grant(e, 5);
  world.kill([...witness.hosts, ...west.hosts]);
  world.until("the end of the lease", () => !statusOf(e)!.serving);
  assert.match(errorOf(calls.call(e, "Put", putRequest("a", "1"))), /timed out/u);
  assert.ok(calls.federation(e, "Configure", witnessRequest([], 0, true)).ok);
  assert.equal(calls.renew(e, id), 5, "no lease expires while nobody can renew it");
});

test("a primary leaves the federation after its last standby is removed", () => {
  const { world, calls, east, west, e } = started();
  const disable = (): Outcome =>
    calls.call(
      e,
      "skeinpb.Settings/FeatureDisable",
      pb.encodeFeatureRequestToBytes({ name: "federation" }),
    );
  assert.match(errorOf(disable()), /only a primary without standbys/u);
  world.kill(west.hosts);
  assert.ok(calls.federation(e, "Remove", pb.encodeClusterNameToBytes({ name: "west" })).ok);
  assert.ok(disable().ok);
  assert.equal(statusOf(e)!.role, pb.FederationRole.NONE);
  calls.put(e, "a", "1");
  world.clock.runFor(500);
  world.kill([e]);
  // With a flag of the federation, each start would first wait for another cluster's hello.
  east.config = {};
  world.start([e]);
  assert.equal(calls.get(e, "a"), "1");
  assert.ok(e.member!.replica.keySpace instanceof LocalKeySpace);
});

test("a backup of either cluster replays to the same keys, and stops within an entry", () => {
  const { world, calls, east, west, e, w } = started();
  calls.useSynchronous(east, west);
  const backups = [e, w].map(({ member }) => {
    const seed: pb.SeedResponse[] = [];
    const changes: pb.ChangesResponse[] = [];
    const receive = (bytes: Uint8Array) => seed.push(pb.decodeSeedResponse(bytes, 0, bytes.length));
    let isSent = false;
    member!.call("skeinpb.Changes/Snapshot", new Uint8Array(0), () => (isSent = true), receive);
    world.until("the snapshot", () => isSent);
    const request = pb.encodeChangesRequestToBytes({
      after: seed[0]!.position,
      withoutEffects: false,
    });
    member!.call(
      "skeinpb.Changes/Stream",
      request,
      () => {},
      (bytes) => {
        changes.push(pb.decodeChangesResponse(bytes, 0, bytes.length));
      },
    );
    return { database: Buffer.concat(seed.slice(0, -1).map(({ blob }) => blob)), changes };
  });
  // They are forwarded in one entry, and released by one.
  const puts = ["a", "b", "c"].map((key) => beginPut(w, key));
  world.until("the puts", () => puts.flat().length === 3);
  assert.ok(calls.switchover(w).ok);
  assert.equal(calls.put(e, "d", "1"), 6);
  world.clock.runFor(100);
  for (const { database, changes } of backups) {
    for (const revision of [4, 6]) {
      const disk = new VirtualDisk({ clock: world.clock, seed: 1 });
      const file = disk.openSync("/db", { write: true, create: true });
      disk.writeSync(file, database, 0);
      disk.closeSync(file);
      using replay = new Replay(
        { disk, clock: world.clock, hashSeed: 1 } as unknown as World,
        "/db",
        revision,
      );
      for (const entry of changes.flatMap(({ entries }) => entries)) replay.apply(entry);
      assert.equal(replay.store.currentRevision, revision);
      const request = etcd.encodeHashKVRequestToBytes({ revision });
      const { hash } = decoded(
        calls.call(e, "Maintenance/HashKV", request),
        etcd.decodeHashKVResponse,
      );
      assert.equal(replay.hash(revision), hash);
    }
  }
});

test("a successor that missed the end of the epoch gets it from the old primary", () => {
  const { world, calls, east, west, e, w } = started();
  world.clock.runFor(1500);
  world.kill(west.hosts);
  // The command waits for the writes that are complete, and this one is not.
  const revision = e.member!.replica.store.currentRevision + 1;
  e.member!.call("Put", putRequest("a", "1"), () => {});
  e.member!.call("skeinpb.Federation/Switchover", new Uint8Array(0), () => {});
  world.until("the step down", () => !stateOf(e)!.isPrimary);
  world.start(west.hosts);
  world.until("the takeover", () => serves(west, "PRIMARY") && serves(east, "STANDBY"), 5000);
  assert.equal(calls.put(w, "b", "1"), revision + 1);
});

test("a promoted standby that leaves its federation ignores --standby-of from then on", () => {
  const { world, calls, east, west, w } = started();
  world.kill(east.hosts);
  assert.ok(calls.promote(w).ok);
  assert.ok(calls.federation(w, "Remove", pb.encodeClusterNameToBytes({ name: "east" })).ok);
  const feature = pb.encodeFeatureRequestToBytes({ name: "federation" });
  assert.ok(calls.call(w, "skeinpb.Settings/FeatureDisable", feature).ok);
  for (const key of ["before a restart", "after it"]) {
    world.clock.runFor(500);
    calls.put(w, key, "1");
    assert.equal(statusOf(w)!.role, pb.FederationRole.NONE);
    world.clock.runFor(500);
    world.kill(west.hosts);
    world.start(west.hosts);
  }
  const north = world.add("north", 1, west);
  world.start(north.hosts);
  world.until("a new federation", () => serves(north, "STANDBY") && serves(west, "PRIMARY"));
});
