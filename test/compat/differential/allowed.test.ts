import assert from "node:assert/strict";
import { test } from "node:test";
import { ALLOWANCES, isAllowed, type Outcome } from "./allowed.ts";

const OK = ["code 0", "header:", "  revision: 9"];
const KEYS = Array.from("abcdefghijk");
const kv = (key: string, ...more: string[]): string[] => [
  "kv:",
  `  key: "${key}"`,
  "  version: 1",
  ...more,
];
const range = (keys: string[], ...end: string[]): string[] => [
  ...OK,
  ...keys.flatMap((key) => kv(key)),
  ...end,
];
const SORTED = { call: "RangeStream", fields: { sort_target: 3n } } as const;
const DENIED = 'code 7 "etcdserver: permission denied"';
const VALUE = '  value: "v"';
const LEASE = "  lease: 7";

/** For each allowance in order: a difference that it covers, and changes that make it a bug. */
const CASES: readonly (readonly [Outcome, ...Partial<Outcome>[]])[] = [
  [
    {
      step: { call: "HashKV", fields: {} },
      etcd: [...OK, "hash: 1", "hash_revision: -9223372036854775808"],
      skein: [...OK, "hash: 1", "hash_revision: -9007199254740992"],
    },
    { skein: [...OK, "hash: 2", "hash_revision: -9007199254740992"] },
    { etcd: [...OK, "hash: 1", "hash_revision: -5"] },
  ],
  [
    {
      step: SORTED,
      etcd: range(["b", "b"], "count: 12"),
      skein: range(KEYS, "count: 11"),
      etcdInKeyOrder: range(KEYS, "count: 11"),
    },
    { skein: range(KEYS.with(3, "x"), "count: 11") },
    { skein: range(KEYS.toReversed(), "count: 11") },
    { skein: range(KEYS, "count: 13") },
  ],
  [
    {
      step: SORTED,
      etcd: range(["b"], "more: true", "count: 2"),
      skein: range(["b"], "more: true", "count: 3"),
      etcdInKeyOrder: range(["a"], "more: true", "count: 3"),
    },
    { skein: range(["a"], "more: true", "count: 3") },
    { skein: range(["b"], "more: true", "count: 4") },
  ],
  [
    {
      step: { call: "Hash", fields: {} },
      etcd: [...OK, "hash: 1"],
      skein: [...OK, "hash: 2"],
      etcdMayHaveLost: true,
    },
    { etcdMayHaveLost: false },
    { skein: [...OK.with(2, "  revision: 8"), "hash: 2"] },
  ],
  [
    {
      step: { call: "LeaseTimeToLive", fields: { id: 1n } },
      etcd: [...OK, "ttl: 3600", "granted: 3600"],
      skein: [...OK, "ttl: 3595", "granted: 3600"],
      leaseAgeS: 5,
    },
    { skein: [...OK, "ttl: 1", "granted: 3600"] },
    { skein: [...OK, "ttl: 3590", "granted: 3600"] },
    { step: { call: "LeaseTimeToLive", fields: { id: 99n } } },
  ],
  [
    {
      step: { call: "Put", fields: {}, caller: "ann" },
      etcd: ['code 13 "grpc: error"'],
      skein: [DENIED],
    },
    { skein: OK },
    { etcd: OK },
  ],
  [
    {
      step: { call: "Range", fields: { keys_only: true } },
      etcd: range(["a"]),
      skein: range(["a"], LEASE),
      etcdWithValues: range(["a"], VALUE, LEASE),
    },
    { skein: range(["a"], "  lease: 8") },
    { skein: range(["a"], VALUE, LEASE) },
  ],
  [
    {
      step: { call: "Txn", fields: { success: [{ range: { keys_only: true } }] } },
      etcd: range(["a"]),
      skein: range(["a"], LEASE),
    },
    { skein: range(["b"], LEASE) },
    { etcd: range(["a"], "  lease: 8") },
    { etcd: range(["a"], VALUE), skein: range(["a"], VALUE, LEASE) },
    { step: { call: "Txn", fields: {} } },
  ],
];

for (const [at, { reason, covers }] of ALLOWANCES.entries()) {
  test(`wrong answers are not covered by: ${reason.slice(0, 60)}`, () => {
    const [covered, ...changes] = CASES[at] ?? assert.fail("this allowance needs a case");
    assert.ok(covers(covered) && changes.length > 0);
    for (const [number, change] of changes.entries()) {
      assert.equal(isAllowed({ ...covered, ...change }), false, `change ${number}`);
    }
  });
}
