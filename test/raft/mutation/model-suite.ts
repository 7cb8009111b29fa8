import assert from "node:assert/strict";
import path from "node:path";
import { pathToFileURL } from "node:url";
import type { LongResult } from "../../../scripts/long.ts";
import { explore } from "../../../src/raft/testing/model/explore.ts";
import { CUT_WORLDS, WHOLE_WORLDS } from "../../../src/raft/testing/model/worlds.ts";
import { type Mistake, readMistakes, withMistake } from "../../mutation/mutant.ts";

const EXPLORER = "src/raft/testing/model/explore.ts";

/** The mistakes that the model check must find, each with a world that shows it early. */
const WORLD_BY_MISTAKE: Readonly<Record<string, string>> = {
  "anchor-not-checked": "a third leader",
  "heartbeat-commits-own-tail": "heartbeats",
  "older-term-by-counting": "a third leader",
  "own-entry-counted-at-once": "a new leader and a disk that loses",
  "truncated-without-conflict": "two proposals",
  "two-votes-a-term": "elections",
  "vote-for-shorter-log": "a new leader and a proposal",
  "vote-not-persisted": "a new leader and a proposal",
};

/** Plants mistakes in the Raft core. The model check must find each of them; it needs no seed. */
export async function run(): Promise<LongResult> {
  const mistakes = readMistakes(path.join(import.meta.dirname, "mutants"));
  const wanted = Object.entries(WORLD_BY_MISTAKE);
  let passed = 0;
  for (const [name, world] of wanted) {
    const mistake = mistakes.find((each) => each.name === name);
    assert.ok(mistake !== undefined, `no mistake ${name}`);
    if (await isFound(mistake, world)) passed += 1;
  }
  return { passed, failed: wanted.length - passed };
}

async function isFound(mistake: Mistake, world: string): Promise<boolean> {
  const bounds = WHOLE_WORLDS[world] ?? CUT_WORLDS[world];
  assert.ok(bounds !== undefined, `no world ${world}`);
  const copy = await withMistake<{ readonly explore: typeof explore }>(
    mistake,
    (root) => import(pathToFileURL(path.join(root, EXPLORER)).href),
  );
  const startMs = performance.now();
  const { states, violation } = copy.explore(bounds);
  const seconds = (performance.now() - startMs) / 1000;
  const line = `${mistake.name}: "${world}", ${states} states, ${seconds.toFixed(1)} s`;
  if (violation === null) {
    console.log(`NOT FOUND  ${line}. ${mistake.what}`);
    return false;
  }
  const unplanted = explore({ ...bounds, statesMax: states + 1 });
  assert.equal(unplanted.violation, null, `"${world}" fails without a mistake`);
  console.log(`found  ${line}, ${violation.text}`);
  return true;
}
