/**
 * A primary without its lease serves on the promises of its standbys; see
 * docs/design/standbys.md#promises.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { hasAppliedTerm } from "../../../src/federation/context.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { Calls, errorOf, modeRequest } from "./calls.ts";
import { addNamesake, copyOf, rollBack } from "./directories.ts";
import { promotion } from "./faults.ts";
import { type Cluster, FederationWorld, type Host, serves, stateOf, statusOf } from "./world.ts";

const SUSPENDED = /no fail-over is possible now/u;

/** A federation with a witness, in which no standby waits because of its start any more. */
function guarded({ eastSize = 1, westSize = 1, hasNorth = false, ttlSeconds = 3 } = {}) {
  const world = new FederationWorld(1);
  world.tuning = () => ({ walSegmentBytes: 64 * 1024 });
  const calls = new Calls(world);
  const east = world.add("east", eastSize);
  const west = world.add("west", westSize, east);
  const north = world.add("north", hasNorth ? 1 : 0, east);
  const witness = world.add("witness", 1);
  world.start(world.clusters.flatMap(({ hosts }) => hosts));
  world.until("standbys", () => serves(west, "STANDBY") && serves(north, "STANDBY"));
  calls.useWitness(east, witness, ttlSeconds);
  world.clock.runFor(1000 * ttlSeconds);
  const isEastServing = (): boolean => east.hosts.some((host) => statusOf(host)?.serving);
  return {
    world,
    calls,
    east,
    west,
    north,
    witness,
    e: east.hosts[0]!,
    w: west.hosts[0]!,
    isEastServing,
    /** Lets the lease expire at a witness that the standbys still reach. */
    loseLease: (): void => {
      world.cut(east.hosts, witness.hosts);
      world.clock.runFor(1000 * ttlSeconds + 1000);
      assert.ok(serves(east, "PRIMARY", 1), "east serves on promises");
    },
    /** Promotes the host's cluster at the first possible moment. East must have stopped by then. */
    takeOver: (host: Host): void => {
      world.until("the takeover", () => {
        world.clock.runFor(50);
        return stateOf(host)!.isPrimary || calls.promote(host).ok;
      });
      assert.ok(!isEastServing(), "two primaries serve");
    },
  };
}

function isLeader({ member }: Host): boolean {
  return member!.replica.group.isLeader;
}

function followerOf({ hosts }: Cluster): Host {
  return hosts.find((host) => !isLeader(host))!;
}

/** Runs the world until the host's log has one more entry. */
function untilAppended({ clock }: FederationWorld, { member }: Host): void {
  const { group } = member!.replica;
  const { lastIndex } = group;
  assert.ok(clock.runUntil(() => group.lastIndex > lastIndex, 5000));
}

function remove(calls: Calls, host: Host, name: string) {
  return calls.federation(host, "Remove", pb.encodeClusterNameToBytes({ name }));
}

for (const outage of ["dead", "silent"]) {
  test(`no request fails or waits while the witness is ${outage}, or when it returns`, () => {
    const size = outage === "dead" ? 1 : 3;
    const { world, calls, east, west, witness, e, w } = guarded({ eastSize: size, westSize: size });
    if (size > 1) calls.useSynchronous(east, west);
    const hosts = [...east.hosts, ...west.hosts];
    const { id } = calls.grant(e, 5);
    const useForFiveSeconds = (): void => {
      for (let step = 0; step < 50; step += 1) {
        const host = hosts[step % hosts.length]!;
        assert.ok(serves(east, "PRIMARY", 1) && serves(west, "STANDBY", 1), world.describe());
        calls.put(host, "k", String(step));
        assert.equal(calls.get(host, "k"), String(step));
        assert.equal(calls.renew(host, id), 5);
        world.clock.runFor(100);
      }
    };
    const assertSignals = (problem: RegExp, gauge: number): void => {
      for (const host of [e, w]) {
        assert.match(statusOf(host)!.problem, problem);
        const metrics = host.member!.platform.metrics.expose();
        assert.ok(metrics.includes(`\nskein_federation_failover_suspended ${gauge}\n`));
      }
    };
    assertSignals(/^$/u, 0);
    if (outage === "dead") world.kill(witness.hosts);
    else world.cut(witness.hosts);
    useForFiveSeconds();
    assertSignals(SUSPENDED, 1);
    world.start(witness.hosts);
    world.network.heal();
    useForFiveSeconds();
    assertSignals(/^$/u, 0);
  });
}

test("without the witness, the primary outlasts restarts of all members in turn, and a cut", () => {
  const { world, east, west, witness, isEastServing } = guarded({ eastSize: 3, westSize: 3 });
  world.kill(witness.hosts);
  for (const at of [0, 1, 2]) {
    const hosts = [east.hosts[at]!, west.hosts[at]!];
    world.kill(hosts);
    world.start(hosts);
    world.clock.runFor(3000);
    world.until("all members serve", () => serves(east, "PRIMARY", 1));
  }
  world.cut(west.hosts);
  world.until("the end of the promises", () => !isEastServing());
  world.network.heal();
  world.until("new promises", () => serves(east, "PRIMARY", 1));
});

test("without the witness, the primary outlasts restarts that do not wait for /readyz", () => {
  const { world, east, witness } = guarded({ eastSize: 3, ttlSeconds: 8 });
  world.kill(witness.hosts);
  world.clock.runFor(8000);
  for (const host of east.hosts) {
    world.kill([host]);
    world.start([host]);
    world.until(
      "a leader",
      () => host.member!.host.isServing && hasAppliedTerm(host.member!.replica),
    );
    // This is long enough to ask another member, and shorter than the wait for a hello.
    world.clock.runFor(900);
  }
  world.until("all members serve", () => serves(east, "PRIMARY", 1));
});

test("the promises of a standby that has restarted count only until they have a gap", () => {
  const { world, east, west, witness, e, w, isEastServing } = guarded();
  world.kill([...witness.hosts, ...west.hosts]);
  world.start(west.hosts);
  world.clock.runFor(6000);
  assert.ok(serves(east, "PRIMARY", 1));
  world.network.block(w.name, e.name);
  world.until("the end of the promises", () => !isEastServing());
  world.network.heal();
  assert.ok(!world.clock.runUntil(isEastServing, 1000), "east serves after the gap");
});

test("a promise binds the command promote at every member of the standby", () => {
  const { calls, west, loseLease } = guarded({ westSize: 3 });
  loseLease();
  for (const host of west.hosts) assert.match(errorOf(calls.promote(host)), /has promised/u);
});

test("a promise binds neither a switch-over nor a forced promotion", () => {
  for (const isForced of [false, true]) {
    const { world, calls, east, e, w, loseLease } = guarded();
    loseLease();
    assert.ok((isForced ? calls.promote(w, { force: true }) : calls.switchover(e)).ok);
    world.until("east follows", () => serves(east, "STANDBY", 2));
  }
});

test("a minority of the primary does not keep the standby from taking over", () => {
  const { world, east, west, loseLease } = guarded({ eastSize: 3 });
  loseLease();
  world.kill(east.hosts.slice(1));
  world.until("the takeover", () => serves(west, "PRIMARY", 2), 10_000);
});

test("a primary with a slow clock stops before the promise ends", () => {
  const { world, east, e, w, loseLease, takeOver } = guarded();
  e.member!.process.setRate(0.81);
  loseLease();
  world.cut(east.hosts);
  takeOver(w);
});

test("a promise that arrives late ends no later", () => {
  const { world, e, w, loseLease, takeOver } = guarded();
  loseLease();
  world.network.block(w.name, e.name);
  world.clock.runFor(2000);
  world.network.block(e.name, w.name);
  world.network.unblock(w.name, e.name);
  takeOver(w);
});

test("a minority of the standby promises nothing", () => {
  const { world, east, west, loseLease, takeOver } = guarded({ westSize: 3 });
  const alone = followerOf(west);
  const others = west.hosts.filter((host) => host !== alone);
  world.cut(others, east.hosts);
  loseLease();
  world.cut(others, [alone]);
  takeOver(others[0]!);
});

test("a standby that is rolled back keeps the promise that it has forgotten", () => {
  const { world, east, west, w, loseLease, takeOver } = guarded();
  const copy = copyOf(world, west);
  loseLease();
  world.cut(east.hosts);
  rollBack(world, west, copy);
  world.start(west.hosts);
  takeOver(w);
});

test("after an election, a member keeps a promise that only the other members had", () => {
  const { world, east, west, loseLease, takeOver } = guarded({ westSize: 3, ttlSeconds: 8 });
  const absent = followerOf(west);
  const others = { ...west, hosts: west.hosts.filter((host) => host !== absent) };
  world.cut([absent]);
  const copy = copyOf(world, others);
  loseLease();
  rollBack(world, others, copy);
  for (const { name } of [...others.hosts, ...east.hosts]) world.network.reset(name, absent.name);
  world.network.heal();
  world.cut(east.hosts);
  world.start(others.hosts);
  takeOver(absent);
});

for (const next of ["west", "north"]) {
  test(`the primary stops without an asynchronous standby, and ${next} takes over`, () => {
    const { world, calls, east, west, north, loseLease, takeOver } = guarded({ hasNorth: true });
    calls.useSynchronous(east, west);
    loseLease();
    world.cut(north.hosts, [...east.hosts, ...west.hosts]);
    if (next === "north") takeOver(north.hosts[0]!);
    else world.until("the takeover", () => serves(west, "PRIMARY", 2), 15_000);
  });
}

test("a standby promises nothing while its swap can still succeed", () => {
  const { world, calls, east, west, witness, isEastServing } = guarded({ westSize: 3 });
  const host = west.hosts.find(isLeader)!;
  world.cut(east.hosts);
  world.until("the end of the lease", () => calls.promote(host, { dryRun: true }).ok);
  host.member!.call(...promotion(), () => {});
  untilAppended(world, host);
  world.network.heal();
  world.cut([host, ...east.hosts], witness.hosts);
  assert.ok(!world.clock.runUntil(isEastServing, 3000), "east serves beside a swap");

  // The primary's new lease changes the record, so that the swap must fail.
  world.network.heal();
  world.cut([host], witness.hosts);
  world.until("the lease", () => serves(east, "PRIMARY", 1));
  world.clock.runFor(1000);
  world.cut(east.hosts);
  world.kill(witness.hosts);
  world.until("the end of the lease", () => !isEastServing());
  world.network.heal();
  world.until("promises", () => serves(east, "PRIMARY", 1));
});

test("a standby that has taken over and was rolled back does not revive the old primary", () => {
  const { world, east, west, witness, e, w, takeOver, isEastServing } = guarded();
  const copy = copyOf(world, west);
  world.cut(east.hosts);
  takeOver(w);
  world.kill(witness.hosts);
  rollBack(world, west, copy);
  world.network.reset(w.name, e.name);
  world.network.heal();
  world.start(west.hosts);
  assert.ok(!world.clock.runUntil(isEastServing, 5000), "the old primary serves");
  assert.match(statusOf(e)!.problem, /west has not promised to wait: .*it has restarted/u);
});

test("a primary that was rolled back does not serve beside a standby that it has forgotten", () => {
  const { world, east, west, e, takeOver, isEastServing } = guarded();
  const copy = copyOf(world, east);
  const south = world.add("south", 1, east);
  world.cut(west.hosts);
  world.start(south.hosts);
  world.until("a second standby", () => serves(south, "STANDBY"));
  rollBack(world, east, copy);
  takeOver(south.hosts[0]!);
  world.network.reset(e.name, west.hosts[0]!.name);
  world.network.heal();
  world.cut([...east.hosts, ...west.hosts]);
  world.start(east.hosts);
  assert.ok(!world.clock.runUntil(isEastServing, 6000), "two primaries serve");
  assert.match(statusOf(e)!.problem, /has not had the lease since it started/u);
});

test("a removed standby need not promise, and cannot take over", () => {
  const { world, calls, east, west, e, w, loseLease } = guarded();
  world.cut(west.hosts, east.hosts);
  assert.ok(remove(calls, e, "west").ok);
  world.clock.runFor(1000);
  loseLease();
  assert.match(errorOf(calls.promote(w)), /the witness does not know this standby/u);
});

test("the primary stops if the witness has not heard of a removal", () => {
  const { world, calls, east, west, e, w, takeOver } = guarded();
  // A standby that has reported lately is not removed.
  world.cut(west.hosts, east.hosts);
  world.clock.runFor(6000);
  world.cut(east.hosts);
  assert.ok(remove(calls, e, "west").ok);
  takeOver(w);
});

test("a copy of the standby cannot take over while the original promises", () => {
  const { world, calls, east, west, w, loseLease } = guarded();
  const { hosts } = addNamesake(world, west, east);
  hosts[0]!.disk = copyOf(world, west).get(w)!;
  world.cut(hosts, east.hosts);
  world.start(hosts);
  loseLease();
  world.clock.runFor(2000);
  assert.match(errorOf(calls.promote(hosts[0]!)), /the witness does not know this standby/u);
});

test("nothing that needs a change of the record happens without the witness", () => {
  const { world, calls, east, west, witness, e } = guarded();
  calls.useSynchronous(east, west);
  world.kill(witness.hosts);
  world.clock.runFor(1000);
  const south = world.add("south", 1, east);
  world.start(south.hosts);
  assert.ok(calls.federation(e, "Configure", modeRequest("")).ok);
  world.clock.runFor(4000);
  assert.equal(stateOf(e)!.shared!.state, pb.SynchronousState.LEAVING, "writes still wait");
  assert.match(statusOf(south.hosts[0]!)!.problem, /no standby can be added or removed/u);
  assert.match(errorOf(remove(calls, e, "west")), /no standby can be added or removed/u);
  assert.match(errorOf(calls.switchover(e)), /witness .*nothing was changed/u);
  calls.put(e, "a", "1");
  world.start(witness.hosts);
  world.until("the new standby", () => serves(south, "STANDBY"));
  world.until("the drop", () => stateOf(e)!.shared!.state === pb.SynchronousState.OFF);
});
