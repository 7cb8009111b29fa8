import assert from "node:assert/strict";
import path from "node:path";
import { pathToFileURL } from "node:url";
import type { LongResult } from "../../../scripts/test/long.ts";
import { explore } from "../../../src/raft/testing/model/explore.ts";
import { CUT_WORLDS, WHOLE_WORLDS } from "../../../src/raft/testing/model/worlds.ts";
import { type Mutant, readMutants, withMutant } from "../../mutation/mutant.ts";

const EXPLORER = "src/raft/testing/model/explore.ts";

/** The mutants that the model check must find, each with a world that shows it early. */
const WORLD_BY_MUTANT: Readonly<Record<string, string>> = {
  "anchor-not-checked": "a third leader",
  "heartbeat-commits-own-tail": "heartbeats",
  "older-term-by-counting": "a third leader",
  "own-entry-counted-at-once": "a new leader and a disk that loses",
  "truncated-without-conflict": "two proposals",
  "two-votes-a-term": "elections",
  "vote-for-shorter-log": "a new leader and a proposal",
  "vote-not-persisted": "a new leader and a proposal",
};

/** Tests mutants of the Raft core. The model check must find each of them; it needs no seed. */
export async function run(): Promise<LongResult> {
  const mutants = readMutants(path.join(import.meta.dirname, "mutants"));
  const wanted = Object.entries(WORLD_BY_MUTANT);
  let passed = 0;
  for (const [name, world] of wanted) {
    const mutant = mutants.find((each) => each.name === name);
    assert.ok(mutant !== undefined, `no mutant ${name}`);
    if (await isFound(mutant, world)) passed += 1;
  }
  return { passed, failed: wanted.length - passed };
}

async function isFound(mutant: Mutant, world: string): Promise<boolean> {
  const bounds = WHOLE_WORLDS[world] ?? CUT_WORLDS[world];
  assert.ok(bounds !== undefined, `no world ${world}`);
  const copy = await withMutant<{ readonly explore: typeof explore }>(
    mutant,
    (root) => import(pathToFileURL(path.join(root, EXPLORER)).href),
  );
  const startMs = performance.now();
  const { states, violation } = copy.explore(bounds);
  const seconds = (performance.now() - startMs) / 1000;
  const line = `${mutant.name}: "${world}", ${states} states, ${seconds.toFixed(1)} s`;
  if (violation === null) {
    console.log(`NOT FOUND  ${line}. ${mutant.what}`);
    return false;
  }
  const unmutated = explore({ ...bounds, statesMax: states + 1 });
  assert.equal(unmutated.violation, null, `"${world}" fails without a mutant`);
  console.log(`found  ${line}, ${violation.text}`);
  return true;
}
