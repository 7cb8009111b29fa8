/** A queue that this client shares with the previous release's, on Skein and on etcd. */
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { pathToFileURL } from "node:url";
import * as current from "../../../src/client/index.ts";
import { type ServerProgram, skeinProgram, startServer } from "../ctl/servers.ts";
import { missingOracle, oraclePath } from "../oracles/oracles.ts";
import { releasedSkein } from "./previous-release.ts";

async function previousClient(): Promise<typeof current> {
  const require = createRequire(releasedSkein("previous-skein").prefix[0]!);
  return import(pathToFileURL(require.resolve("skeindb/client")).href);
}

/** Throws if the two releases disagree about a queue's items. */
export async function shareQueues(): Promise<void> {
  const etcd = (version: string): ServerProgram => {
    const command = oraclePath("etcd", version) ?? assert.fail(missingOracle("etcd", version));
    return { label: "etcd", command, prefix: [] };
  };
  for (const program of [skeinProgram(), etcd("3.5"), etcd("3.7")]) {
    const server = await startServer(program);
    await shareQueue(server.endpoint).finally(() => server.kill());
  }
}

async function shareQueue(endpoints: string): Promise<void> {
  const previous = await previousClient();
  using client = new current.Client({ endpoints });
  using oldClient = new previous.Client({ endpoints });
  const queue = new current.Queue<string>(client, "q");
  const oldQueue = new previous.Queue<string>(oldClient, "q");

  // An old item, with a failed attempt, is finished in a fenced transaction that pushes another.
  const oldId = await oldQueue.push("old");
  await (await oldQueue.take()).release();
  await (await queue.take()).handBack();
  await using job = await queue.take();
  assert.equal(job.id, oldId);
  assert.equal(job.attempts, 2);
  const leadership = await new current.Election(client, "e").campaign("v");
  const fenced = { if: [leadership.isLeader()] };
  const finish = async (txn: current.Transaction): Promise<void> => {
    txn.add(job.ackOp(), await queue.pushOp("new", { id: "x" }));
  };
  await current.transact(client, finish, fenced);
  await assert.rejects(current.transact(client, finish), current.NotOwnerError);
  await leadership.resign();
  const push = async (txn: current.Transaction) => txn.add(await queue.pushOp("deposed"));
  await assert.rejects(current.transact(client, push, fenced), current.NotOwnerError);

  // An old consumer honours a delay, and sees the whole name of an item as its id.
  await queue.push("delayed", { delayMs: 3_600_000 });
  await queue.push("duplicate", { id: "x" });
  const oldJob = await oldQueue.take();
  assert.equal(oldJob.value, "new");
  assert.match(oldJob.id, /\/x$/);
  await oldJob.ack();
  assert.equal(await oldQueue.tryTake(), null);

  // It leaves the key of the id behind, which blocks no later push.
  assert.equal(await client.kv.count("q/ids/"), 1);
  const taking = queue.take();
  await queue.push("again", { id: "x" });
  await (await taking).ack();
  assert.equal(await client.kv.count("q/ids/"), 0);
  assert.equal(await queue.size(), 1);
}
