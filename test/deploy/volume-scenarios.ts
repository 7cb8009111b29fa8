/** Scenarios for volumes that the chart did not fill, and for restores over existing data. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chmodSync, existsSync, globSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { oraclePath } from "../compat/oracles/oracles.ts";
import { assertKept, type Scenario, voters } from "./cluster-checks.ts";
import { hostOf, type Pods, type Release } from "./pods.ts";

const UNKNOWN = /files that the chart does not know: notes\.txt\./;

const entry = (pods: Pods, at: number, line: string) =>
  pods.exec(at, `node config/entry.mts ${line}`);

function createWithUnknownFile(pods: Pods, at: number): void {
  mkdirSync(`pod-${at}/data/lost+found`, { recursive: true });
  writeFileSync(`pod-${at}/data/notes.txt`, "someone's");
  pods.create(at);
}

function withEnv({ member, ...release }: Release, env: Record<string, string>): Release {
  return { ...release, member: { ...member, env: { ...member.env, ...env } } };
}

/** Leaves a directory of real etcd, whose last write is only in the WAL. */
async function crashEtcd(pods: Pods, dataDir: string): Promise<void> {
  const url = "http://127.0.0.1:3379";
  const etcd = spawn(oraclePath("etcd", "3.5")!, [
    `--data-dir=${dataDir}`,
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${url}`,
    "--listen-peer-urls=http://127.0.0.1:3380",
    "--backend-batch-interval=1h",
  ]);
  const isHealthy = async () => (await fetch(`${url}/health`).catch(() => null))?.ok === true;
  await pods.until("etcd", isHealthy);
  for (const line of ["user add root:old", "auth enable", "--user=root:old put key kept"]) {
    execFileSync(oraclePath("etcdctl", "3.5")!, [`--endpoints=${url}`, ...line.split(" ")]);
  }
  etcd.kill("SIGKILL");
  await once(etcd, "exit");
}

/** As the scenarios of scenarios.ts, each starts with three ready pods that hold one key. */
export const VOLUME_SCENARIOS: Record<string, Scenario> = {
  // The member list of the first ready pod proves nothing: its volume may be old or foreign.
  async "a pod with a foreign volume does not serve, and holds up no other pod"(pods) {
    await pods.exec(1, "skeinctl snapshot save ../backup.db");
    await pods.destroy(0);
    mkdirSync("pod-0/data", { recursive: true });
    const url = `http://${hostOf(0)}:2380`;
    await pods.exec(
      1,
      "skeinutl snapshot restore ../backup.db --data-dir=../pod-0/data/skein --name=skein-0 " +
        `--initial-cluster=skein-0=${url} --initial-advertise-peer-urls=${url}`,
    );
    await pods.exec(1, "skeinctl put later kept --command-timeout=60s");
    const assertWaits = async (reason: RegExp): Promise<void> => {
      await pods.until(
        "a decision",
        () => /ready to serve/.test(pods.log(0)) || reason.test(pods.log(0)),
      );
      assert.doesNotMatch(pods.log(0), /starting an etcd server/);
    };
    // After a full outage, the foreign pod comes first, and would have a quorum of its own.
    await pods.delete(1, 2);
    pods.create(0);
    await assertWaits(/skein-1, skein-2 may have another one/);
    for (const at of [1, 2]) pods.create(at);
    await pods.ready(1, 2);
    await assertWaits(/this release has had another cluster/);
    await pods.delete(1);
    pods.create(1);
    await pods.ready(1);
    assert.equal(await pods.exec(1, "skeinctl get later --command-timeout=60s"), "later\nkept");
    assert.deepEqual(globSync("pod-*/data/skein-aside-*"), []);
    await assertWaits(/this release has had another cluster/);

    await entry(pods, 0, "set-aside");
    await entry(pods, 0, "rejoin");
    await pods.ready(0);
    assert.equal(await pods.exec(0, "skeinctl get later --command-timeout=60s"), "later\nkept");
  },

  async "no pod joins or rejoins on a volume with unknown files"(pods, render) {
    const before = await voters(pods, 0);
    pods.apply(render(4, { rejoin: ["skein-1"] }));
    await pods.destroy(1);
    for (const at of [1, 3]) createWithUnknownFile(pods, at);
    for (const at of [1, 3]) await pods.logged(at, UNKNOWN);
    await assert.rejects(entry(pods, 1, "rejoin"), UNKNOWN);
    assert.deepEqual(await voters(pods, 0), before);
    assert.ok(await pods.probe(1, "/livez"));

    await entry(pods, 1, "set-aside");
    await pods.ready(1);
    await assertKept(pods, 1);
    assert.equal(globSync("pod-1/data/skein-aside-*/notes.txt").length, 1);
    assert.deepEqual(readdirSync("pod-3/data"), ["lost+found", "notes.txt"]);
  },

  async "no cluster starts beside unknown files"(pods, render) {
    await pods.exec(0, "skeinctl snapshot save ../backup.db");
    await pods.destroy(0, 1, 2);
    for (const at of [0, 2]) createWithUnknownFile(pods, at);
    pods.create(1);
    await pods.logged(0, UNKNOWN);
    await assert.rejects(entry(pods, 0, "bootstrap"), UNKNOWN);
    await entry(pods, 0, "set-aside");
    await pods.logged(0, /and skein-2 may have data/);
    await assert.rejects(entry(pods, 0, "bootstrap"), /skein-2 may have data/);

    // Another chart's snapshots show that a cluster has existed.
    mkdirSync("backups");
    writeFileSync("backups/notes.txt", "someone's");
    pods.apply(render(3, { backupTo: "../backups" }));
    await entry(pods, 2, "set-aside");
    await pods.logged(0, /backups has files that the chart does not know: notes\.txt/);

    await pods.destroy(2);
    createWithUnknownFile(pods, 2);
    await pods.logged(2, UNKNOWN);
    await pods.delete(0);
    pods.apply(render(3, { restore: ["../backup.db"] }));
    pods.create(0);
    await pods.logged(0, /skein-2 may have data/);
    assert.ok(!existsSync("pod-0/data/skein"));
    await entry(pods, 2, "set-aside");
    await pods.ready(0, 1, 2);
    await assertKept(pods, 2);
  },

  async "running members give way only to a restore that has succeeded"(pods, render) {
    const before = await voters(pods, 0);
    await pods.exec(0, "skeinctl snapshot save ../backup.db");
    await pods.exec(0, "skeinctl del key");
    writeFileSync("damaged.db", "not a snapshot");
    for (const source of ["../damaged.db", "../missing"]) {
      await assert.rejects(entry(pods, 0, `restore ${source}`));
    }
    for (const at of [0, 1]) await assert.rejects(entry(pods, at, "set-aside"), /keeps its member/);
    assert.deepEqual(readdirSync("pod-0/data"), ["skein"]);

    await entry(pods, 0, "restore ../backup.db");
    assert.deepEqual(await voters(pods, 0), before);
    await entry(pods, 0, "set-aside");
    await pods.logged(0, /starts when all volumes are empty, but skein-1, skein-2 may have data/);
    // This is how an operator reaches a pod whose member fails at each start.
    pods.apply(render(3, { paused: ["skein-2"] }));
    await pods.delete(2);
    pods.create(2);
    await pods.logged(2, /listed in `paused`/);
    for (const at of [1, 2]) await entry(pods, at, "set-aside");
    pods.apply(render(3));
    await pods.ready(0, 1, 2);
    await assertKept(pods, 2);
    assert.equal(globSync("pod-*/data/skein-aside-*/skein/member/snap/db").length, 3);
    await assert.rejects(entry(pods, 0, "set-aside"), /keeps its member/);
  },

  async "a directory of a crashed etcd is taken over with its last write"(pods, render) {
    await pods.destroy(0, 1, 2);
    await crashEtcd(pods, "pod-0/data/data");
    const contents = (dir: string) => execFileSync("sh", ["-c", `cat ${dir}/member/*/* | cksum`]);
    const before = contents("pod-0/data/data");
    pods.apply(render(1));
    pods.create(0);
    await pods.logged(0, /data\/data is a data directory of etcd.*entry\.mts snapshot data\/data/);
    await entry(pods, 0, "snapshot data/data");
    await pods.exec(0, "mv tmp/snapshot.db ../snapshot.db");
    await assert.rejects(entry(pods, 0, "restore ../snapshot.db"), /cannot log in to that cluster/);

    await pods.delete(0);
    pods.apply(withEnv(render(1), { ETCDCTL_USER: "root:old" }));
    pods.create(0);
    await pods.logged(0, /is a data directory of etcd/);
    await entry(pods, 0, "restore ../snapshot.db");
    await entry(pods, 0, "set-aside");
    await pods.ready(0);
    await assertKept(pods, 0);
    assert.deepEqual(contents("pod-0/data/skein-aside-*/data"), before);
  },

  async "a pod that cannot write to its volume names the chart's remedy"(pods, render) {
    const { member, ...release } = render(3);
    const command = ["setpriv", "--bounding-set=-all", ...member.command];
    pods.apply({ ...release, member: { ...member, command } });
    for (const file of ["data", "data/skein/member/snap/db"]) {
      await pods.delete(1);
      chmodSync(`pod-1/${file}`, 0o500);
      pods.create(1);
      await pods.logged(1, RegExp(`cannot write to ${file} .*volumePermissions.enabled=true`));
      chmodSync(`pod-1/${file}`, 0o700);
      await pods.ready(1);
      assert.doesNotMatch(pods.log(1), /--data-dir/);
    }
    await assertKept(pods, 1);
  },
};
