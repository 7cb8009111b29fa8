/** `node scenarios.ts NAME`: one scenario for the chart's entry script. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { assertKept, type Render, type Scenario, voters } from "./cluster-checks.ts";
import { FEATURE_SCENARIOS } from "./feature-scenarios.ts";
import { Pods } from "./pods.ts";
import { READ_REPLICA_SCENARIOS } from "./read-replica-scenarios.ts";
import { plainRelease } from "./releases.ts";
import { VOLUME_SCENARIOS } from "./volume-scenarios.ts";

/** Each scenario starts with three ready pods that hold one key. */
export const SCENARIOS: Record<string, Scenario> = {
  ...VOLUME_SCENARIOS,
  ...READ_REPLICA_SCENARIOS,

  async "the first pod loses its volume while the others are down"(pods, render) {
    const before = await voters(pods, 0);
    await pods.delete(1, 2);
    await pods.destroy(0);
    pods.create(0);
    await pods.logged(0, /skein-1, skein-2 may have data/);
    assert.ok(await pods.probe(0, "/livez"));
    // An upgrade that removes no member does not wait for a quorum.
    await pods.hook(render(3)).done;
    // One member without a quorum is no reason to create a cluster either.
    await pods.delete(0);
    pods.create(1);
    await pods.until("pod 1 to listen", () => pods.probe(1, "/livez"));
    pods.create(0);
    await pods.logged(0, /skein-1, skein-2 may have data/);
    pods.create(2);
    await pods.logged(0, /has run in this pod, but the volume is empty/);
    assert.deepEqual(await voters(pods, 1), before);
    await pods.exec(0, "node config/entry.mts rejoin");
    await pods.ready(0, 1, 2);
    const after = await voters(pods, 0);
    assert.notEqual(after["skein-0"], before["skein-0"]);
    assert.deepEqual(after, { ...before, "skein-0": after["skein-0"] });
    await assertKept(pods, 0);
  },

  async "the cluster shrinks to one member, and grows again on the old volumes"(pods, render) {
    await pods.delete(0);
    const refused = pods.hook(render(2));
    await pods.until("the hook to wait", () => refused.log().includes("skein-0 must be ready"));
    assert.equal(Object.keys(await voters(pods, 1)).length, 3);
    pods.create(0);
    await refused.done;
    await pods.hook(render(1)).done;
    for (const at of [1, 2]) await pods.logged(at, /removed; delete this pod/);
    pods.apply(render(1));
    await pods.delete(1, 2);
    assert.deepEqual(Object.keys(await voters(pods, 0)), ["skein-0"]);

    pods.create(1);
    await pods.logged(1, /beyond `replicas`/);
    await pods.hook(render(3)).done;
    pods.apply(render(3));
    pods.create(2);
    await pods.ready(1, 2);
    assert.equal(Object.keys(await voters(pods, 2)).length, 3);
    assert.match(readdirSync("pod-2/data").join(), /^skein,skein-aside-\w+$/);
    await assertKept(pods, 2);
  },

  async "a dead member is removed first"(pods, render) {
    const ids = await voters(pods, 0);
    // The list is in the order of the ids, so this member would be the last.
    const last = BigInt(`0x${ids["skein-1"]}`) > BigInt(`0x${ids["skein-2"]}`) ? 1 : 2;
    await pods.delete(last);
    const hook = pods.hook(render(1));
    await hook.done;
    assert.match(hook.log(), new RegExp(`removed skein-${last}[^]*removed skein-${3 - last}`));
    await assertKept(pods, 0);
  },

  async "two volumes are lost, and the cluster is restored from a snapshot"(pods, render) {
    await pods.exec(0, "skeinctl snapshot save ../backup.db");
    await pods.destroy(0, 1);
    for (const at of [0, 1]) pods.create(at);
    await pods.logged(0, /and skein-2 may have data/);
    pods.apply(render(3, { bootstrap: false }));
    await pods.logged(0, /`bootstrap` is false/);

    await pods.exec(0, "node config/entry.mts restore ../backup.db");
    await pods.logged(0, /when all volumes are empty, but skein-2 may have data/);
    assert.deepEqual(readdirSync("pod-0/data"), ["skein-restored"]);
    await pods.destroy(2);
    pods.create(2);
    await pods.ready(0, 1, 2);
    assert.equal(Object.keys(await voters(pods, 1)).length, 3);
    await assertKept(pods, 1);
  },

  async "a volume is lost while authentication is enabled"(pods, render) {
    await pods.exec(0, "skeinctl user add root:secret");
    await pods.exec(0, "skeinctl auth enable");
    const { member, ...release } = render(3, { rejoin: ["skein-1"] });
    const login = { ETCDCTL_USER: "root:secret" };
    pods.apply({ ...release, member: { ...member, env: { ...member.env, ...login } } });
    await pods.destroy(1);
    pods.create(1);
    await pods.ready(1);
    assert.equal(Object.keys(await voters(pods, 1)).length, 3);
    await assertKept(pods, 1);
  },

  // With one replica of each shard, a member that is not drained cannot be removed.
  async "a sharded cluster spreads, shrinks, restarts and is restored"(pods, render) {
    const status = () => pods.exec(0, "skeinctl shard status --command-timeout=60s");
    const spread = /^Shards: +3 \(all healthy\)(?:[^]*? up │ +1 │){3}/;
    await pods.until("the shards to spread", async () => spread.test(await status()));
    await pods.until("promotions", () => voters(pods, 0).then(Boolean, () => false));
    await pods.hook(render(1)).done;
    pods.apply(render(1));
    await pods.delete(0, 1, 2);
    pods.create(0);
    await pods.ready(0);
    await assertKept(pods, 0);

    await pods.exec(0, "skeinctl snapshot save ../backup.db");
    await pods.destroy(0);
    pods.apply(render(1, { bootstrap: false }));
    pods.create(0);
    await pods.exec(0, "node config/entry.mts restore ../backup.db");
    await pods.ready(0);
    await assertKept(pods, 0);
    assert.match(await status(), /^Shards: +3 /);
  },
};

async function main(name: string): Promise<void> {
  if (name in FEATURE_SCENARIOS) return FEATURE_SCENARIOS[name]!();
  const layout = { shards: name.includes("sharded") ? 3 : 0, shardReplicas: 1 };
  const render: Render = (replicas, settings) =>
    plainRelease({ replicas, bootstrap: true, ...layout, ...settings });
  const pods = new Pods(render(3));
  for (const at of [0, 1, 2]) pods.create(at);
  await pods.ready(0, 1, 2);
  for (const at of [1, 2]) assert.match(pods.log(at), /joining as a learner/);
  await pods.exec(2, "skeinctl put key kept --command-timeout=60s");
  await pods.until("the helper to be reaped", () => pods.processes(0).length === 2);
  await SCENARIOS[name]!(pods, render);
}

if (import.meta.main) {
  await main(process.argv[2]!);
  // The pods end with the PID namespace.
  process.exit(0);
}
