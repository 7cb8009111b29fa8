/** Scenarios for read replicas, beside voters that join, leave, and lose their volumes. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { assertKept, type Scenario } from "./cluster-checks.ts";
import { peerUrlOf, Pods, READ_REPLICAS } from "./pods.ts";
import { helmRelease } from "./releases.ts";

const [R0, R1, R2] = READ_REPLICAS;
const PATIENT = "--command-timeout=60s";

function withReplicas(count: number, settings: object = {}): object {
  return { readReplicas: { name: "skein-read", count }, ...settings };
}

/** The ids of the members by the names of their pods. A learner's name ends with a star. */
async function membersOf(pods: Pods): Promise<Record<string, string>> {
  const list = await pods.exec(0, `skeinctl member list --consistency=l ${PATIENT}`);
  const entries = list.split("\n").map((line) => {
    const [id, , , url, , isLearner] = line.split(", ");
    const pod = new URL(url!).hostname.split(".")[0]!.replace("skein-", "");
    return [isLearner === "true" ? `${pod}*` : pod, id!.trim()];
  });
  return Object.fromEntries(entries) as Record<string, string>;
}

async function namesOf(pods: Pods): Promise<string> {
  return Object.keys(await membersOf(pods))
    .toSorted()
    .join(" ");
}

/** As the scenarios of scenarios.ts, each starts with three ready pods that hold one key. */
export const READ_REPLICA_SCENARIOS: Record<string, Scenario> = {
  async "read replicas join beside a new voter and one that rejoins"(pods, render) {
    // The third read replica was added, and has never started.
    const add = `skeinctl member add r --learner --peer-urls=${peerUrlOf(R2)}`;
    await pods.until("its addition", () => pods.exec(0, add).then(Boolean, () => false));
    pods.apply(render(4, withReplicas(3, { rejoin: ["skein-1"] })));
    await pods.destroy(1);
    const joining = [R1, R0, 3, 1];
    for (const at of joining) pods.create(at);
    await pods.ready(...joining);
    assert.equal(await namesOf(pods), "0 1 2 3 read-0* read-1* read-2*");
    for (const at of joining) {
      assert.equal(pods.log(at).match(/joining as a learner/g)!.length, 1, `joins of pod ${at}`);
    }
    await assertKept(pods, R1);

    const smaller = render(3, withReplicas(1));
    await pods.hook(smaller).done;
    assert.equal(await namesOf(pods), "0 1 2 read-0* read-1* read-2*");
    pods.apply(smaller);
    await pods.delete(3, R1);
    await pods.hook(smaller).done;
    assert.equal(await namesOf(pods), "0 1 2 read-0*");
  },

  async "read replicas return to empty and to old volumes, and leave no member"(pods, render) {
    pods.apply(render(3, withReplicas(2)));
    for (const at of [R0, R1]) pods.create(at);
    await pods.ready(R0, R1);
    const before = await membersOf(pods);
    await pods.destroy(R0);
    await pods.delete(R1);
    await pods.exec(0, `skeinctl put other written ${PATIENT}`);
    for (const at of [R0, R1]) pods.create(at);
    await pods.ready(R0, R1);
    const after = await membersOf(pods);
    assert.notEqual(after["read-0*"], before["read-0*"]);
    assert.deepEqual(after, { ...before, "read-0*": after["read-0*"] });

    pods.apply(render(3));
    await pods.delete(R0, R1);
    await pods.hook(render(3)).done;
    assert.equal(await namesOf(pods), "0 1 2");
    pods.create(R0);
    await pods.logged(R0, /beyond `readReplicas`/);
    pods.apply(render(3, withReplicas(2)));
    pods.create(R1);
    await pods.ready(R0, R1);
    assert.match(readdirSync(`pod-${R1}/data`).join(), /^skein,skein-aside-\w+$/);
    await assertKept(pods, R1);

    // No hook runs at an uninstallation, or at the installation without read replicas after it.
    await pods.delete(0, 1, 2, R0, R1);
    pods.apply(render(3));
    for (const at of [0, 1, 2]) pods.create(at);
    await pods.ready(0, 1, 2);
    await pods.until("the removals", async () => (await namesOf(pods)) === "0 1 2");
  },

  async "a read replica with the last copy prevents an empty cluster"(pods, render) {
    pods.apply(render(3, withReplicas(1)));
    pods.create(R0);
    await pods.ready(R0);
    await pods.exec(0, "skeinctl snapshot save ../backup.db");
    await pods.destroy(0, 1, 2);
    for (const at of [0, 1, 2]) pods.create(at);
    await pods.logged(0, /and skein-read-0 may have data/);
    await pods.delete(R0);
    pods.create(R0);
    await pods.logged(R0, /no voter has a quorum/);
    await assert.rejects(pods.exec(R0, "node config/entry.mts set-aside"), /keeps its member/);

    await pods.exec(0, "node config/entry.mts restore ../backup.db");
    await pods.logged(0, /for pod in skein-read-0; do/);
    await pods.exec(R0, "node config/entry.mts set-aside");
    await pods.ready(0, 1, 2, R0);
    assert.equal(await namesOf(pods), "0 1 2 read-0*");
    await assertKept(pods, R0);
  },
};

/** A scenario for feature-scenarios.ts, which needs Helm. */
export async function switchOnReadReplicas(): Promise<void> {
  const app = { name: "app", permissions: [{ prefix: "app/", access: "read" }] };
  const values = {
    replicas: 1,
    bootstrap: true,
    shards: 0,
    shardReplicas: 3,
    auth: { enabled: true, users: [app] },
    encryption: { keySecret: "data-key" },
    extraVolumes: [{ name: "app", secret: { secretName: "skein-user-app-tls" } }],
    extraVolumeMounts: [{ name: "app", mountPath: "/skein/tls/app" }],
  };
  const release = helmRelease({ ...values, readReplicas: 1 });
  const pods = new Pods(release);
  // An older chart has started its voters with this limit.
  pods.apply(helmRelease({ ...values, extraArgs: ["--max-learners=1"] }));
  pods.create(0);
  await pods.logged(0, /the users are up to date/);
  await pods.exec(0, `skeinctl put app/key value ${PATIENT}`);
  pods.apply(release);
  pods.create(R0);
  await pods.logged(R0, /skein-0 must run with --max-learners=\d+ first/);
  await pods.delete(0);
  pods.create(0);
  await pods.ready(0, R0);
  const asApp = (line: string) =>
    pods.exec(R0, `skeinctl ${line} ${PATIENT}`, {
      ETCDCTL_CERT: "tls/app/tls.crt",
      ETCDCTL_KEY: "tls/app/tls.key",
    });
  assert.equal(await asApp("get app/key"), "app/key\nvalue");
  await assert.rejects(asApp("get other"), /permission denied/);
  assert.equal(await namesOf(pods), "0 read-0*");
}

/** The same kind of scenario. The certificates are those of a release without read replicas. */
export async function joinWithOldCertificates(): Promise<void> {
  const values = { replicas: 1, bootstrap: true, shards: 0, shardReplicas: 3 };
  const pods = new Pods(helmRelease(values));
  pods.apply(helmRelease({ ...values, readReplicas: 1 }));
  for (const at of [0, R0]) pods.create(at);
  await pods.logged(R0, /the server certificate needs the name \*\.skein-read-peers\.default\./);
  assert.equal(await namesOf(pods), "0");
}
