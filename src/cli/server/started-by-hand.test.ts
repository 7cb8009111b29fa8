import assert from "node:assert/strict";
import { test } from "node:test";
import { isStartedByHand, type Launch } from "./started-by-hand.ts";

const TYPED: Launch = { name: "skein", args: [], env: {}, isTerminal: true };

test("skein without settings in a terminal was started by hand", () => {
  assert.ok(isStartedByHand(TYPED));
  assert.ok(isStartedByHand({ ...TYPED, env: { ETCDCTL_API: "3" } }), "a variable of the client");
});

test("any other start keeps etcd's log", () => {
  assert.ok(!isStartedByHand({ ...TYPED, name: "etcd" }), "etcd's name");
  assert.ok(!isStartedByHand({ ...TYPED, isTerminal: false }), "a pipe");
  assert.ok(!isStartedByHand({ ...TYPED, args: ["--name=a"] }), "an argument");
  assert.ok(!isStartedByHand({ ...TYPED, env: { ETCD_NAME: "a" } }), "a variable of the server");
});
