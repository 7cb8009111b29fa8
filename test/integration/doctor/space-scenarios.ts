import assert from "node:assert/strict";
import { buildConsole } from "../../../console/build.ts";
import { parseMetrics, total } from "../../../src/base/metrics/scrape.ts";
import { ops } from "../../../src/client/index.ts";
import { clientSource } from "../../../src/doctor/node/client-source.ts";
import { LiveWrites } from "../../../src/doctor/space/live-writes.ts";
import { ALL_KEYS, type Source } from "../../../src/doctor/space/source.ts";
import type { Maker } from "../../compat/cluster/processes.ts";
import { startConsole } from "../../console/skeinctl.ts";
import { launchChromium, see, World } from "../../console/world.ts";
import { freePort } from "../server-process.ts";
import { Clinic, doctor, eventually, HOURS_LATER, PASSWORD, shell } from "./clinic.ts";

const VALUE = new Uint8Array(278_000);
const QUOTA = "--quota-backend-bytes=24000000";
const KEY = "/app/reports/big";

async function rewrite({ client }: Clinic, times: number): Promise<void> {
  for (let count = 0; count < times; count++) await client.kv.put(KEY, VALUE);
}

/** One key's history fills the quota of three members. */
export async function fullOfHistory(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker], { flags: [QUOTA] });
  const fresh = await clinic.expect();
  assert.equal(fresh.cluster!.failuresTolerated, 1);
  assert.deepEqual(fresh.unchecked, []);
  await assert.rejects(rewrite(clinic, 1000), { code: "NoSpace" });
  const logIndex = async () => (await clinic.client.maintenance.status()).raftIndex;
  const report = await clinic.expect("no-space", "quota", "fast-history");
  const before = await logIndex();
  const { version } = (await clinic.client.kv.range(KEY)).kvs[0]!;
  const file = `${clinic.member(0).dataDir}.db`;
  await clinic.paste(`skeinctl snapshot save ${file} ${clinic.flags}`);
  for (const { space, findings } of [
    await doctor(clinic.flags),
    await doctor(`--snapshot ${file}`),
  ]) {
    const liveBytes = KEY.length + VALUE.length;
    const oldVersions = version - 1;
    const historyBytes = oldVersions * liveBytes;
    assert.deepEqual(space!.keys, [{ name: KEY, keys: 1, liveBytes, oldVersions, historyBytes }]);
    assert.equal(space!.writers[0]!.name, KEY);
    assert.equal(findings[0]!.id, "no-space");
  }
  assert.equal(await logIndex(), before, "the doctor has written to the log");
  assert.match(await clinic.paste(`skeinctl tree ${clinic.flags}`), /278 kB +\d\d MB .* big/);
  const defragmented = (await clinic.follow(report)).match(/(?<=member\[http:..).*(?=\])/g)!;
  const leader = report.cluster!.members.find(({ id, state }) => state!.leader === id)!;
  assert.ok(defragmented.length === 3 && leader.endpoint.endsWith(defragmented[2]!));
  await clinic.expect();
  await rewrite(clinic, 1);
}

/** The operator's connection is in the environment. */
export async function waste(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker], { flags: [QUOTA] });
  const { kv } = clinic.client;
  clinic.env = { ETCDCTL_ENDPOINTS: clinic.member(0).endpoint, ETCDCTL_COMMAND_TIMEOUT: "9s" };
  clinic.flags = "";
  const usual = clinic.env;
  for (const id of ["no-compaction", "fast-history"] as const) {
    await rewrite(clinic, 30);
    clinic.env = id === "no-compaction" ? { ...usual, ...HOURS_LATER } : usual;
    await clinic.follow(await clinic.expect(id));
    await clinic.expect();
  }
  await rewrite(clinic, 30);
  await kv.compact((await kv.put("a", "")).header.revision, { physical: true });
  // etcd counts pages as free only after the next commit.
  await kv.put("a", "");
  await clinic.follow(await clinic.expect("fragmentation"));
  await clinic.expect();
  for (let at = 0; at < 70; at++) await kv.put(`/live/${at}`, VALUE);
  const full = await clinic.expect("quota");
  assert.match(await clinic.follow(full), /\n +70 .* \/live\/\n/);
  await clinic.restart(0, "--quota-backend-bytes=100000000");
  await clinic.expect();
}

/** Live objects fill the quota until the cluster refuses writes. */
export async function fullOfObjects(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker], { flags: [QUOTA] });
  const { kv } = clinic.client;
  await kv.put("/registry/pods/shop/web", VALUE);
  const fill = async (): Promise<void> => {
    for (let at = 0; at < 1000; at++) await kv.put(`/registry/secrets/shop/s${at}`, VALUE);
  };
  await assert.rejects(fill(), { code: "NoSpace" });
  const full = await clinic.expect("no-space");
  assert.match(full.findings[0]!.advice, /largest part is secrets /);
  assert.match(await clinic.follow(full), /shop\//);
  const { out } = await shell(`skeinctl doctor ${clinic.flags}`);
  assert.equal(out.match(/CRITICAL|WARNING/g)!.length, 1, out);
  assert.doesNotMatch(out, /discard/i);
  await clinic.restart(0, "--quota-backend-bytes=100000000");
  const raised = await clinic.expect("no-space");
  assert.equal(raised.findings[0]!.cause, "past");
  await clinic.follow(raised);
  await clinic.expect();
  await kv.put("a", "accepted again");
}

/** Two prefixes reach their limit, one with history and one with keys. No alarm is raised. */
export async function prefixQuota(maker: Maker, screenshots?: string): Promise<void> {
  const flags = [QUOTA, "--quota-prefix-percent=80"];
  await using clinic = await Clinic.start([maker, maker, maker], { flags });
  const { kv } = clinic.client;
  const refusal = { code: "PrefixQuotaExceeded", mayHaveApplied: false };
  const named = (prefix: string) =>
    eventually(async () => {
      const { findings } = await doctor(clinic.flags);
      const found = findings.filter(({ id }) => id === "prefix-quota");
      assert.deepEqual(
        found.map(({ title }) => title.split(" ")[2]),
        [prefix],
      );
      await clinic.paste(`skeinctl endpoint health --cluster ${clinic.flags}`);
      return { findings: found };
    });

  await assert.rejects(rewrite(clinic, 1000), refusal);
  const { findings } = await named("/app/");
  const harmless = findings[0]!.commands.filter((line) => !line.startsWith("#"));
  for (const line of harmless) await clinic.paste(line);
  await eventually(() => kv.put("/app/new", VALUE));
  assert.notEqual(await kv.get(KEY), null);

  const fill = async (): Promise<void> => {
    for (let at = 0; at < 1000; at++) await kv.put(`/flood/${at}`, VALUE);
  };
  await assert.rejects(fill(), refusal);
  await kv.put("/app/other", "accepted");
  const full = await named("/flood/");
  await showsPrefix(clinic, "/flood/", screenshots);
  await clinic.follow(full);
  // The deleted keys count until a compaction, which the next run advises.
  await assert.rejects(kv.put("/flood/new", VALUE), refusal);
  await clinic.follow(await named("/flood/"));
  await eventually(() => kv.put("/flood/new", VALUE));
  const rest = (await doctor(clinic.flags)).findings.map(({ id }) => id);
  assert.ok(!rest.includes("prefix-quota") && !rest.includes("no-space"), rest.join());
}

async function showsPrefix(clinic: Clinic, prefix: string, screenshots?: string): Promise<void> {
  await buildConsole();
  await using served = await startConsole(clinic.flags);
  await using browser = await launchChromium();
  const world = new World(browser);
  world.label = "prefix-quota";
  world.screenshots = screenshots;
  const page = await browser.newPage({ viewport: { width: 1440, height: 1000 } });
  await page.goto(`${served.base}/console/#/overview`);
  await see(page, new RegExp(`^Puts to ${prefix} are refused`));
  await see(page, "Needs attention");
  await world.look(page, "overview");
}

/** A new cluster has 56 MB of history, and Kubernetes would not have compacted it yet. */
export async function young(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker]);
  await rewrite(clinic, 200);
  const { findings, unchecked } = await doctor(clinic.flags);
  assert.deepEqual(findings, []);
  assert.deepEqual(
    unchecked.map(({ id }) => id),
    ["compaction"],
  );
  clinic.env = HOURS_LATER;
  await clinic.expect("no-compaction");
}

async function metricOf(clinic: Clinic, series: RegExp): Promise<number> {
  const response = await fetch(`http://${clinic.member(0).endpoint}/metrics`);
  return total(parseMetrics(await response.text()), series);
}

/** 60,000 keys are sampled, and then deleted in one revision, while `top` watches. */
export async function manyKeys(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker]);
  const { kv } = clinic.client;
  const count = 60_000;
  for (let first = 0; first < count; first += 120) {
    const puts = Array.from({ length: 120 }, (_, at) =>
      ops.put(`/registry/pods/shop/web-${first + at}`, new Uint8Array(300 + at)),
    );
    await kv
      .txn()
      .then(...puts)
      .commit();
  }
  const sampled = await doctor(clinic.flags);
  const exact = await doctor(`${clinic.flags} --exact`);
  const ratio = sampled.space!.total.liveBytes / exact.space!.total.liveBytes;
  assert.ok(ratio > 0.95 && ratio < 1.05, String(ratio));
  assert.equal(sampled.space!.total.keys, count);
  assert.ok(sampled.unchecked.some(({ id }) => id === "values"));
  assert.ok(!exact.unchecked.some(({ id }) => id === "values"));

  const member = clientSource(clinic.client, { timeoutMs: 60_000, serializable: true });
  const stop = new AbortController();
  // The time stands still, so that one watch lasts however slow the machine is.
  const source: Pick<Source, "watch" | "nowMs"> = {
    watch: (keys, revision, _signal, onChanges) =>
      member.watch(keys, revision, stop.signal, onChanges),
    nowMs: () => 0,
  };
  const live = new LiveWrites();
  await eventually(async () => {
    await kv.put("probe", "");
    assert.ok(live.report(source, ALL_KEYS).writes > 0);
  });
  await kv.delete("/registry/pods/", { prefix: true });
  await eventually(async () => assert.ok(live.report(source, ALL_KEYS).writes >= count));
  stop.abort();
  const events = /^etcd_debugging_mvcc_events_total/;
  const before = await metricOf(clinic, events);
  const { space } = await doctor(clinic.flags);
  assert.equal(space!.total.keys, 1);
  assert.equal(space!.writers[0]!.name, "/registry/pods/shop/");
  const sent = (await metricOf(clinic, events)) - before;
  assert.ok(sent < 2 * count, `the doctor has made the member send ${sent} events`);
}

/** Users with all, some and no permissions, and metrics on a port of their own. */
export async function users(maker: Maker): Promise<void> {
  const [http, metrics] = [await freePort(), await freePort()].map(
    (port) => `http://127.0.0.1:${port}`,
  );
  const flags = [QUOTA, `--listen-client-http-urls=${http}`, `--listen-metrics-urls=${metrics}`];
  await using clinic = await Clinic.start([maker], { flags });
  const { auth, kv } = clinic.client;
  assert.equal((await clinic.expect()).unchecked[0]!.id, "metrics");
  await kv.put("own/a", "1");
  await rewrite(clinic, 30);
  for (const name of ["root", "app", "nobody"]) {
    await auth.userAdd(name, PASSWORD);
    await auth.roleAdd(name);
    await auth.userGrantRole(name, name);
  }
  await auth.roleGrantPermission("app", { type: "read", key: "own/", prefix: true });
  await auth.roleGrantPermission("app", { type: "read", key: "single" });
  await auth.enable();
  const as = (user: string) =>
    `${clinic.flags} --metrics-urls=${metrics} --user=${user}:${PASSWORD}`;
  const app = await doctor(as("app"));
  const nobody = await doctor(as("nobody"));
  assert.deepEqual(
    app.space?.keys.map(({ name }) => name),
    ["own/a"],
  );
  assert.deepEqual(
    [...app.unchecked, ...nobody.unchecked].map(({ id }) => id),
    ["backup", "some-keys", "backup", "space"],
  );
  assert.equal((await shell(`skeinctl doctor ${as("stranger")}`)).code, 3);
  clinic.flags = as("root");
  await using served = await startConsole(...clinic.flags.split(" "));
  const route = async (name: string) => (await fetch(`${served.base}/console/${name}`)).text();
  assert.ok(!(await route("facts")).includes(PASSWORD));
  assert.match(await route("activity"), /"keys":2/);
  await clinic.follow(await clinic.expect("fast-history"));
  await clinic.expect();
}

export async function shards(maker: Maker): Promise<void> {
  await using clinic = await Clinic.start([maker, maker, maker], { flags: [QUOTA, "--shards=6"] });
  assert.equal((await clinic.expect()).cluster!.spareReplicas, 1);
  await rewrite(clinic, 30);
  const report = await clinic.expect("fast-history");
  assert.equal(report.space!.keys[0]!.oldVersions, 29);
  await clinic.follow(report);
  await clinic.expect();
}

export async function standby(maker: Maker): Promise<void> {
  await using primary = await Clinic.start([maker], { flags: [QUOTA] });
  const flags = [
    QUOTA,
    "--federation-name=west",
    `--standby-of=http://${primary.member(0).endpoint}`,
  ];
  await using clinic = await Clinic.start([maker], { flags });
  await rewrite(primary, 30);
  await clinic.follow(await clinic.expect("fast-history"));
  await clinic.expect();
  await primary.cluster.end(primary.member(0), "SIGKILL");
  const { findings, space } = await clinic.expect("refusing", "federation");
  assert.equal(space!.total.keys, 1);
  await primary.restart(0);
  for (const finding of findings) await clinic.follow({ findings: [finding] });
  await clinic.expect();
}
