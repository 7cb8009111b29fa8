import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync, rmSync } from "node:fs";
import type { Page } from "playwright-core";
import { Mutex } from "../../src/client/index.ts";
import { startMember } from "../../src/embed/embedded-member.ts";
import { testCluster } from "../../src/embed/testing.ts";
import type { Process } from "../compat/cluster/processes.ts";
import { spawnServer, withTempDir } from "../integration/program.ts";
import { hideLatency } from "./latency.ts";
import {
  base64,
  confirm,
  downloaded,
  eventually,
  go,
  logIn,
  PASSWORD,
  press,
  type Scenario,
  see,
  submit,
  VIEWS,
  type World,
} from "./world.ts";

const SHA256_BYTES = 32;

function voters(world: World): Process[] {
  return world.cluster.members.slice(0, 3).filter(({ child }) => child !== null);
}

function leaderOf(world: World): Promise<Process> {
  return eventually(async () => {
    for (const member of voters(world)) {
      const status = await world.call("maintenance/status", {}, member);
      if (status["leader"] === status.header.member_id) return member;
    }
    throw new Error("no leader");
  });
}

/** Pages opened from now on are served by a follower. */
async function useFollower(world: World): Promise<{ leader: Process; other: Process }> {
  const leader = await leaderOf(world);
  const [home, other] = voters(world).filter((member) => member !== leader) as [Process, Process];
  world.home = home;
  return { leader, other };
}

async function seeRole(page: Page, member: Process, role: string): Promise<void> {
  await page
    .getByRole("row")
    .filter({ hasText: member.endpoint })
    .getByText(role, { exact: true })
    .waitFor();
}

async function overview(world: World, isFull: boolean): Promise<void> {
  const page = await world.open("overview");
  await hideLatency(page);
  await see(page, "All members answer");
  const writes = page.locator(".u-series").filter({ hasText: "Writes" }).first();
  await eventually(async () => {
    await world.put("load", "v");
    assert.match((await writes.textContent())!, /[1-9]/);
  });
  await page.locator(".card > .parts").waitFor();
  const filled = `[...document.querySelector(".card > .parts").children]
    .reduce((sum, part) => sum + parseFloat(part.style.width), 0)`;
  const filledPercent = await page.evaluate<number>(filled);
  assert.ok(filledPercent < 50, "the bar of a nearly empty database is mostly empty");
  await world.look(page, "overview");
  await press(page, "Dark theme");
  await press(page, "中文");
  await page.reload();
  await see(page, "所有成员均有响应");
  for (const width of isFull ? [1280, 400] : [400]) {
    await page.setViewportSize({ width, height: 860 });
    for (const view of isFull ? VIEWS : VIEWS.slice(0, 1)) {
      await go(page, `${view}?key=load`);
      await page.locator(`[aria-current][href="#/${view}"]`).waitFor();
      await world.look(page, `chinese-dark-${width}-${view}`);
      assert.equal(await page.evaluate("document.documentElement.scrollWidth"), width, view);
      const cut = `[...document.querySelectorAll(".table")]
        .some((each) => each.scrollWidth > each.clientWidth)`;
      assert.equal(await page.evaluate(cut), false, `a table of ${view} is cut off`);
      assert.doesNotMatch(await page.locator("main").innerText(), /\d (µs|ms|s|min|h|B)\b/, view);
    }
  }
}

async function maintenance(world: World): Promise<void> {
  const { other } = await useFollower(world);
  const page = await world.open("operations");
  await press(page, "Make leader", other.endpoint);
  await confirm(page);
  await seeRole(page, other, "Leader");
  assert.equal(await leaderOf(world), other);
  await world.look(page, "operations");

  await world.put("old", "x".repeat(1_000_000));
  const { revision } = (await world.put("old", "y")).header;
  await press(page, "Compact");
  await confirm(page, { Oldest: revision });
  const oldRead = { key: base64("old"), revision: Number(revision) - 1 };
  await assert.rejects(world.call("kv/range", oldRead), /compacted/);
  const size = async () => Number((await world.call("maintenance/status"))["dbSize"]);
  const before = await size();
  await press(page, "Defragment");
  await confirm(page);
  assert.ok((await size()) < before);

  await press(page, "Download snapshot");
  const snapshot = readFileSync(await downloaded(page));
  const digest = createHash("sha256").update(snapshot.subarray(0, -SHA256_BYTES)).digest();
  assert.deepEqual(snapshot.subarray(-SHA256_BYTES), digest);
  // A proxy that speaks HTTP/1.0 ends a broken stream like a whole one.
  const body = `${JSON.stringify({ result: { blob: base64("the first piece") } })}\n`;
  // Behind nginx, a broken response ends like a complete one.
  await page.route("**/maintenance/snapshot", (route) => route.fulfill({ body }), { times: 1 });
  await press(page, "Download snapshot");
  await submit(page);
  await see(page, "The member does not respond");
  await page.keyboard.press("Escape");
  await go(page, "keys?key=old&tab=history");
  await see(page, "Older versions were removed by compaction");

  const memberID = (await world.call("maintenance/status")).header.member_id;
  await world.call("maintenance/alarm", { action: "ACTIVATE", alarm: "NOSPACE", memberID });
  await go(page, "overview");
  await see(page, `Alarm NOSPACE on ${world.home.id}`);
  await world.look(page, "alarm");
  await press(page, "Disarm alarm");
  await confirm(page);
  await world.put("old", "accepted again");
}

async function membership(world: World): Promise<void> {
  const newcomer = world.cluster.members[3]!;
  const page = await world.open("operations");
  const members = async () =>
    JSON.stringify(await world.call("cluster/member/list", { linearizable: true }));
  // The cluster refuses a change until its members have been connected for a while.
  const submitUntil = (fields: Record<string, string>, check: (list: string) => void) =>
    eventually(async () => {
      if (await page.locator("dialog button:not([type])").isVisible()) await submit(page, fields);
      await page.locator("[aria-busy=true]").waitFor({ state: "detached" });
      check(await members());
    });
  await press(page, "Add member");
  await submitUntil({ Name: newcomer.id, Peer: newcomer.peerUrl }, (list) =>
    assert.match(list, /isLearner/),
  );
  await see(page, `${newcomer.id}=${newcomer.peerUrl}`);
  await press(page, "Close");
  await see(page, "Not started");
  await page.reload();
  const added = page.getByRole("row").filter({ hasText: newcomer.peerUrl });
  await added.getByText(newcomer.id, { exact: true }).waitFor();
  await world.look(page, "not-started");
  await press(page, "Start flags");
  await see(page, `${newcomer.id}=${newcomer.peerUrl}`);
  await press(page, "Close");
  world.cluster.join(newcomer, voters(world));
  await press(page, "Promote", newcomer.endpoint);
  await submitUntil({}, (list) => assert.doesNotMatch(list, /isLearner/));
  await press(page, "Edit", newcomer.endpoint);
  await confirm(page, { Peer: `${newcomer.peerUrl}, http://127.0.0.1:1` });
  assert.match(await members(), /127\.0\.0\.1:1"/);
  await press(page, "Remove", newcomer.endpoint);
  await submit(page, { Type: "wrong" });
  await see(page, "The text does not match");
  await submitUntil({ Type: newcomer.id }, (list) => assert.ok(!list.includes(newcomer.peerUrl)));
}

async function leaderLoss(world: World): Promise<void> {
  const { leader, other } = await useFollower(world);
  const page = await world.open("overview");
  await seeRole(page, leader, "Leader");
  await world.cluster.end(leader, "SIGKILL");
  await seeRole(page, leader, "Unreachable");
  await seeRole(page, await leaderOf(world), "Leader");
  await see(page, "Degraded");
  await go(page, "operations");
  await seeRole(page, leader, "Unreachable");
  const actions = page.getByRole("row").filter({ hasText: leader.endpoint }).getByRole("button");
  assert.deepEqual(await actions.allInnerTexts(), ["Edit", "Remove"]);
  await world.look(page, "unreachable");
  await go(page, "overview");
  await world.cluster.end(other, "SIGKILL");
  await see(page, "Writes through this member fail");
  await world.look(page, "no-leader");
  const visitor = await world.open("overview", null);
  await logIn(visitor, "root", PASSWORD);
  await see(visitor, "The member has no leader");
  await world.look(visitor, "login-without-leader");
  await visitor.close();
  await world.cluster.end(world.home, "SIGKILL");
  await see(page, "Disconnected");
  await world.look(page, "disconnected");
  // The restart makes the token invalid, so this also shows that the console renews it.
  for (const member of [leader, other, world.home]) world.cluster.launch(member);
  await page.getByText("Disconnected").waitFor({ state: "detached" });
  await hideLatency(page);
  await see(page, "All members answer");
}

async function freshStart(world: World): Promise<void> {
  await world.withOwnMember(async (cluster) => {
    for (let count = 0; count < 5; count++) await world.put("before", "v");
    const page = await world.open("keys", null);
    await page.getByRole("treeitem", { name: "before" }).waitFor();
    await cluster.end(world.home, "SIGKILL");
    rmSync(world.home.dataDir, { recursive: true });
    cluster.launch(world.home);
    await see(page, "No keys");
    await world.put("after", "v");
    await page.getByRole("treeitem", { name: "after" }).waitFor();
  });
}

async function lastBackup(world: World): Promise<void> {
  const key = "/skein/backup/status";
  await withTempDir(async (dir) => {
    const flags = [`--to=${dir}`, `--endpoints=${world.home.endpoint}`, `--user=root:${PASSWORD}`];
    const backup = spawnServer(["backup", ...flags]);
    try {
      await eventually(async () => assert.ok(await world.get(key), backup.stderr));
    } finally {
      backup.kill("SIGKILL");
      await backup.exited;
    }
  });
  await see(await world.open("overview"), "Last backup");
  const time = new Date(Date.now() - 3 * 3_600_000);
  const late = JSON.stringify({ target: "s3://b/p", time, lateAfter: time });
  await world.call("kv/put", { key: base64(key), value: base64(late) });
  const page = await world.open("overview");
  await see(page, "The backup to s3://b/p is late");
  await see(page, "3 h ago");
  await world.look(page, "late-backup");
  await world.call("kv/deleterange", { key: base64(key) });
}

async function federation(world: World): Promise<void> {
  await world.withOwnMember(async () => {
    const page = await world.open("overview", null);
    await see(page, "Members reachable");
    assert.equal(await page.getByText("Epoch").count(), 0);
    await withTempDir(async (dataDir) => {
      const flags = { "federation-name": "west", "standby-of": world.origin };
      const listenClientUrls = ["http://127.0.0.1:0"];
      const standby = await startMember({ dataDir, listenClientUrls, flags });
      try {
        for (const text of ["Primary", "Epoch", "Lag of west"]) await see(page, text);
      } finally {
        await standby.close();
      }
    });
    // The lag of a standby that is gone grows.
    const lag = page.locator(".card", { hasText: "Lag of west" }).locator("dd");
    await eventually(async () => assert.match(await lag.innerText(), /^[1-9][\d.]* s$/));
    await world.look(page, "federation");
  });
}

async function shardMap(world: World, isFull: boolean): Promise<void> {
  const [size, shards] = isFull ? [6, 128] : [3, 6];
  const flags = { shards, "shard-replicas": size >> 1, "election-timeout": 2000 };
  await using cluster = await testCluster({ size, flags });
  for (let at = 0; at < shards; at++) await eventually(() => cluster.client.kv.put(`k${at}`, "v"));
  const page = await world.open("overview", null);
  await page.goto(`${cluster.endpoints[0]}/console/`);
  await eventually(async () => assert.equal(await page.locator("td i.leader").count(), size));
  assert.match(
    await page.locator("body").innerText(),
    RegExp(`Keys\\s+${shards}\\s+Revision`, "u"),
  );
  const title = await page.locator("td.shard-cells i").first().getAttribute("title");
  assert.match(title!, /^Group 0, shards 0–\d+: \d+ key/u);
  await page.setViewportSize({ width: 1280, height: 1200 });
  await hideLatency(page);
  await see(page, "All members answer");
  if (isFull) await page.locator("td i.follower").first().waitFor();
  await world.look(page, "shards");
  await new Mutex(cluster.client, "sharded", { ttl: 600 }).lock();
  await go(page, "locks");
  await see(page, "Holder");
  await go(page, "overview");
  // Of any three out of six members, two share some shards.
  for (const member of cluster.members.slice(1, isFull ? 4 : 2)) await member.stop();
  await see(page, "shards have no leader");
  await page.locator("td i.missing").first().waitFor();
  await world.look(page, "shards-down");
  await page.close();
}

export const CLUSTER_SCENARIOS: readonly Scenario[] = [
  { name: "overview with charts; dark, Chinese and narrow", run: overview },
  { name: "the last backup, and a late one", run: lastBackup },
  { name: "role, epoch and lag in a federation", run: federation },
  { name: "the shard map, and shards without a leader", run: shardMap },
  { name: "move leader, compact, defragment, snapshot, alarm", isInCi: true, run: maintenance },
  { name: "add, promote, update and remove a member", run: membership },
  { name: "the member comes back with an older revision", run: freshStart },
  { name: "lose the leader, the quorum and the connection", run: leaderLoss },
];
