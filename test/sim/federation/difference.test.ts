// A standby whose data differs from the primary's, or among its own members.

import assert from "node:assert/strict";
import { test } from "node:test";
import { newSpan } from "../../../src/base/span.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { decodePromoteResponse, SynchronousState } from "../../../src/proto/gen/skeinpb.ts";
import { raiseCorrupt } from "../../../src/replica/corruption/monitor.ts";
import { decoded, errorOf, getRequest, putRequest } from "./calls.ts";
import { copyOf, readFile, rollBack } from "./directories.ts";
import { started } from "./setup.ts";
import { type Host, serves, statusOf } from "./world.ts";

type Sites = ReturnType<typeof started>;

const DATABASE = "data/member/snap/db";
const EMPTY = new Uint8Array(0);

function synchronous(setup: Parameters<typeof started>[0] = {}): Sites {
  const sites = started(setup);
  sites.calls.useWitness(sites.east, sites.witness);
  sites.calls.useSynchronous(sites.east, sites.west);
  return sites;
}

function refusalsOf({ member }: Host): string[] {
  return member!.dispatcher.refusals().map(({ name }) => name);
}

/** Every signal must show the reason of the standby's `hosts`, and the primary must go on. */
function assertDistrusted(sites: Sites, hosts: Host[], name: string, cause: RegExp): void {
  const { world, calls, east, e } = sites;
  world.until(name, () => hosts.every((host) => refusalsOf(host).includes(name)));
  world.clock.runFor(3000);
  for (const host of [...hosts, ...east.hosts]) {
    const { serving, problem, synchronousState } = statusOf(host)!;
    assert.equal(serving, host.cluster === east, host.name);
    assert.match(problem, cause, host.name);
    assert.equal(synchronousState, SynchronousState.UNCONFIRMED, host.name);
  }
  assert.ok(!calls.call(hosts[0]!, "Range", getRequest("seeded")).ok);
  assert.match(errorOf(calls.switchover(e)), /cannot take over: .*nothing was changed/u);
  calls.put(e, "after", "1");
}

function assertRejoins({ world, calls, east, west, e, w }: Sites): void {
  assert.ok(calls.federation(w, "Rejoin", EMPTY).ok);
  const isActive = (): boolean => statusOf(e)!.synchronousState === SynchronousState.ACTIVE;
  world.until("a new seed", () => serves(west, "STANDBY") && isActive());
  world.clock.runFor(1000);
  for (const host of west.hosts) assert.equal(calls.hash(host), calls.hash(e), host.name);
  assert.ok(calls.switchover(e).ok);
  world.until("the old primary", () => serves(east, "STANDBY"));
  calls.put(e, "last", "1");
}

/** Writes to a member's store past its log, as etcd does if it runs on the member's directory. */
function writeBesideLog({ member }: Host): void {
  const { store } = member!.replica;
  store.begin();
  store.put(newSpan(utf8("seeded")), newSpan(utf8("etcd")), 0n);
  store.end();
}

test("a standby with a changed value says so until it has seeded again", () => {
  const sites = synchronous({ size: 3, standbyConfig: { corruptCheckTimeMs: 4000 } });
  const { world, calls, west, e, w } = sites;
  calls.put(e, "account", "balance=1000");
  world.clock.runFor(2000);
  world.kill([w], "kill");
  const database = readFile(w.disk, DATABASE);
  const file = w.disk.openSync(DATABASE, { write: true });
  for (let at = -1; (at = database.indexOf("balance=1000", at + 1)) >= 0;)
    w.disk.writeSync(file, utf8("balance=0000"), at);
  w.disk.closeSync(file);
  w.disk.unlinkSync("data/member/db.sums");
  west.config = { ...west.config, selfRepair: "off" };
  world.kill(west.hosts, "kill");
  world.start(west.hosts);
  assertDistrusted(sites, west.hosts, "STANDBY_DIFFERS", /the data of member west2 differs/u);
  assertRejoins(sites);
});

test("a standby whose majority was rolled back says so while the intact member runs", () => {
  const sites = synchronous({ size: 3 });
  const { world, calls, west, e } = sites;
  const [intact, ...others] = west.hosts as [Host, Host, Host];
  const majority = { ...west, hosts: others };
  const copy = copyOf(world, west);
  for (let count = 0; count < 50; count += 1) calls.put(e, "key", "1");
  world.clock.runFor(3000);
  world.kill([intact]);
  rollBack(world, majority, copy);
  world.start(others);
  world.until("the majority", () => serves(majority, "STANDBY"));
  world.start([intact]);
  assertDistrusted(sites, others, "MAY_LACK_WRITES", /a member with another history/u);
  world.kill([intact]);
  world.until("no problem", () => serves(majority, "STANDBY") && statusOf(e)!.problem === "");
});

// This happens if etcd 3.4 runs on a standby's directory, because it ignores the settings record.
test("a standby with another revision says so, and reports its own writes at the seed", () => {
  const sites = synchronous();
  const { world, calls, west, w } = sites;
  world.clock.runFor(2000);
  writeBesideLog(w);
  const cause = /had revision 3 where the primary had revision 2/u;
  assertDistrusted(sites, [w], "STANDBY_DIFFERS", cause);
  assert.match(errorOf(calls.call(w, "Put", putRequest("key", "1"))), cause);
  world.kill(west.hosts);
  world.start(west.hosts);
  assertDistrusted(sites, [w], "STANDBY_DIFFERS", cause);
  assertRejoins(sites);
  const [report] = statusOf(w)!.reports;
  assert.match(String(readFile(w.disk, report!.path)), /"afterRevision":2,[^]*"revision":3/u);
});

test("only an operator promotes a standby that differs, and never as lossless", () => {
  const { world, calls, east, west, w } = synchronous();
  writeBesideLog(w);
  world.until("the difference", () => !statusOf(w)!.serving);
  world.kill(east.hosts);
  world.clock.runFor(30_000);
  assert.equal(statusOf(w)!.epoch, 1);
  const { lossless, warnings } = decoded(calls.promote(w), decodePromoteResponse);
  assert.equal(lossless, false);
  assert.match(warnings.join("\n"), /data may be wrong/u);
  world.until("a primary", () => serves(west, "PRIMARY", 2));
});

test("no cluster says that it serves while the alarm CORRUPT is raised", () => {
  const { world, e, w } = started();
  const { platform, replica } = e.member!;
  raiseCorrupt(platform.logger, replica.service, replica.start.memberId, "a test");
  world.clock.runFor(1000);
  for (const host of [e, w]) {
    assert.equal(statusOf(host)!.serving, false);
    assert.match(statusOf(host)!.problem, /alarm CORRUPT/u);
  }
});
