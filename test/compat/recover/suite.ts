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
import { cutRandomHistory, outputOf, tryRecovery } from "./recovery.ts";
import { nameOf, programOf, recordIn, type RecordPlan, WRITERS } from "./record.ts";
import {
  attemptEtcd,
  checkRefusal,
  messageOf,
  type Trial,
  tryRestored,
  tryStart,
} from "./starts.ts";

const RECORD_SIZES = {
  ci: { objects: 400, seconds: 24, snapshotCount: 200 },
  full: { objects: 2600, seconds: 90, snapshotCount: 1000 },
} as const;
/** The cuts of each record with a purged WAL. A whole WAL is the easy case, and gets a tenth. */
const CUTS = { ci: 10, full: 250 } as const;
/** Small histories without a server, which their seeds fix completely. */
const HISTORIES = { ci: 4, full: 200 } as const;
const OPTIONS = {
  histories: { type: "string" },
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

/** Counts outcomes, in rows. */
class Tally {
  readonly #rows = new Map<string, Map<string, number>>();

  add(row: string, outcome: string): void {
    const counts = this.#rows.get(row) ?? new Map<string, number>();
    this.#rows.set(row, counts.set(outcome, (counts.get(outcome) ?? 0) + 1));
  }

  print(): void {
    for (const row of [...this.#rows.keys()].sort()) {
      const counts = [...this.#rows.get(row)!].map(([outcome, count]) => `${count} ${outcome}`);
      console.log(`${row}: ${counts.join("; ")}`);
    }
  }
}

export async function run(options: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...options.args], options: OPTIONS });
  const scratch = mkdtempSync(path.join(tmpdir(), "recover-"));
  const records = values.records ?? scratch;
  const dataDir = path.join(scratch, "data");
  const tally = new Tally();
  const compared = [];
  const result = { passed: 0, failed: 0 };
  for (const [position, plan] of plansOf(options).entries()) {
    if (!new RegExp(values.record).test(nameOf(plan))) continue;
    const record = await recordIn(records, plan);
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
        const hasStarts = (at + options.seed) % Number(values["starts-every"]) === 0;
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
  }
  const histories = values.compare ? 0 : Number(values.histories ?? HISTORIES[options.size]);
  for (let at = 0; at < histories; at++) {
    for (const verdict of await cutRandomHistory(options.seed + at))
      tally.add("random histories, recover", verdict);
    result.passed += 1;
  }
  tally.print();
  if (values.compare) console.log(comparisonTable(compared));
  if (result.failed > 0) console.log(`To get the same files again, add --records ${records}`);
  if (values.keep) console.log(`The last directory is ${dataDir}`);
  else if (result.failed === 0) rmSync(scratch, { recursive: true });
  return result;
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

/** Lets Skein and etcd try the directory. It stays as etcd has left it. */
async function startServers(trial: Trial, group: string, tally: Tally): Promise<void> {
  const skein = await tryStart(programOf("skein"), trial);
  const owner = trial.record.writer === "skein" ? "its own" : "etcd's";
  tally.add(`${group}, Skein on ${owner} files`, skein.outcome);
  assert.doesNotMatch(skein.log, /TypeError|RangeError/, "damage is no bug of Skein");
  if (skein.outcome === "nothing") checkRefusal(trial, skein);
  writeFiles(trial.damage.files, trial.dataDir);
  const starts = await attemptEtcd(trial);
  const { outcome } = starts.at(-1)!;
  tally.add(`${group}, etcd`, outcome);
  const failures = starts.filter((start) => start.outcome === "nothing");
  for (const message of new Set(failures.map(messageOf))) tally.add("etcd's errors", message);
}
