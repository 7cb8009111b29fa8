/** Fail-over and switch-over between two clusters of real processes, with a witness. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync, rmSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Client, Mutex } from "../../../src/client/index.ts";
import * as pb from "../../../src/proto/gen/skeinpb.ts";
import { ask, CALL_MS, leaderOf } from "../../compat/cluster/raft-snapshots.ts";
import { waitFor } from "../../until.ts";
import { Load } from "../campaign/load.ts";
import { databaseOf } from "../repair/files.ts";
import { kubernetes } from "./kubernetes.ts";
import { type Site, Sites, type SitesOptions } from "./sites.ts";

/** Shorter than a run, so the lock survives only if its renewals do. */
const LOCK_TTL_S = 20;
/** Three times the TTL of the primary's lease at the witness. */
const OUTAGE_MS = 24_000;
/** Members verify a new witness within half a second, and no status shows when they have. */
const VERIFICATION_MS = 5000;
const SECRET = "secret-0123456789";

/** Nothing is lost, so one history, one watch and one lock span all three epochs. */
async function synchronous(sites: Sites, seed: number): Promise<string> {
  const { east, west, credentials } = sites;
  await east.configure({ case: "mode", value: { standby: "west", dropAfterMs: 0 } });
  await waitFor("synchronous mode", async () => {
    return (await west.status()).synchronousState === pb.SynchronousState.ACTIVE;
  });
  const endpoints = [...east.endpoints, ...west.endpoints];
  const client = new Client({ endpoints, ...credentials });
  using cleanup = new DisposableStack();
  cleanup.defer(() => client.close());
  const lock = await new Mutex(client, "lock", { ttl: LOCK_TTL_S }).lock();
  const watched = watchRevisions(client, lock.revision + 1);
  const load = new Load(endpoints, seed, credentials);
  cleanup.defer(() => load.close());
  await waitFor("load", async () => load.ledger.acknowledged > 200);

  const failOverMs = await load.probe.during(async () => {
    await east.kill();
    await west.serves("PRIMARY", 2);
  });
  east.restart();
  await east.serves("STANDBY", 2);
  const switchOverMs = await load.probe.during(() => east.switchOver());
  await west.serves("STANDBY", 3);

  await load.stop();
  const revision = await load.verify(lock.revision + 1);
  await watched.expect(revision);
  assert.ok(!lock.signal.aborted, "the lock's session is alive");
  assert.ok((await client.kv.txn().if(lock.isOwner()).commit()).succeeded);
  assert.equal(await new Mutex(west.client, "lock").tryLock(), null);
  await lock.unlock();
  assert.notEqual(await new Mutex(west.client, "lock").tryLock(), null);
  const waits = `${failOverMs.toFixed(0)} ms, in the switch-over ${switchOverMs.toFixed(0)} ms`;
  return `${load.ledger.verified} writes; longest wait in the fail-over ${waits}`;
}

/** The primary dies with writes that the standby lacks. They must be in its report. */
async function asynchronous(sites: Sites, seed: number): Promise<string> {
  const { east, west, credentials } = sites;
  using cleanup = new DisposableStack();
  const load = new Load([...east.endpoints, ...west.endpoints], seed, credentials);
  cleanup.defer(() => load.close());
  await waitFor("load", async () => load.ledger.acknowledged > 200);
  await west.client.kv.put("kept", SECRET);
  east.link(false);
  const lost = (await east.client.kv.put("lost", SECRET)).header.revision;
  const failOverMs = await load.probe.during(async () => {
    await east.kill();
    await west.serves("PRIMARY", 2);
  });
  assert.equal(await west.client.kv.get("lost"), null);
  await assert.rejects(west.client.watch("lost", { startRevision: lost + 1 }).next(), /compacted/u);
  east.link(true);
  east.restart();
  await east.serves("STANDBY", 2);
  assert.equal(await east.client.kv.get("lost"), null);
  const key = btoa("lost");
  const value = btoa(SECRET);
  const line = JSON.stringify({ revision: lost, type: "PUT", key, value });
  assert.ok((await divergenceReport(east, 1)).includes(line), "the report has the lost write");

  const lock = await new Mutex(west.client, "lock", { ttl: LOCK_TTL_S }).lock();
  const watched = watchRevisions(west.client, lock.revision + 1);
  await load.probe.during(() => east.switchOver());
  await load.stop();
  await watched.expect((await east.client.kv.put("last", "")).header.revision);
  assert.ok((await east.client.kv.txn().if(lock.isOwner()).commit()).succeeded);
  assert.equal(Buffer.from((await east.client.kv.get("kept"))!.value).toString(), SECRET);
  for (const { dataDir } of sites.members) assertEncrypted(dataDir, [SECRET, value]);
  return `longest wait in the fail-over ${failOverMs.toFixed(0)} ms`;
}

/** No request fails while only the witness is down. After its return, a fail-over works again. */
async function witnessDown({ east, west, witness }: Sites): Promise<string> {
  const isSuspended = async (site: Site): Promise<boolean> =>
    (await site.status()).problem.includes("no fail-over is possible now");
  await sleep(VERIFICATION_MS);
  await witness.kill();
  let writes = 0;
  let longestMs = 0;
  for (const endMs = performance.now() + OUTAGE_MS; performance.now() < endMs; writes += 1) {
    const { client } = writes % 2 === 0 ? east : west;
    const beganMs = performance.now();
    await client.kv.put("count", String(writes));
    assert.equal(await client.kv.getText("count"), String(writes));
    longestMs = Math.max(longestMs, performance.now() - beganMs);
    await sleep(50);
  }
  for (const site of [east, west]) assert.ok(await isSuspended(site), `the status of ${site.name}`);
  assert.match(east.cluster.members[0]!.log, /no fail-over is possible now/u);
  witness.restart();
  await waitFor("the end of the promises", async () => !(await isSuspended(west)));
  await east.serves("PRIMARY", 1);
  await east.kill();
  await west.serves("PRIMARY", 2);
  east.restart();
  await east.serves("STANDBY", 2);
  return `${writes} writes and reads without the witness; longest wait ${longestMs.toFixed(0)} ms`;
}

/** Members of the standby lose their database, then their directory. It can still take over. */
async function repair(sites: Sites, seed: number): Promise<string> {
  const { east, west, credentials } = sites;
  using cleanup = new DisposableStack();
  const load = new Load(west.endpoints, seed, credentials);
  cleanup.defer(() => load.close());
  await waitFor("load", async () => load.ledger.acknowledged > 200);
  for (const pathOf of [databaseOf, (dataDir: string) => dataDir]) {
    const member = await waitFor("leader", () => leaderOf(west.cluster.members));
    await west.cluster.end(member, "SIGKILL");
    rmSync(pathOf(member.dataDir), { recursive: true });
    west.cluster.launch(member, ["--rejoin"]);
    await west.serves("STANDBY", 1);
    await waitFor("a voter", async () => {
      return !(await ask(member, CALL_MS, ({ maintenance }) => maintenance.status())).isLearner;
    });
    await sites.agree();
    await waitFor("confirmation", async () => {
      return !readdirSync(`${member.dataDir}/member`).includes("copied");
    });
  }
  await load.probe.during(() => west.switchOver());
  await load.stop();
  await load.verify();
  assert.deepEqual((await east.client.maintenance.alarmList()).alarms, []);
  return `${load.ledger.verified} writes`;
}

/** Watches all keys. `expect` checks that each revision up to `last` came once, and in order. */
function watchRevisions(client: Client, first: number) {
  const seen: number[] = [];
  let failure: unknown = null;
  const watch = async (): Promise<void> => {
    for await (const { events } of client.watch("", { prefix: true, startRevision: first })) {
      seen.push(...events.map(({ kv }) => kv.modRevision));
    }
  };
  watch().catch((error: unknown) => (failure = error));
  return {
    async expect(last: number): Promise<void> {
      await waitFor("all events", async () => failure !== null || seen.includes(last));
      assert.ifError(failure);
      const all = Array.from({ length: last - first + 1 }, (_, at) => first + at);
      assert.deepEqual(seen, all);
    },
  };
}

async function divergenceReport({ client }: Site, epoch: number): Promise<string> {
  for (let text = ""; ;) {
    const request = pb.encodeDivergenceRequestToBytes({ epoch, offset: text.length });
    const reply = await client.call("/skeinpb.Federation/Divergence", request);
    const { data } = pb.decodeDivergenceResponse(reply, 0, reply.length);
    if (data.length === 0) return text;
    text += Buffer.from(data).toString();
  }
}

function assertEncrypted(dataDir: string, secrets: readonly string[]): void {
  for (const entry of readdirSync(dataDir, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    const bytes = readFileSync(`${entry.parentPath}/${entry.name}`);
    assert.ok(!secrets.some((secret) => bytes.includes(secret)), `${entry.name} is not encrypted`);
  }
}

interface Scenario extends SitesOptions {
  readonly scenario: (sites: Sites, seed: number) => Promise<string>;
}

const SCENARIOS: readonly Scenario[] = [
  { scenario: synchronous, members: 3, tokens: "jwt" },
  { scenario: asynchronous, members: 3, tokens: "jwt" },
  { scenario: witnessDown, members: 3, tokens: "jwt" },
  { scenario: repair, members: 3, tokens: "simple", flags: ["--self-repair-interval=1s"] },
  { scenario: kubernetes, members: 1 },
];

/** `--only PATTERN` selects scenarios by name. Each ends with equal hashes in both clusters. */
export async function run({ seed, args }: LongOptions): Promise<LongResult> {
  const options = { only: { type: "string", default: "" } } as const;
  const { only } = parseArgs({ args: [...args], options }).values;
  const chosen = SCENARIOS.filter(({ scenario }) => new RegExp(only, "u").test(scenario.name));
  if (chosen.length === 0) throw new Error(`no scenario matches ${only}`);
  let failed = 0;
  for (const { scenario, ...setup } of chosen) {
    const sites = new Sites();
    try {
      await sites.start(setup);
      const note = await scenario(sites, seed);
      await sites.agree();
      console.log(`ok  ${scenario.name}: ${note}`);
    } catch (error) {
      failed += 1;
      console.log(`FAILED  ${scenario.name}:`, error, `\n${sites.logs()}`);
    } finally {
      await sites.stop();
    }
  }
  return { passed: chosen.length - failed, failed };
}
