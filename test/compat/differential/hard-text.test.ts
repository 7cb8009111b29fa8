// Hard text as keys, values, names and passwords gets etcd's answers, by gRPC and by the gateway.

import assert from "node:assert/strict";
import { test } from "node:test";
import { latin1 } from "../../../src/base/testing/bytes.ts";
import {
  around,
  BROKEN_WORDS,
  HARD_TEXT,
  HARD_WORDS,
  isValidText,
} from "../../../src/base/testing/hard-text.ts";
import { needOracle } from "../oracles/oracles.ts";
import { Pair, printDifference } from "./pair.ts";
import { ROOT_LOGIN } from "./programs/auth.ts";
import type { Step } from "./steps.ts";

const ALL_KEYS = { key: Uint8Array.of(0), range_end: Uint8Array.of(0) };
const inJson = (step: Step): Step => ({ ...step, viaGateway: true });

/** Writes by one way, and reads by both. */
function keySteps(write: (step: Step) => Step): Step[] {
  const keys = HARD_TEXT.map((bytes) => latin1(around(bytes)));
  return [
    ...keys.map((key) => write({ call: "Put", fields: { key, value: key } })),
    { call: "Range", fields: ALL_KEYS },
    inJson({ call: "Range", fields: ALL_KEYS }),
    write({ call: "DeleteRange", fields: { ...ALL_KEYS, prev_kv: true } }),
  ];
}

/** A name that is created by one way exists for the other. JSON cannot carry an invalid one. */
function roleSteps(bytes: string): Step[] {
  const step: Step = { call: "RoleAdd", fields: { name: latin1(around(bytes)) } };
  return isValidText(bytes) ? [inJson(step), step] : [step];
}

function userSteps(call: "UserAdd" | "Authenticate", bytes: string): Step[] {
  const word = latin1(around(bytes));
  const steps: Step[] = [
    { call, fields: { name: word, password: word } },
    { call, fields: { name: latin1(around(HARD_WORDS[0])), password: word } },
  ];
  return isValidText(bytes) ? [...steps.map(inJson), ...steps] : steps;
}

test("hard text gets etcd's answers", { timeout: 600_000 }, async (t) => {
  if (needOracle(t, "etcd", "3.7") === undefined) return;
  const pair = await Pair.start();
  t.after(() => pair.stop());
  const words = [...HARD_WORDS, ...BROKEN_WORDS];
  const steps: Step[] = [
    ...keySteps((step) => step),
    ...keySteps(inJson),
    ...HARD_TEXT.flatMap(roleSteps),
    ...words.flatMap((bytes) => userSteps("UserAdd", bytes)),
    ...(["RoleList", "UserList"] as const).flatMap((call) => [
      { call, fields: {} },
      inJson({ call, fields: {} }),
    ]),
    { call: "UserAdd", fields: ROOT_LOGIN },
    { call: "UserGrantRole", fields: { name: ROOT_LOGIN.name, role: ROOT_LOGIN.name } },
    { call: "AuthEnable", fields: {} },
    ...words.flatMap((bytes) => userSteps("Authenticate", bytes)),
  ];
  const result = await pair.run(steps);
  if (result.difference !== null) assert.fail(printDifference(result.difference).join("\n"));
  assert.equal(result.steps, steps.length);
});
