import assert from "node:assert/strict";
import { test } from "node:test";
import { Alarms, AlarmType } from "../../state/membership/alarms.ts";
import { logFormerAlarms } from "./former-alarms.ts";

test("only the alarm of a former member is logged with the advice to disarm it", () => {
  const alarms = new Alarms();
  for (const id of [0n, 1n, 0xabn]) alarms.activate(id, AlarmType.corrupt);
  const logged: unknown[] = [];
  logFormerAlarms({ log: (_, __, fields) => logged.push(fields?.["member-id"]) }, alarms, [
    { id: 1n },
  ]);
  assert.deepEqual(logged, ["ab"]);
});
