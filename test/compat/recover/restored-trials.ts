/** Judges the sound and the damaged directories of a member that came from a restore. */
import assert from "node:assert/strict";
import { copyFileSync } from "node:fs";
import path from "node:path";
import { Prng } from "../../../src/base/prng.ts";
import { ToolError } from "../../../src/base/terminal/exit.ts";
import { assertNoDoubt, databaseOf } from "../handover/programs.ts";
import { skeinutl } from "../utl/tools.ts";
import { cut, type Damage, singleDamages } from "./damage.ts";
import { bytesOf, type Files, readFiles, segmentsOf, withBytes, writeFiles } from "./files.ts";
import { readEntries } from "./formats.ts";
import { programOf, recordIn, type ServerRecord } from "./record.ts";
import { outputOf, tryRecovery } from "./recovery.ts";
import { makeRestoredRecord, nameOfRestore, restorePlanOf } from "./restored-record.ts";
import { attemptEtcd, startServers, type Trial, tryRestored, tryStart } from "./starts.ts";
import type { Tally } from "./tally.ts";

/** The members differ more than the cuts of one member do, so each gets only a few. */
const CUTS = 20;
/** No server hangs on a sound directory, so these get more starts than the damaged ones. */
const SOUND_STARTS_EVERY = 3;
/** The part of its entries that a short WAL keeps. Even a new database has more revisions. */
const SHORT_WAL_SHARE = 0.1;
/** The errors with which `recover` rightly gives up. */
const REFUSALS = /no key can be recovered|Give another --base/;

/** What the trials share with the rest of the suite. */
export interface Place {
  readonly records: string;
  readonly dataDir: string;
  readonly tally: Tally;
  readonly result: { passed: number; failed: number };
  /** See the options `--starts-every` and `--only`. */
  readonly startsEvery: number;
  readonly only: RegExp;
}

/** Judges one directory, and counts its outcomes in the rows of `group`. */
type Judge = (trial: Trial, group: string, tally: Tally, hasStarts: boolean) => Promise<void>;

/** Records the member of a seed, if its name matches `pattern`, and judges its directories. */
export async function tryRestoredMember(
  seed: number,
  pattern: RegExp,
  place: Place,
): Promise<void> {
  const { dataDir, tally, result, startsEvery } = place;
  const plan = restorePlanOf(seed);
  const recordName = nameOfRestore(plan);
  if (!pattern.test(recordName)) return;
  const record = await recordIn(place.records, recordName, (dir) => makeRestoredRecord(plan, dir));
  for (const [at, [judge, damage, group]] of casesOf(record, new Prng(seed)).entries()) {
    const name = `${recordName} #${at}: ${damage.name}`;
    if (!place.only.test(name)) continue;
    try {
      writeFiles(damage.files, dataDir);
      const every = judge === judgeSound ? Math.min(startsEvery, SOUND_STARTS_EVERY) : startsEvery;
      const hasStarts = (at + seed) % every === 0;
      await judge(
        { record, damage, dataDir },
        `restored, ${group ?? damage.name}`,
        tally,
        hasStarts,
      );
      result.passed += 1;
    } catch (error) {
      result.failed += 1;
      console.log(`FAILED ${name}`, error);
    }
  }
}

function casesOf(record: ServerRecord, prng: Prng): [Judge, Damage, group?: string][] {
  const { frames } = record;
  const damageOf = (name: string, files: Files, floorIndex = frames.at(-1)!.index): Damage => ({
    name,
    files,
    floorIndex,
    hasCompaction: false,
  });
  const cases: [Judge, Damage, string?][] = [];
  for (const [at, { files, index }] of frames.entries()) {
    cases.push([judgeSound, damageOf(`sound in second ${at}`, files, index), "sound"]);
  }
  const rest = new Map([...frames.at(-1)!.files].filter(([name]) => !name.includes("/snap/")));
  cases.push(
    [judgeNewDatabase, damageOf("the folder snap is gone", rest)],
    [
      judgeDamaged,
      { ...damageOf("--base is the restored snapshot", rest), base: record.restore!.snapshot },
    ],
  );
  for (const damage of singleDamages(record, prng.fork())) cases.push([judgeDamaged, damage]);
  for (let at = 0; at < CUTS; at++) cases.push([judgeDamaged, cut(record, prng), "cuts"]);
  return cases;
}

/** No program may find damage in the files that a kill leaves, or leave out one of their writes. */
async function judgeSound(
  trial: Trial,
  group: string,
  tally: Tally,
  hasStarts: boolean,
): Promise<void> {
  // Beside Skein's checksums, `check` would not search the free pages of the database.
  const copy = path.join(trial.dataDir, "..", "copy.db");
  copyFileSync(databaseOf(trial.dataDir), copy);
  const check = await skeinutl()(["check", copy]);
  assert.equal(check.exitCode, check.stdout.includes(": inconclusive: ") ? 8 : 0, check.stdout);
  const outcome = await tryRecovery(trial, { isSound: true });
  tally.add(`${group}, recover`, outcome);
  assert.notEqual(outcome, "old");
  if (!hasStarts) return;
  const start = await tryStart(programOf("skein"), trial);
  assert.equal(start.outcome, "right", start.log);
  assertNoDoubt(trial.dataDir);
}

async function judgeDamaged(
  trial: Trial,
  group: string,
  tally: Tally,
  hasStarts: boolean,
): Promise<void> {
  const outcome = await recoveryOf(trial);
  tally.add(`${group}, recover`, outcome);
  if (!hasStarts) return;
  if (outcome === "right") assert.equal(await tryRestored(trial, outputOf(trial)), "right");
  await startServers(trial, group, tally);
  tally.add(`${group}, recover after etcd's attempts`, await recoveryOf(trial));
}

/** etcd replays the log on a new database, which lacks the restored keys. Then the WAL is cut. */
async function judgeNewDatabase(trial: Trial, group: string, tally: Tally): Promise<void> {
  tally.add(`${group}, etcd`, (await attemptEtcd(trial)).at(-1)!.outcome);
  tally.add(`${group}, recover after etcd's attempts`, await recoveryOf(trial));
  const files = readFiles(trial.dataDir);
  const segment = segmentsOf(files).at(-1)!;
  const log = bytesOf(files.get(segment)!);
  const entries = readEntries(log);
  const { end } = entries[Math.floor(entries.length * SHORT_WAL_SHARE)]!;
  writeFiles(withBytes(files, segment, log, end), trial.dataDir);
  tally.add(`${group}, recover with a short WAL`, await recoveryOf(trial));
}

/** The log of a restored member is never its whole history, so a recovery may find nothing. */
async function recoveryOf(trial: Trial): Promise<string> {
  try {
    return await tryRecovery(trial);
  } catch (error) {
    if (error instanceof ToolError && REFUSALS.test(error.message)) return "nothing";
    throw error;
  }
}
