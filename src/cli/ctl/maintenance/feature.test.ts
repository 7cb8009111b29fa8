import assert from "node:assert/strict";
import { test } from "node:test";
import type { MemberFeatures } from "../../../client/index.ts";
import { disable } from "./feature.ts";

const READY = {
  id: 1n,
  name: "a",
  reachable: true,
  capabilities: [],
  enabled: [],
  keepsEtcdOut: false,
};

/** Disables the feature `f`. In each round, member b gives the next of `answers`. */
function run(answers: Partial<MemberFeatures>[], timeoutMs: number): Promise<void> {
  const settings: Parameters<typeof disable>[0] = {
    featureDisable: () => Promise.resolve(undefined as never),
    memberFeatures: () => Promise.resolve([READY, { ...READY, name: "b", ...answers.shift() }]),
  };
  return disable(settings, "f", { timeoutMs });
}

test("feature disable waits until each member admits etcd", async () => {
  const answers = [{ enabled: ["f"], keepsEtcdOut: true }, { keepsEtcdOut: true }, {}];
  await run(answers, Infinity);
  assert.equal(answers.length, 0);
});

test("feature disable names a member that has not confirmed it", async () => {
  await assert.rejects(run([{ keepsEtcdOut: true }], 0), /data directory of b\./u);
  await assert.rejects(run([{ reachable: false }], 0), /data directory of b\./u);
});

test("feature disable does not wait while another feature keeps etcd out", async () => {
  await run([{ enabled: ["other"], keepsEtcdOut: true }], 0);
});
