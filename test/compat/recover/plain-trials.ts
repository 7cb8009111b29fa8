/** Judges a store of plain keys as it is, and after its root has become one of its leaves. */
import assert from "node:assert/strict";
import { existsSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { recover } from "../../../src/offline/recover/recover.ts";
import type { RecoveryReport } from "../../../src/offline/recover/report.ts";
import { doubtedCopyOf } from "../../../src/storage/member-dirs.ts";
import { buildDatabase } from "../../../src/storage/testing/build-database.ts";
import { launchServer, skeinProgram } from "../ctl/servers.ts";
import { databaseOf, QUICK_START } from "../handover/programs.ts";
import { skeinutl, WORLD } from "../utl/tools.ts";
import { withRootFrom } from "./damage.ts";
import { bytesOf, DATABASE, writeFiles } from "./files.ts";
import { readBuckets } from "./formats.ts";
import {
  makePlainRecord,
  nameOfPlain,
  type PlainPlan,
  plainPlanOf,
  type PlainRecord,
} from "./plain-record.ts";
import { recordIn } from "./record.ts";
import { MEMBER_FLAGS } from "./restored-record.ts";
import type { Place } from "./restored-trials.ts";

/** The places of the leaves that become the root, as parts of the tree. */
const LEAVES = { first: 0, middle: 0.5, last: 1 } as const;
/** With fewer keys, a lost tree can look like the pages of one interrupted commit. */
const LARGE_KEYS_MIN = 500;

/** Records the store of a seed, if its name matches `pattern`, and judges its directories. */
export async function tryPlainStore(seed: number, pattern: RegExp, place: Place): Promise<void> {
  const { dataDir, tally, result } = place;
  const plan = plainPlanOf(seed);
  const name = nameOfPlain(plan);
  if (!pattern.test(name) || !place.only.test(name)) return;
  const record = await recordIn(place.records, name, (dir) => makePlainRecord(plan, dir));
  const hasStarts = seed % place.startsEvery === 0;
  try {
    tally.add("plain keys, sound, check", await judgeSound(record, dataDir, hasStarts));
    if (plan.laterWrites > 0)
      tally.add("plain keys, a snapshot as db, recover", await judgeCopied(record, dataDir));
    await judgeRecreated(record, dataDir);
    const { pages, shortLeaves } = readBuckets(bytesOf(record.files.get(DATABASE)!)).get("key")!;
    for (const [which, part] of pages.length > 1 ? Object.entries(LEAVES) : []) {
      const leaf = shortLeaves[Math.floor(part * (shortLeaves.length - 1))];
      if (leaf === undefined) continue;
      writeFiles(withRootFrom(record.files, leaf), dataDir);
      const { findsLoss, verdict } = await check(dataDir);
      const group = mustShow(plan, which) ? "plain keys" : "few or deleted keys";
      tally.add(`${group}, the ${which} leaf as root, check`, verdict);
      if (mustShow(plan, which)) assert.ok(findsLoss, `the ${which} leaf is ${verdict}`);
      if (findsLoss) await judgeLost(record, dataDir, hasStarts);
      else if (plan.isBumped) await judgeUnnoticed(record, dataDir, verdict);
    }
    result.passed += 1;
  } catch (error) {
    result.failed += 1;
    console.log(`FAILED ${name}`, plan, error);
  }
}

/** False if a compacted deletion can leave the same pages as the loss. */
function mustShow({ keys, updates, sourceEnding, ending }: PlainPlan, leaf: string): boolean {
  const hasDeletion = `${sourceEnding}${ending}`.includes("deletion");
  return keys >= LARGE_KEYS_MIN && !hasDeletion && (leaf !== "last" || updates === 0);
}

async function judgeSound(
  { files, keys }: PlainRecord,
  dataDir: string,
  hasStarts: boolean,
): Promise<string> {
  writeFiles(files, dataDir);
  const { findsLoss, verdict, stdout } = await check(dataDir);
  assert.ok(!findsLoss, stdout);
  const report = await recovery(dataDir, { allowsRollback: true });
  assert.deepEqual([...report.files, ...report.damage], []);
  assertKeys(report, keys);
  if (hasStarts) assert.equal(await start(dataDir), "serves");
  return verdict;
}

/** An operator has copied the snapshot over the database. Only the WAL has the later writes. */
async function judgeCopied(record: PlainRecord, dataDir: string): Promise<string> {
  writeFiles(record.files, dataDir);
  writeFileSync(databaseOf(dataDir), record.snapshot);
  assert.notEqual((await check(dataDir)).verdict, "sound");
  const { verdict, keys, choice } = await recovery(dataDir, { allowsRollback: true });
  if (verdict === "consistent" && choice?.recommended !== "later") assert.equal(keys, record.keys);
  return verdict;
}

/** etcd creates a database with only the bucket `meta`, before it finds that it cannot start. */
async function judgeRecreated({ files }: PlainRecord, dataDir: string): Promise<void> {
  writeFiles(files, dataDir);
  const buckets = new Map([["meta", []]]);
  writeFileSync(databaseOf(dataDir), buildDatabase({ pageBytes: 4096, buckets }));
  assert.equal((await check(dataDir)).verdict, "damaged");
}

/** A loss that `check` has found must be found by `recover` and by a start too. */
async function judgeLost(record: PlainRecord, dataDir: string, hasStarts: boolean): Promise<void> {
  const report = await recovery(dataDir, { allowsRollback: false });
  assert.deepEqual(report.files, ["the database is damaged"]);
  assertKeys(report, record.keys);
  if (hasStarts) assert.notEqual(await start(dataDir), "serves");
}

/** After a bump, a loss that `check` does not find likely is still neither sound nor consistent. */
async function judgeUnnoticed(
  record: PlainRecord,
  dataDir: string,
  verdict: string,
): Promise<void> {
  const report = await recovery(dataDir, { allowsRollback: false });
  assertKeys(report, record.keys);
  if ((report.choice?.older.keys ?? Infinity) >= record.keys) return;
  assert.equal(verdict, "inconclusive");
  const older = await recovery(dataDir, { allowsRollback: true });
  assert.notEqual(older.verdict, "consistent", `${older.keys} of ${record.keys} keys`);
}

/** A partial result may have deleted keys too, or those of the former cluster. */
function assertKeys({ verdict, keys }: RecoveryReport, expected: number): void {
  assert.ok(verdict === "consistent" ? keys === expected : keys >= expected, `${keys} keys`);
}

async function check(
  dataDir: string,
): Promise<{ findsLoss: boolean; verdict: string; stdout: string }> {
  const { exitCode, stdout } = await skeinutl()(["check", databaseOf(dataDir)]);
  const verdict = /: (in doubt|inconclusive|sound)/.exec(stdout)?.[1] ?? "damaged";
  return { findsLoss: exitCode !== (verdict === "inconclusive" ? 8 : 0), stdout, verdict };
}

function recovery(dataDir: string, choice: { allowsRollback: boolean }): Promise<RecoveryReport> {
  const output = path.join(dataDir, "..", "recovered.db");
  rmSync(output, { force: true });
  return recover(WORLD, { dataDir, output, allowsPartial: true, ...choice });
}

async function start(dataDir: string): Promise<"serves" | "copies" | "refuses"> {
  const server = await launchServer(skeinProgram(), [...QUICK_START, ...MEMBER_FLAGS], dataDir);
  try {
    await server.ready;
  } catch {
    assert.match(server.log(), /skeinutl recover/);
    return "refuses";
  }
  await server.kill();
  return existsSync(doubtedCopyOf(dataDir)) ? "copies" : "serves";
}
