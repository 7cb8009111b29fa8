/**
 * Damages the files of real servers as a disk that ignores flushes does, and compares what is made
 * of them with the true history. The pages of a record depend on timing. So a scenario fails only
 * for what must hold on every record, and the shares of good results are only printed.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { variantsFor } from "../../sample.ts";
import { compareMethods, comparisonTable } from "./comparison.ts";
import { cut, singleDamages } from "./damage.ts";
import { writeFiles } from "./files.ts";
import { tryPlainStore } from "./plain-trials.ts";
import { cutRandomHistory, outputOf, tryRecovery } from "./recovery.ts";
import {
  makeRecord,
  nameOf,
  recordIn,
  type RecordPlan,
  type ServerRecord,
  WRITERS,
} from "./record.ts";
import { type Place, tryRestoredMember } from "./restored-trials.ts";
import { recordRestart, trySecondCut } from "./second-cut.ts";
import { startServers, tryRestored } from "./starts.ts";
import { Tally } from "./tally.ts";

const RECORD_SIZES = {
  ci: { objects: 400, seconds: 24, snapshotCount: 200 },
  full: { objects: 2600, seconds: 90, snapshotCount: 1000 },
} as const;
/** The cuts of each record with a purged WAL. A whole WAL is the easy case, and gets a tenth. */
const CUTS = { ci: 10, full: 250 } as const;
/** The first cuts of each record on which etcd may run until a second cut. */
const RESTARTS = { ci: 1, full: 6 } as const;
const SECOND_CUTS = 8;
/** Small histories without a server, which their seeds fix completely. */
const HISTORIES = { ci: 4, full: 200 } as const;
/** Members that came from a restore. Each takes several starts of servers, so CI has none. */
const RESTORES = { ci: 0, full: 12 } as const;
/** Stores of plain keys around a restore. Each takes two short runs of etcd. */
const PLAIN_STORES = { ci: 10, full: 200 } as const;
const OPTIONS = {
  "plain-stores": { type: "string" },
  histories: { type: "string" },
  restarts: { type: "string" },
  restores: { type: "string" },
  /** A directory that keeps the records. With it, a seed makes the same cuts again. */
  records: { type: "string" },
  cuts: { type: "string" },
  /** Servers are slow to start, so they see only every Nth directory; with 0, none. */
  "starts-every": { type: "string", default: "8" },
  /** Prints the table of bench/RESULTS.md, with etcd's tools on every cut. */
  compare: { type: "boolean", default: false },
  /** Patterns for the names of the records, and of their directories. */
  record: { type: "string", default: "" },
  only: { type: "string", default: "" },
  /** Keeps the last damaged directory. */
  keep: { type: "boolean", default: false },
} as const;

export async function run(options: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...options.args], options: OPTIONS });
  const scratch = mkdtempSync(path.join(tmpdir(), "recover-"));
  const records = values.records ?? scratch;
  const dataDir = path.join(scratch, "data");
  const tally = new Tally();
  const compared = [];
  const result = { passed: 0, failed: 0 };
  const startsEvery = Number(values["starts-every"]);
  const place = { records, dataDir, tally, result, startsEvery, only: new RegExp(values.only) };
  for (const [position, plan] of plansOf(options).entries()) {
    if (!new RegExp(values.record).test(nameOf(plan))) continue;
    const record = await recordIn(records, nameOf(plan), (dir) => makeRecord(plan, dir));
    const prng = new Prng(options.seed + position * 2 ** 32);
    const singles = singleDamages(record, prng.fork());
    const cuts = Number(values.cuts ?? CUTS[options.size]) / (plan.isPurged ? 1 : 10);
    for (let at = 0; at < singles.length + cuts; at++) {
      const damage = singles[at] ?? cut(record, prng);
      const name = `${nameOf(plan)} #${at}: ${damage.name}`;
      if (!new RegExp(values.only).test(name)) continue;
      const group = at < singles.length ? damage.name : "cuts";
      if (values.compare && group !== "cuts") continue;
      const trial = { record, damage, dataDir };
      try {
        writeFiles(damage.files, dataDir);
        if (values.compare) {
          compared.push(await compareMethods(trial));
          console.log(name, JSON.stringify(compared.at(-1)));
          result.passed += 1;
          continue;
        }
        const hasStarts = (at + options.seed) % startsEvery === 0;
        const outcome = await tryRecovery(trial);
        tally.add(`${group}, recover`, outcome);
        if (group === "cuts" && !damage.hasCompaction)
          tally.add("cuts without a compaction, recover", outcome);
        if (group !== "cuts" && options.size === "full") assert.match(outcome, /right|unchecked/);
        if (hasStarts) {
          if (outcome === "right") assert.equal(await tryRestored(trial, outputOf(trial)), "right");
          tally.add(`${group}, recover before etcd's attempts`, outcome);
          await startServers(trial, group, tally);
          tally.add(`${group}, recover after etcd's attempts`, await tryRecovery(trial));
        }
        result.passed += 1;
      } catch (error) {
        result.failed += 1;
        console.log(`FAILED ${name}`, error);
      }
    }
    const restarts = values.compare ? 0 : Number(values.restarts ?? RESTARTS[options.size]);
    for (let at = 0; at < restarts; at++)
      await cutTwice(record, `${nameOf(plan)}-restart-${at}`, new Prng(options.seed + at), place);
  }
  const histories = values.compare ? 0 : Number(values.histories ?? HISTORIES[options.size]);
  for (let at = 0; at < histories; at++) {
    for (const verdict of await cutRandomHistory(options.seed + at))
      tally.add("random histories, recover", verdict);
    result.passed += 1;
  }
  if (!values.compare) await tryRestores(options, values, place);
  tally.print();
  if (values.compare) console.log(comparisonTable(compared));
  if (result.failed > 0) console.log(`To get the same files again, add --records ${records}`);
  if (values.keep) console.log(`The last directory is ${dataDir}`);
  else if (result.failed === 0) rmSync(scratch, { recursive: true });
  return result;
}

/** Judges the members that came from a restore, and the stores of plain keys. */
async function tryRestores(
  { seed, size }: LongOptions,
  values: { record: string; restores?: string; "plain-stores"?: string },
  place: Place,
): Promise<void> {
  const pattern = new RegExp(values.record);
  for (let at = 0; at < Number(values.restores ?? RESTORES[size]); at++)
    await tryRestoredMember(seed + at, pattern, place);
  for (let at = 0; at < Number(values["plain-stores"] ?? PLAIN_STORES[size]); at++)
    await tryPlainStore(seed + at, pattern, place);
}

/** Lets etcd run after a first cut, and judges several second cuts. */
async function cutTwice(
  record: ServerRecord,
  name: string,
  prng: Prng,
  place: Place,
): Promise<void> {
  const { records, dataDir, tally, result } = place;
  if (!place.only.test(name)) return;
  const first = prng.fork();
  const restart = await recordIn(records, name, (dir) => recordRestart(record, first, dir));
  tally.add("two cuts in a row, etcd after the first", restart === null ? "fails" : "serves");
  for (let at = 0; restart !== null && at < SECOND_CUTS; at++) {
    try {
      tally.add("two cuts in a row, recover", await trySecondCut(record, restart, prng, dataDir));
      result.passed += 1;
    } catch (error) {
      result.failed += 1;
      console.log(`FAILED ${name} #${at}`, error);
    }
  }
}

function plansOf({ seed, size }: LongOptions): readonly RecordPlan[] {
  const prng = new Prng(seed);
  const plan = (writer: RecordPlan["writer"], isPurged: boolean): RecordPlan => ({
    ...RECORD_SIZES[isPurged ? size : "ci"],
    writer,
    seed,
    isPurged,
    hasAuth: prng.chance(0.5),
  });
  const purged = WRITERS.map((writer) => plan(writer, true));
  return variantsFor([...purged, plan("3.7", false), plan("skein", false)], { seed, size });
}
