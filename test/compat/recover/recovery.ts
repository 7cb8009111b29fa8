/** Runs `skeinutl recover` in this process, and judges its result. */
import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import path from "node:path";
import { recover, type Recovery } from "../../../src/offline/recover/recover.ts";
import { isMerelyUnchecked } from "../../../src/offline/recover/properties.ts";
import { recovered } from "../../../src/offline/recover/testing/directory.ts";
import { RandomHistory } from "../../../src/offline/recover/testing/random-cuts.ts";
import { WORLD } from "../utl/tools.ts";
import { changedFiles, readFiles } from "./files.ts";
import type { History } from "./history.ts";
import { differenceAt, readStore, type Store } from "./judge.ts";
import { checkCertainties, checkText } from "./report.ts";
import { CREATED_KEY, type Trial } from "./starts.ts";

const CUTS_OF_HISTORY = 15;
/** A result may leave out the revisions of one torn commit unasked. */
export const TORN_REVISIONS_MAX = 20;

/**
 * "right" is consistent, and reaches the beginning of the lost seconds. "old" is consistent, and
 * does not. "unchecked" reaches it truly, but only with `--allow-partial`. "undecided" writes
 * nothing until the user has chosen, and its older result does not reach it.
 */
export type Recovered = "right" | "old" | "unchecked" | "undecided" | "partial";

/** The last index at which `store` was the true state; −1 if it never was. */
export function indexOfState(history: History, store: Store): number {
  return history.states.findLastIndex(
    ({ revision }, index) =>
      revision === store.revision && differenceAt(history, index, store) === null,
  );
}

/**
 * Takes back the put of `tryStart`, which the true history lacks. If etcd has served only a damaged
 * value, the log repairs that value, and the put rightly continues the true state.
 */
function withoutCreatedKey(store: Store): Store {
  if (store.changes.at(-1)?.key !== CREATED_KEY) return store;
  return { ...store, revision: store.revision - 1, changes: store.changes.slice(0, -1) };
}

/** The file that `tryRecovery` leaves. */
export function outputOf({ dataDir }: Trial): string {
  return path.join(dataDir, "..", "recovered.db");
}

/** @throws AssertionError for a wrong consistent result, an unasked rollback or a changed file. */
export async function tryRecovery(
  trial: Trial,
  { triesPartial = true, isSound = false } = {},
): Promise<Recovered> {
  const { record, damage, dataDir } = trial;
  const before = readFiles(dataDir, damage.files);
  const output = outputOf(trial);
  const spare = `${output}.unasked`;
  const base = damage.base === undefined ? "" : path.join(dataDir, "..", "base.db");
  if (damage.base !== undefined) writeFileSync(base, damage.base);
  const floorTerm = record.frames.find(({ index }) => index >= damage.floorIndex)!.term;
  const { history } = record;
  const window = {
    from: history.states[damage.floorIndex]!.revision,
    to: history.states[record.frames.at(damage.second ?? -1)!.index]!.revision,
  };
  const run = async (options: Partial<Recovery>) => {
    for (const file of [output, `${output}.damaged-values`]) rmSync(file, { force: true });
    const report = await recover(WORLD, { dataDir, output, base, ...options });
    assert.deepEqual(changedFiles(before, dataDir), [], "the directory is only read");
    const store =
      report.output === null ? null : withoutCreatedKey(readStore(readFileSync(output)));
    // The entries of a later term may be those of etcd's attempts, and have other indexes.
    const index =
      report.term > floorTerm && store !== null
        ? indexOfState(record.history, store)
        : report.index;
    const difference = store && differenceAt(record.history, index, store);
    if (report.verdict === "consistent")
      assert.equal(difference, null, `${difference}: ${JSON.stringify(report)}`);
    checkText(report);
    if (isSound) assert.deepEqual(report.files, [], report.damage.join());
    if (store !== null) checkCertainties(report, store, history, window);
    return { report, isRight: difference === null && index >= damage.floorIndex };
  };
  const { report, isRight } = await run({ allowsRollback: true, allowsPartial: true });
  const isLaterRight = async (): Promise<boolean> => (await run({ allowsPartial: true })).isRight;
  // The flags change nothing for a consistent result without a choice.
  const isDefault = report.verdict === "consistent" && report.choice === null;
  const unasked = isDefault ? report : await recover(WORLD, { dataDir, output: spare, base });
  for (const file of [spare, `${spare}.damaged-values`]) rmSync(file, { force: true });
  assert.ok(
    unasked.output === null || unasked.revision >= window.from - TORN_REVISIONS_MAX,
    `an unasked rollback from revision ${window.from} to ${unasked.revision}`,
  );
  if (!triesPartial && !isRight) return report.verdict === "partial" ? "partial" : "old";
  if (report.verdict === "partial") {
    // If `check` finds a loss likely, even the exact state is not called consistent.
    const isOnlyDoubted = /^the bucket `key` has [^\n]*$/.test(report.doubts.join("\n"));
    const isComplete = isOnlyDoubted || isMerelyUnchecked(report.properties);
    return isComplete && (isRight || (await isLaterRight())) ? "unchecked" : "partial";
  }
  if (isRight) return "right";
  if (report.choice !== null && (await isLaterRight())) return "unchecked";
  return unasked.output === null ? "undecided" : "old";
}

/** Returns the verdict of each cut. @throws Error if a wrong result is called consistent. */
export async function cutRandomHistory(seed: number): Promise<string[]> {
  const history = new RandomHistory(seed);
  const verdicts: string[] = [];
  for (let cut = 0; cut <= 2 * CUTS_OF_HISTORY; cut++) {
    try {
      const isQuiet = cut > CUTS_OF_HISTORY;
      const files = cut === 0 ? history.sound() : isQuiet ? history.quietCut() : history.cut();
      verdicts.push((await recovered(history.recording, files, { allowsRollback: true })).verdict);
    } catch (cause) {
      if (!String(cause).includes("no key can be recovered"))
        throw new Error(`cut ${cut} of --seed ${seed} --histories 1`, { cause });
      verdicts.push("nothing");
    }
  }
  return verdicts;
}
