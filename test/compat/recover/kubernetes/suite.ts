/**
 * Judges `skeinutl recover` by the program that runs on its result. It damages the store of a real
 * API server, compares each result with the true history, and starts an API server on some.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { parseArgs } from "node:util";
import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { Examination } from "./examination.ts";
import { Sources } from "./sources.ts";
import { trialsOf } from "./trials.ts";

/** The damaged directories of each record. With 32, each kind of accident occurs once. */
const DIRECTORIES = { ci: 32, full: 64 } as const;
/** The number of results on which an API server starts, where there is one. */
const STARTS = 60;
const OPTIONS = {
  /** A directory that keeps the records. With it, a seed makes the same damage again. */
  records: { type: "string" },
  directories: { type: "string" },
  starts: { type: "string" },
  /** Patterns for the names of the records, and of their directories. */
  record: { type: "string", default: "" },
  only: { type: "string", default: "" },
  /** A directory that gets a copy of each damaged directory that fails. */
  keep: { type: "string" },
  /** First records the sample of the size `ci` again. */
  "new-sample": { type: "boolean", default: false },
} as const;

export async function run(options: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...options.args], options: OPTIONS });
  const scratch = mkdtempSync(path.join(tmpdir(), "recover-kubernetes-"));
  const records = values.records ?? scratch;
  await using sources = new Sources(options, records);
  if (values["new-sample"]) await sources.writeSample();
  const examination = new Examination(sources, scratch, values.keep);
  const isCi = options.size === "ci";
  for await (const source of sources.matching(new RegExp(values.record))) {
    // What a running etcd writes depends on timing. So CI damages only the committed record, and
    // does not start etcd on the damage.
    const usual = isCi && source.name !== "sample" ? 0 : DIRECTORIES[options.size];
    const count = Number(values.directories ?? usual);
    for (const [title, trial] of trialsOf(source.record, options.seed, count)) {
      const name = `${source.name} ${title}`;
      if (!new RegExp(values.only).test(name) || (isCi && trial.hasRestarts)) continue;
      await examination.recover(name, source, trial);
    }
  }
  await examination.startKubernetes(Number(values.starts ?? STARTS));
  const result = examination.finish();
  if (result.failed > 0) console.log(`To get the same files again, add --records ${records}`);
  if (result.failed === 0 || records !== scratch) rmSync(scratch, { recursive: true });
  return result;
}
