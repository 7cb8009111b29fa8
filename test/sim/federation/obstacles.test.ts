// A standby that follows well, and could not serve writes as the primary.

import assert from "node:assert/strict";
import { test } from "node:test";
import { STORAGE_POLL_MS } from "../../../src/federation/admin/obstacles.ts";
import { encodeAlarmRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { decodePromoteResponse } from "../../../src/proto/gen/skeinpb.ts";
import { decoded, errorOf } from "./calls.ts";
import { started } from "./setup.ts";
import { type Host, serves, stateOf, statusOf } from "./world.ts";

const QUOTA_BYTES = 500_000;
const OVER_QUOTA = /cannot take over: the database of member west\d has reached its quota/u;

function overQuota() {
  const sites = started({ standbyConfig: { quotaBackendBytes: QUOTA_BYTES } });
  const { world, calls, e, w } = sites;
  assert.equal(statusOf(w)!.problem, "");
  calls.put(e, "large", "x".repeat(2 * QUOTA_BYTES));
  world.clock.runFor(3000);
  return sites;
}

test("a standby over its quota says so and refuses a switch-over, but follows and forwards", () => {
  const { calls, east, west, e, w } = overQuota();
  for (const host of [e, w]) {
    assert.match(statusOf(host)!.problem, OVER_QUOTA);
    assert.match(errorOf(calls.switchover(host)), OVER_QUOTA);
  }
  assert.ok(serves(east, "PRIMARY", 1));
  assert.ok(serves(west, "STANDBY", 1));
  calls.put(w, "forwarded", "1");
  assert.equal(calls.get(w, "forwarded"), "1");
});

test("the status names the alarm NOSPACE", () => {
  const { calls, e } = started();
  const alarm = encodeAlarmRequestToBytes({ action: 1, memberID: 1n, alarm: 1 });
  assert.ok(calls.call(e, "Maintenance/Alarm", alarm).ok);
  assert.match(statusOf(e)!.problem, /NOSPACE/u);
});

test("with a larger quota, the problem ends and the switch-over works", () => {
  const { world, calls, west, e, w } = overQuota();
  world.kill(west.hosts, "kill");
  west.config = { ...west.config, quotaBackendBytes: 100 * QUOTA_BYTES };
  world.start(west.hosts);
  world.until("no problem", () => serves(west, "STANDBY") && statusOf(e)!.problem === "");
  assert.equal(statusOf(w)!.problem, "");
  assert.ok(calls.switchover(e).ok);
  calls.put(w, "after", "1");
});

test("a standby over its quota can be promoted, with a warning", () => {
  const { world, calls, east, west, w } = overQuota();
  world.kill(east.hosts);
  const { warnings } = decoded(calls.promote(w), decodePromoteResponse);
  assert.match(warnings.join("\n"), /will be refused: the database .* has reached its quota/u);
  world.until("a primary", () => serves(west, "PRIMARY", 2));
  assert.equal(calls.get(w, "seeded"), "1");
});

test("a standby over its quota takes over by itself when the primary is lost", () => {
  const { world, calls, east, west, witness, w } = overQuota();
  calls.useWitness(east, witness);
  world.kill(east.hosts);
  world.until("a fail-over", () => serves(west, "PRIMARY", 2));
  assert.equal(calls.get(w, "seeded"), "1");
});

test("a switch-over is refused for the full disk of any one member of the standby", (t) => {
  const { calls, east, west, e } = started({ size: 3 });
  for (const { name, member } of west.hosts) {
    const isShort = t.mock.getter(member!.replica.storage.quota.disk, "isShort", () => true);
    assert.match(errorOf(calls.switchover(e)), new RegExp(`disk of member ${name} is almost`, "u"));
    isShort.mock.restore();
  }
  assert.ok(serves(east, "PRIMARY", 1));
});

for (const cause of ["quota", "disk"]) {
  test(`every member of a standby reports the full ${cause} of another, also to promote`, (t) => {
    const { world, calls, east, west, e } = started({ size: 3 });
    const [first, , last] = west.hosts as [Host, Host, Host];
    if (cause === "disk") {
      t.mock.getter(last.member!.replica.storage.quota.disk, "isShort", () => true);
    } else {
      world.kill([last], "kill");
      west.config = { ...west.config, quotaBackendBytes: QUOTA_BYTES };
      world.start([last]);
      calls.put(e, "large", "x".repeat(2 * QUOTA_BYTES));
    }
    world.clock.runFor(3 * STORAGE_POLL_MS);
    const obstacle = /of member west2 (has reached its quota|is almost full)/u;
    for (const host of [...east.hosts, ...west.hosts]) {
      assert.match(statusOf(host)!.problem, obstacle, host.name);
    }
    world.kill(east.hosts);
    const { warnings } = decoded(calls.promote(first), decodePromoteResponse);
    assert.match(warnings.join("\n"), obstacle);
  });
}

test("a member of the standby that is down does not prevent a switch-over", () => {
  const { world, calls, west, e } = started({ size: 3 });
  world.cut([west.hosts.find(({ member }) => !member!.replica.group.isLeader)!]);
  assert.ok(calls.switchover(e).ok);
  assert.equal(stateOf(e)!.isPrimary, false);
});

test("a switch-over is refused if the standby cannot reach the witness", () => {
  const { world, calls, east, west, witness, e } = started();
  calls.useWitness(east, witness);
  world.cut(west.hosts, witness.hosts);
  world.until("the problem", () => /west cannot take over: witness/u.test(statusOf(e)!.problem));
  assert.match(errorOf(calls.switchover(e)), /cannot take over: witness .*nothing was changed/u);
  calls.put(e, "after", "1");
});

test("a switch-over is refused if the witness has only just fallen silent", () => {
  const { world, calls, east, witness, e } = started();
  calls.useWitness(east, witness);
  world.clock.runFor(2000);
  world.stall(witness.hosts);
  assert.match(errorOf(calls.switchover(e)), /cannot take over: witness .*nothing was changed/u);
  calls.put(e, "after", "1");
});
