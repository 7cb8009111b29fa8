/**
 * Records stores of plain keys around a restore. The workload of the other records updates its keys
 * all the time, and each update shows a lost tree. These stores may have no such write.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import path from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Prng } from "../../../src/base/prng.ts";
import { Client } from "../../../src/client/index.ts";
import { startServer } from "../ctl/servers.ts";
import { QUICK_START } from "../handover/programs.ts";
import { needProgram, skeinutl } from "../utl/tools.ts";
import { type Files, readFiles } from "./files.ts";
import { BUMP, download, MEMBER_FLAGS } from "./restored-record.ts";

/** etcd commits this often, and the clients pause as long, so that there are many commits. */
const COMMIT_MS = 5;
/** The pauses among the writes of one step. */
const PAUSES = 8;
/** A mass deletion leaves this many keys. */
const SURVIVORS = 3;
/** One of so many seeds is a small store with a bump. */
const SMALL_BUMPED_EVERY = 4;

/** What a cluster does last. A deletion is of most keys, and a compaction is of all history. */
const ENDINGS = [
  "nothing",
  "a compaction",
  "a deletion",
  "a deletion and its compaction",
  "a deletion, a put and their compaction",
] as const;
type Ending = (typeof ENDINGS)[number];

/** What to record. */
export interface PlainPlan {
  readonly seed: number;
  readonly version: string;
  readonly keys: number;
  readonly valueBytes: number;
  /** Updates leave gaps in the revisions when they are compacted. */
  readonly updates: number;
  readonly sourceEnding: Ending;
  /** The writes of the former cluster during the download, which etcdutl keeps in free pages. */
  readonly downloadWrites: number;
  /** Null if the source goes on without a restore. */
  readonly tool: "etcdutl" | "skeinutl" | null;
  readonly isBumped: boolean;
  readonly laterWrites: number;
  readonly ending: Ending;
}

/** A sound directory after a graceful stop, and the number of its keys. */
export interface PlainRecord {
  readonly files: Files;
  readonly keys: number;
  /** The snapshot from before the later writes. */
  readonly snapshot: Buffer;
}

/** The plan of a seed. Ten consecutive seeds have each number of later writes. */
export function plainPlanOf(seed: number): PlainPlan {
  const prng = new Prng(seed);
  if (seed % SMALL_BUMPED_EVERY === 0) return smallBumpedPlanOf(seed, prng);
  const version = prng.pick(["3.7", "3.7", "3.6", "3.5", "3.4"]);
  const tool = prng.pick(["etcdutl", "etcdutl", "etcdutl", "skeinutl", "skeinutl", null] as const);
  const ending = (): Ending => (prng.chance(0.4) ? "nothing" : prng.pick(ENDINGS));
  return {
    seed,
    version,
    keys: prng.pick([12, 60, 545, 545, 2000]),
    valueBytes: prng.pick([30, 400, 900]),
    updates: prng.pick([0, 0, 40]),
    sourceEnding: ending(),
    downloadWrites: prng.pick([0, 5, 60]),
    tool,
    isBumped: tool !== null && version !== "3.4" && prng.chance(0.5),
    laterWrites: [0, 1, 5, 50, 1000][seed % 5]!,
    ending: ending(),
  };
}

/** The bump's compaction thins out a few leaves, and no later write shows that one is lost. */
function smallBumpedPlanOf(seed: number, prng: Prng): PlainPlan {
  return {
    seed,
    version: prng.pick(["3.7", "3.6", "3.5"]),
    keys: prng.pick([8, 12, 20, 50]),
    valueBytes: prng.pick([400, 900]),
    updates: prng.pick([40, 400]),
    sourceEnding: prng.pick(["nothing", "a compaction"] as const),
    downloadWrites: prng.pick([0, 5]),
    tool: "etcdutl",
    isBumped: true,
    laterWrites: 0,
    ending: "nothing",
  };
}

/** A name for messages and files, such as `plain-3.7-545-etcdutl-bump-5-seed-2`. */
export function nameOfPlain(plan: PlainPlan): string {
  const restore = `${plan.tool ?? "unrestored"}${plan.isBumped ? "-bump" : ""}`;
  return ["plain", plan.version, plan.keys, restore, plan.laterWrites, "seed", plan.seed].join("-");
}

/** Runs the servers of the plan in the empty directory `dir`. */
export async function makePlainRecord(plan: PlainPlan, dir: string): Promise<PlainRecord> {
  let dataDir = path.join(dir, "source");
  const snapshot = await serve(plan, dataDir, async (client, endpoint) => {
    await write(client, plan, plan.keys, (at) => `key/${at}`);
    await write(client, plan, plan.updates, (at) => `key/${(at * 7) % plan.keys}`);
    await finish(client, plan.sourceEnding);
    const name = (at: number): string => (at % 2 === 0 ? `former/${at}` : `key/${at}`);
    return download(endpoint, false, () => write(client, plan, plan.downloadWrites, name));
  });
  if (plan.tool !== null) {
    dataDir = path.join(dir, "restored");
    await restore(plan, snapshot, dataDir);
  }
  const keys = await serve(plan, dataDir, async (client) => {
    await write(client, plan, plan.laterWrites, (at) => `new/${at}`);
    await finish(client, plan.ending);
    return (await client.kv.range("", { prefix: true, countOnly: true })).count;
  });
  return { files: readFiles(dataDir), keys, snapshot };
}

async function restore(plan: PlainPlan, snapshot: Buffer, dataDir: string): Promise<void> {
  const file = `${dataDir}.db`;
  writeFileSync(file, snapshot);
  const args = ["snapshot", "restore", file, "--data-dir", dataDir, ...MEMBER_FLAGS];
  if (plan.isBumped) args.push(`--bump-revision=${BUMP}`, "--mark-compacted");
  else if (plan.tool === "skeinutl") args.push("--no-bump");
  if (plan.tool === "skeinutl") return assert.equal((await skeinutl()(args)).error, "");
  const tool = needProgram(plan.version === "3.4" ? "etcdctl" : "etcdutl", plan.version);
  execFileSync(tool, args, { stdio: "pipe" });
}

async function serve<T>(
  { version }: PlainPlan,
  dataDir: string,
  use: (client: Client, endpoint: string) => Promise<T>,
): Promise<T> {
  const etcd = { label: `etcd ${version}`, command: needProgram("etcd", version), prefix: [] };
  const flags = [...QUICK_START, ...MEMBER_FLAGS, `--backend-batch-interval=${COMMIT_MS}ms`];
  const server = await startServer(etcd, flags, dataDir);
  const client = new Client({ endpoints: [server.endpoint] });
  try {
    return await use(client, server.endpoint);
  } finally {
    client.close();
    await server.stop();
  }
}

async function write(
  client: Client,
  { valueBytes }: PlainPlan,
  count: number,
  nameOf: (at: number) => string,
): Promise<void> {
  const batch = Math.ceil(count / PAUSES);
  for (let first = 0; first < count; first += batch) {
    const names = Array.from({ length: Math.min(batch, count - first) }, (_, at) =>
      nameOf(first + at),
    );
    await Promise.all(names.map((name) => client.kv.put(name, name.padEnd(valueBytes, "."))));
    await sleep(COMMIT_MS);
  }
}

async function finish(client: Client, ending: Ending): Promise<void> {
  const { kvs, header } = await client.kv.range("", { prefix: true, keysOnly: true });
  let { revision } = header;
  const rangeEnd = kvs.at(-SURVIVORS)?.key;
  if (ending.includes("deletion") && rangeEnd !== undefined)
    revision = (await client.kv.delete(kvs[0]!.key, { rangeEnd })).header.revision;
  if (ending.includes("a put")) revision = (await client.kv.put("last", "1")).header.revision;
  if (!ending.includes("compaction")) return;
  await client.kv.compact(revision, { physical: true }).catch((error: unknown) => {
    // Without a write since, the source or the bump has compacted at this revision.
    assert.match(String(error), /has been compacted/);
  });
}
