import assert from "node:assert/strict";
import { test } from "node:test";
import { createAlarmRequest } from "../../proto/gen/etcdserverpb.ts";
import { createDifference } from "../../proto/gen/federationpb.ts";
import { AlarmType } from "../../state/membership/alarms.ts";
import { entryOf, federation, type TestSite } from "../testing/test-site.ts";
import { differenceOf, doubtOf, recordAlarm } from "./difference.ts";

/** A member of `site`, whose cluster has the member 7 with the name `seven`. */
function memberOf(site: TestSite) {
  const context = site.context();
  const refusals = () => [{ message: "another history" }];
  const forks = { mayLackWrites: false, isOutnumbered: false, refusals };
  const membership = new Map([[7n, { name: "seven" }]]);
  Object.assign(context.host, { forks, membership });
  const raise = (alarm: number, memberID = 7n): void => {
    const value = { ...createAlarmRequest(), alarm, memberID };
    recordAlarm(context, entryOf({ case: "alarm", value }));
  };
  return { context, forks, raise };
}

test("a standby records its first alarm CORRUPT, and no other alarm", () => {
  const { west } = federation();
  const { context, raise } = memberOf(west);
  raise(AlarmType.noSpace);
  assert.equal(doubtOf(context), "");
  raise(AlarmType.corrupt);
  assert.match(doubtOf(context), /member seven differs.*federation rejoin/u);
  const { length } = west.log;
  raise(AlarmType.corrupt);
  assert.equal(west.log.length, length);
  west.control({ case: "difference", value: { ...createDifference(), isRejoining: true } });
  assert.match(differenceOf(context), /waits for a seed/u);
});

test("an alarm that names no member is recorded too", () => {
  const { context, raise } = memberOf(federation().west);
  raise(AlarmType.corrupt, 0n);
  assert.match(differenceOf(context), /the data of a member differs/u);
});

test("another Raft history is a doubt only while it runs, and only at a standby", () => {
  const { east, west } = federation();
  const { context, forks, raise } = memberOf(west);
  forks.mayLackWrites = true;
  raise(AlarmType.corrupt);
  assert.equal(doubtOf(context), "another history");
  forks.isOutnumbered = true;
  assert.equal(doubtOf(context), "");
  const primary = memberOf(east);
  primary.forks.mayLackWrites = true;
  assert.equal(doubtOf(primary.context), "");
});
