/** Members of a sharded cluster join, repair themselves, are drained and leave. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";
import { type EmbeddedMember, startMember } from "../../src/embed/embedded-member.ts";
import type { MemberOptions } from "../../src/embed/options.ts";
import { runHere } from "../compat/ctl/in-process.ts";
import type { Step } from "../compat/ctl/step.ts";
import { waitFor } from "../until.ts";
import { freePorts } from "./server-process.ts";

const FLAGS = {
  "heartbeat-interval": 25,
  "election-timeout": 500,
  "strict-reconfig-check": false,
  "self-repair-interval": "1s",
};
const KEYS = 20;

/** A member that has received a copy counts for a repair only once a comparison confirms it. */
async function untilConfirmed(dataDir: string): Promise<void> {
  const marks = path.join(dataDir, "shards/control/member");
  await waitFor("confirmation", async () => !readdirSync(marks).includes("copied"));
}

async function ctl({ clientUrls }: EmbeddedMember, args: readonly string[]): Promise<string> {
  const all = [`--endpoints=${clientUrls[0]!}`, ...args];
  const { stdout, stderr } = await runHere({ stdin: "" } as Step, all);
  return `${String(stderr)}${String(stdout)}`;
}

function untilPrints(member: EmbeddedMember, pattern: RegExp, args: readonly string[]) {
  return waitFor(String(pattern), async () => pattern.test(await ctl(member, args)));
}

/** Waits until `count` members have all keys, and the status lists no shard. */
function untilAllHoldAll(client: ReturnType<EmbeddedMember["client"]>, count: number) {
  return waitFor(`${count} full members`, async () => {
    const { shards, members } = await client.shards.status();
    return shards.length === 0 && members.filter(({ keys }) => keys === KEYS).length === count;
  });
}

test("one member grows to three, one of them is damaged, and two leave", async (t) => {
  const dir = mkdtempSync(path.join(tmpdir(), "skein-shards-"));
  const peerUrls = (await freePorts(3)).map((port) => `http://127.0.0.1:${port}`);
  const members: EmbeddedMember[] = [];
  t.after(async () => {
    await Promise.all(members.map((member) => member.close()));
    rmSync(dir, { recursive: true, force: true });
  });
  const start = async (at: number, flags: MemberOptions["flags"] = {}): Promise<void> => {
    const known = peerUrls.slice(0, Math.max(at + 1, members.length));
    members[at] = await startMember({
      name: `m${at}`,
      dataDir: path.join(dir, `m${at}`),
      flags: { ...FLAGS, ...flags },
      listenClientUrls: ["http://127.0.0.1:0"],
      listenPeerUrls: [peerUrls[at]!],
      initialCluster: Object.fromEntries(known.map((url, each) => [`m${each}`, url])),
      initialClusterState: at === 0 ? "new" : "existing",
    });
  };
  const prints = (pattern: RegExp, ...args: string[]) => untilPrints(members[0]!, pattern, args);
  await start(0, { shards: 2 });
  const client = members[0]!.client();
  await Promise.all(Array.from({ length: KEYS }, (_, at) => client.kv.put(`k${at}`, "v")));

  await prints(/added|already/u, "member", "add", "m1", `--peer-urls=${peerUrls[1]!}`, "--learner");
  await assert.rejects(start(1, { shards: 3 }), /other values of --shards/u);
  await start(1, { "shard-zone": "east" });
  const second = members[1]!.client();
  await waitFor("write", () => second.kv.put("k0", "written at a learner"));
  const idOf = (at: number): string => members[at]!.status().memberId.toString(16);
  await prints(/promoted|only promote a learner member\n/u, "member", "promote", idOf(1));
  await prints(/added|already/u, "member", "add", "m2", `--peer-urls=${peerUrls[2]!}`);
  await waitFor("m2 listed", async () => (await second.cluster.memberList()).members.length === 3);
  await start(2);
  await untilAllHoldAll(client, 3);
  assert.equal((await fetch(`${peerUrls[0]!}/members`)).status, 412, "etcd cannot join");

  await untilConfirmed(path.join(dir, "m1"));
  const oldId = idOf(2);
  const shards = path.join(dir, "m2/shards");
  await members[2]!.close();
  rmSync(`${shards}/log`, { recursive: true });
  await start(2);
  assert.notEqual(idOf(2), oldId);
  assert.ok(existsSync(`${shards}/damaged/groups`));
  await untilAllHoldAll(client, 3);

  await members[2]!.close();
  rmSync(path.join(dir, "m2"), { recursive: true });
  await assert.rejects(start(2), /has already been bootstrapped/u);
  await start(2, { rejoin: true });
  await untilAllHoldAll(client, 3);

  await prints(/removed|not found/u, "member", "remove", idOf(2));
  await prints(/run skeinctl shard drain first/u, "member", "remove", idOf(1));
  await prints(/only 1\n[^]*Member m1 is drained/u, "shard", "drain", "m1");
  await prints(/no other member could take the shards/u, "shard", "drain", "m0");
  await prints(/m1 \(east\) +│ up, drained/u, "shard", "status");
  await prints(/takes shards again/u, "shard", "drain", "--undo", idOf(1));
  await untilAllHoldAll(client, 2);
  await prints(/is drained/u, "shard", "drain", "m1");
  await prints(/removed|not found/u, "member", "remove", idOf(1));
  assert.equal(await client.kv.getText("k0"), "written at a learner");
  await untilAllHoldAll(client, 1);
});
