/** What an operator sees of a sharded cluster: `skeinctl shard status`, metrics and health. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { testCluster, testMember } from "../../src/embed/testing.ts";
import { runHere } from "../compat/ctl/in-process.ts";
import type { Step } from "../compat/ctl/step.ts";
import { waitFor } from "../until.ts";

const ALERTS = new URL("../../deploy/monitoring/alerts.yaml", import.meta.url);

async function status(endpoint: string, ...flags: string[]): Promise<string> {
  const args = [`--endpoints=${endpoint}`, "shard", "status", ...flags];
  const { exitCode, stdout, stderr } = await runHere({ stdin: "" } as Step, args);
  assert.equal(exitCode, 0, String(stderr));
  return String(stdout);
}

function shows(endpoint: string, pattern: RegExp): Promise<unknown> {
  return waitFor(String(pattern), async () => pattern.test(await status(endpoint)));
}

/** Waits until the metrics match these values or patterns. */
function measures(endpoint: string, expected: Record<string, number | string>): Promise<unknown> {
  return waitFor(JSON.stringify(expected), async () => {
    const text = await (await fetch(`${endpoint}/metrics`)).text();
    return Object.entries(expected).every(([name, value]) =>
      RegExp(`^${name} ${value}$`, "mu").test(text),
    );
  });
}

test("the status follows the loss of members, also without a quorum", async (t) => {
  const { client, members } = await testCluster(t, { flags: { shards: 6 } });
  const { endpoint } = members[0]!;
  // On a busy machine a put can time out.
  const put = (key: string) => waitFor(key, () => client.kv.put(key, "v").catch(() => null));
  await Promise.all(Array.from({ length: 20 }, (_, at) => put(`k${at}`)));
  await shows(endpoint, /^Shards: +6 \(all healthy\)(?:[^]*? up │ +6 │ +\d │ +20 │){3}/u);
  await shows(endpoint, /^(?![^]*MISSING)/u);
  const { shards } = JSON.parse(await status(endpoint, "--all", "-w", "json")) as {
    shards: { group: number; groupKeys: number }[];
  };
  const keys = [...new Map(shards.map((each) => [each.group, each.groupKeys])).values()];
  assert.equal(shards.length, 6);
  assert.equal(
    keys.reduce((sum, count) => sum + count),
    20,
  );
  const rows = (await status(endpoint, "--all")).matchAll(/(\d) │ +(\d-\d) │.* (\d+) │$/gmu);
  assert.deepEqual(
    [...rows].map((row) => row.slice(1).join(" ")),
    [`0 0-1 ${keys[0]}`, `1 2-3 ${keys[1]}`, `2 4-5 ${keys[2]}`],
  );
  await measures(endpoint, { skein_shards: 6, skein_shard_groups: 3 });
  // The gateway must convert packed lists.
  const request = { method: "POST", body: '{"all":true}' };
  const json = await (await fetch(`${endpoint}/v3/skein/shards/status`, request)).text();
  assert.match(json, /"members":\["\d+","\d+","\d+"\],"available":\["\d+","\d+","\d+"\]/u);
  // A misspelt metric would make an alert rule silent for ever.
  const alerted = readFileSync(ALERTS, "utf8").match(/skein_shards?_\w+/gu)!;
  await measures(endpoint, Object.fromEntries(alerted.map((name) => [name, 0])));
  await measures(endpoint, { etcd_debugging_mvcc_keys_total: 20, etcd_mvcc_put_total: "[2-9]\\d" });

  await members[2]!.stop();
  await shows(endpoint, /\(6 with too few replicas\)[^]* m3 │ unreachable │ +6 │[^]* m3 │/u);
  await measures(endpoint, { skein_shards_under_replicated: 6, skein_shards_without_leader: 0 });
  await waitFor("health", async () => (await fetch(`${endpoint}/readyz/shards`)).ok);
  await members[1]!.stop();
  await shows(endpoint, /\(6 without a leader, 6 with too few replicas\)/u);
  await measures(endpoint, { skein_shards_without_leader: 6 });
  const health = await fetch(`${endpoint}/readyz/shards`);
  assert.equal(health.status, 503);
  assert.match(await health.text(), /6 of 6 shards have no leader/u);
});

test("a cluster without shards says so", async (t) => {
  const { endpoints } = await testMember(t);
  assert.match(await status(endpoints[0]!), /has no shards/u);
  assert.equal((await fetch(`${endpoints[0]}/readyz/shards`)).status, 404);
});

test("commands that a sharded cluster lacks name the shards as the reason", async (t) => {
  const { endpoints } = await testMember(t, { flags: { shards: 2 } });
  const commands = ["member demote 1", "federation status", "top --once", "migrate plan"];
  for (const command of commands) {
    const args = [`--endpoints=${endpoints[0]!}`, ...command.split(" ")];
    const { stdout, stderr } = await runHere({ stdin: "" } as Step, args);
    assert.match(`${String(stdout)}${String(stderr)}`, /a sharded cluster/u, command);
  }
});
