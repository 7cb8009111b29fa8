import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import os from "node:os";
import path from "node:path";
import { test, type TestContext } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { runMember, SILENT } from "../../../src/embed/run-member.ts";
import { localClient } from "../../../src/member/local-client.ts";
import type { Member, StartTuning } from "../../../src/member/member.ts";
import { nodePlatform } from "../../../src/platform/node/platform.ts";
import { httpUrl, memberConfig } from "../../../src/replica/config.ts";
import { waitFor } from "../../until.ts";
import { freePorts } from "../server-process.ts";
import { flipText, hasText } from "./files.ts";

const VALUE = "marked-0123456789";

/** Three members in this process, with real files and sockets, that hold a marked value. */
async function threeMembers(t: TestContext) {
  const dir = mkdtempSync(path.join(os.tmpdir(), "skein-repair-"));
  const urls = (await freePorts(3)).map((port) => httpUrl("127.0.0.1", port));
  const initialCluster = urls.map(({ text }, at) => ({ name: `m${at}`, peerUrls: [text] }));
  const started: Member[] = [];
  const said: string[] = [];
  const start = async (at: number, tuning: StartTuning = {}): Promise<Member> => {
    const config = memberConfig({
      name: `m${at}`,
      dataDir: `${dir}/m${at}`,
      initialCluster,
      listenPeerUrls: [urls[at]!],
      initialAdvertisePeerUrls: [urls[at]!],
      heartbeatIntervalMs: 50,
      electionTimeoutMs: 500,
      selfRepairIntervalMs: 100,
      listenClientUrls: [httpUrl("127.0.0.1", 0)],
    });
    const logger = { ...SILENT, log: (_level: string, text: string) => void said.push(text) };
    const member = await runMember(config, tuning, nodePlatform(logger));
    started.push(member);
    return member;
  };
  t.after(async () => {
    await Promise.all(started.map((member) => member.close()));
    rmSync(dir, { recursive: true, force: true });
  });
  const members = await Promise.all([0, 1, 2].map((at) => start(at)));
  const client = localClient(members[0]!);
  t.after(() => client.close());
  await waitFor("write", () => client.kv.put("marked", VALUE));
  await waitFor("commit", async () => hasText(`${dir}/m0`, VALUE));
  return { dataDir: `${dir}/m0`, members, client, start, said };
}

test("a running member repairs a flipped page, and keeps its id, port and metrics", async (t) => {
  const { dataDir, members, client, said } = await threeMembers(t);
  const [member] = members as [Member];
  const { memberId } = member.status();
  flipText(dataDir, VALUE);
  await waitFor("repair", async () => said.some((line) => line.startsWith("repaired this member")));
  const remote = new Client({ endpoints: member.clientUrls });
  t.after(() => remote.close());
  for (const each of [client, remote]) {
    const found = await waitFor("read", async () => (await each.kv.get("marked")) ?? null);
    assert.equal(new TextDecoder().decode(found.value), VALUE);
  }
  assert.equal(member.status().memberId, memberId);
  assert.ok(existsSync(`${dataDir}/member/damaged/db`));
  const metrics = await (await fetch(`${member.clientUrls[0]}/metrics`)).text();
  assert.match(metrics, /^skein_self_repairs_total\{part="database"\} 1$/mu);
  assert.match(metrics, /^skein_scrub_failures_total [1-9]/mu);
  await member.close();
  assert.equal(await member.closed, null);
});

test("a member without its log rejoins under a new id, after an aborted attempt", async (t) => {
  const { dataDir, members, start, said } = await threeMembers(t);
  const { memberId } = members[0]!.status();
  await waitFor("history", async () => existsSync(`${dataDir}/member/history`));
  await Promise.all(members.map((member) => member.close()));
  rmSync(`${dataDir}/member/wal`, { recursive: true });
  const abort = new AbortController();
  const aborted = start(0, { signal: abort.signal });
  await waitFor("attempt", async () =>
    said.some((line) => line.startsWith("this member is damaged")),
  );
  abort.abort(new Error("enough"));
  await assert.rejects(aborted, /enough/u);
  assert.ok(hasText(dataDir, VALUE), "without a majority, no file is moved");
  await Promise.all([start(1), start(2)]);
  const member = await start(0);
  const client = localClient(member);
  t.after(() => client.close());
  assert.notEqual(member.status().memberId, memberId);
  // A learner refuses linearizable reads.
  const found = await waitFor("promotion", async () => (await client.kv.get("marked")) ?? null);
  assert.equal(new TextDecoder().decode(found.value), VALUE);
  assert.equal((await client.cluster.memberList()).members.length, 3);
});
