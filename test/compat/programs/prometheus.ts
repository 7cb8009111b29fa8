import assert from "node:assert/strict";
import { readFileSync, renameSync } from "node:fs";
import path from "node:path";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { freePorts } from "../../integration/server-process.ts";
import { skeinProgram } from "../ctl/servers.ts";
import type { Harness } from "./harness.ts";

const MONITORING = path.join(import.meta.dirname, "../../../deploy/monitoring");

/** The metrics that the dashboard and the rules of etcd's monitoring mixin read. */
const MIXIN_METRICS = `etcd_server_has_leader etcd_server_leader_changes_seen_total
  etcd_server_proposals_failed_total etcd_server_quota_backend_bytes grpc_server_started_total
  grpc_server_handled_total grpc_server_handling_seconds_bucket etcd_mvcc_db_total_size_in_bytes
  etcd_mvcc_db_total_size_in_use_in_bytes etcd_disk_wal_fsync_duration_seconds_bucket
  etcd_disk_backend_commit_duration_seconds_bucket etcd_network_client_grpc_received_bytes_total
  etcd_network_client_grpc_sent_bytes_total etcd_network_peer_received_bytes_total
  etcd_network_peer_sent_bytes_total etcd_network_peer_sent_failures_total
  etcd_network_peer_round_trip_time_seconds_bucket process_resident_memory_bytes`.split(/\s+/);

interface Rule {
  readonly name: string;
  readonly query: string;
  readonly health: string;
  readonly state: string;
}

/** Prometheus loads our rules and raises their alerts, and every dashboard query returns data. */
export async function prometheus(harness: Harness): Promise<void> {
  const api = await start(harness);
  const { kv, auth, maintenance } = harness.client;
  const hasData = async (query: string): Promise<boolean> => {
    await kv.put("a", "b");
    type Result = { result: { value: [number, string] }[] };
    const { result } = await api<Result>(`query?query=${encodeURIComponent(query)}`);
    return result.some(({ value }) => value[1] !== "NaN");
  };
  for (const query of [...dashboardQueries(), ...MIXIN_METRICS]) {
    await harness.until(`data for ${query}`, () => hasData(query));
  }

  const rules = async (): Promise<Rule[]> =>
    (await api<{ groups: { rules: Rule[] }[] }>("rules")).groups.flatMap((group) => group.rules);
  const raised = (name: string): Promise<unknown> =>
    harness.until(name, async () =>
      (await rules()).some((rule) => rule.name === name && rule.state !== "inactive"),
    );
  await raised("SkeinCertificateExpiresSoon");
  const quiet = /Logins|ExpiresNow|MemberDown|Majority|Alarm|Quota|Audit|Damaged|KeyReload/;
  for (const { name, state } of await rules()) {
    if (quiet.test(name)) assert.equal(state, "inactive", name);
  }

  const fill = async (): Promise<void> => {
    for (let at = 0; at < 1000; at++) await kv.put(`/flood/${at}`, new Uint8Array(200_000));
  };
  await assert.rejects(fill(), { code: "PrefixQuotaExceeded" });
  await raised("SkeinPrefixQuotaExceeded");
  await harness.until("the alert's prefix", () => hasData('ALERTS{prefix="/flood/"}'));

  await harness.until("a backup", () => hasData("skein_backup_revision > 0"));
  const neverRan = 'ALERTS{alertname="SkeinBackupNeverRan", job="backup/never"}';
  await harness.until("the alert for a backup that never ran", () => hasData(neverRan));
  const others = `ALERTS{alertname=~".*Backup.*"} unless ${neverRan}`;
  await harness.until("no other backup alert", async () => !(await hasData(others)));
  await auth.userAdd("root", "secret");
  await auth.userGrantRole("root", "root");
  await auth.enable();
  for (let attempt = 0; attempt < 30; attempt++) {
    // AuthenticateRequest with the name "x".
    const login = harness.client.call("/etcdserverpb.Auth/Authenticate", Uint8Array.of(10, 1, 120));
    await assert.rejects(login, /authentication failed/);
  }
  await raised("SkeinFailedLogins");

  // AlarmRequest: ACTIVATE, member 1, NOSPACE.
  await harness.client.call("/etcdserverpb.Maintenance/Alarm", Uint8Array.of(8, 1, 16, 1, 24, 1));
  await raised("SkeinAlarmActive");
  await maintenance.alarmDisarm({ memberID: 1n, alarm: 1 });

  // A misspelt metric would make a rule silent for ever.
  for (const { name, query, health } of await rules()) {
    assert.equal(health, "ok", name);
    for (const metric of query.match(/\b(etcd|skein|process|grpc_server)_\w+/g) ?? []) {
      // federation-tools.test.ts and shard-tools.test.ts check these names.
      if (/^skein_(federation|shards?)_/u.test(metric)) continue;
      assert.ok(await hasData(metric), `${name} reads ${metric}`);
    }
  }
  renameSync(path.join(harness.dir, "backups"), path.join(harness.dir, "unmounted"));
  await raised("SkeinBackupFailing");
  await harness.kill("backup");
  await raised("SkeinBackupTooOld");
  await harness.until("a failed scrape", () => hasData('up{job="backup"} offset 5s == 0'));
  assert.ok(!(await hasData('ALERTS{alertname="SkeinBackupNeverRan", job="backup"}')));
  await harness.killLeader();
  await raised("SkeinMemberDown");
}

/** Service discovery drops all targets of one job, as when its pods are deleted. */
export async function vanishedCluster(harness: Harness): Promise<void> {
  // The suite verifies a cluster after each scenario.
  await harness.startCluster();
  const [port] = await freePorts(1);
  const address = `127.0.0.1:${port}`;
  const discover = (...jobs: string[]): void =>
    harness.write(
      "targets.json",
      jobs.map((job) => ({ targets: [address], labels: { job } })),
    );
  discover("skein-gone", "skein-kept");
  harness.write("prometheus.yaml", {
    global: { scrape_interval: "1s", evaluation_interval: "1s" },
    rule_files: [path.join(MONITORING, "alerts.yaml")],
    scrape_configs: [{ job_name: "pods", file_sd_configs: [{ files: ["targets.json"] }] }],
  });
  const flags = ["--config.file=prometheus.yaml", `--web.listen-address=${address}`];
  harness.start("prometheus", ["prometheus", ...flags]);
  const hasJobs = async (query: string, expected: string): Promise<boolean> => {
    const response = await fetch(`http://${address}/api/v1/query?query=${query}`);
    const { data } = (await response.json()) as { data: { result: { metric: { job: string } }[] } };
    const jobs = data.result.map(({ metric }) => metric.job);
    return jobs.sort().join() === expected;
  };
  await harness.until("both jobs", () => hasJobs("up", "skein-gone,skein-kept"));
  discover("skein-kept");
  const alerts = 'ALERTS{alertname="SkeinClusterMissing"}';
  await harness.until("the alert", () => hasJobs(alerts, "skein-gone"));
}

function dashboardQueries(): string[] {
  const text = readFileSync(path.join(MONITORING, "dashboard.json"), "utf8");
  const { panels } = JSON.parse(text) as { panels: { targets?: { expr: string }[] }[] };
  const queries = panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expr));
  assert.ok(queries.length > 20);
  return queries.map((expr) =>
    expr.replaceAll("$job", "skein").replaceAll("$__rate_interval", "1m"),
  );
}

/** Starts the cluster with a certificate that expires in a week, and Prometheus. */
async function start(harness: Harness): Promise<<T>(path: string) => Promise<T>> {
  const ca = await TestAuthority.create(harness.dir);
  const server = await ca.issue("member", { days: 7 });
  const root = await ca.issue("root");
  const [port, backupPort, closedPort, ...metricsPorts] = await freePorts(6);
  const targets = metricsPorts.map((each) => `127.0.0.1:${each}`);
  harness.write("key", btoa("k".repeat(32)));
  const endpoints = await harness.startCluster({
    scheme: "https",
    flags: [...ca.serverFlags(server, ""), ...ca.serverFlags(server, "peer-")],
    memberFlags: targets.map((target, at) => [
      `--listen-metrics-urls=http://${target}`,
      `--audit-log=${harness.dir}/audit-${at}.log`,
      `--encryption-key-file=${harness.dir}/key`,
      "--metrics=extensive",
      "--quota-backend-bytes=32000000",
      "--quota-prefix-percent=80",
    ]),
    credentials: {
      tls: { caFile: ca.own.certFile, certFile: root.certFile, keyFile: root.keyFile },
    },
  });
  const { command, prefix } = skeinProgram();
  harness.start("backup", [
    ...[command, ...prefix, "backup", "--to=backups", `--endpoints=${endpoints.join()}`],
    ...[`--cacert=${ca.own.certFile}`, `--cert=${root.certFile}`, `--key=${root.keyFile}`],
    `--metrics-addr=127.0.0.1:${backupPort}`,
    `--backup-key-file=${harness.dir}/key`,
  ]);
  harness.write("prometheus.yaml", {
    global: { scrape_interval: "2s", evaluation_interval: "2s" },
    rule_files: [path.join(MONITORING, "alerts.yaml")],
    scrape_configs: [
      { job_name: "skein", static_configs: [{ targets }] },
      { job_name: "backup", static_configs: [{ targets: [`127.0.0.1:${backupPort}`] }] },
      ...["backup/never", "postgres-backup"].map((job_name) => ({
        job_name,
        static_configs: [{ targets: [`127.0.0.1:${closedPort}`] }],
      })),
    ],
  });
  const flags = ["--config.file=prometheus.yaml", `--web.listen-address=127.0.0.1:${port}`];
  harness.start("prometheus", ["prometheus", ...flags]);
  return async <T>(path: string): Promise<T> => {
    const response = await fetch(`http://127.0.0.1:${port}/api/v1/${path}`);
    const { data, error } = (await response.json()) as { data: T; error?: string };
    assert.equal(error, undefined);
    return data;
  };
}
