import assert from "node:assert/strict";
import path from "node:path";
import { pathToFileURL } from "node:url";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import type { explore } from "../../../src/raft/testing/model/explore.ts";
import {
  CUT_WORLDS,
  LIBRARY_WORLDS,
  SERVER_WORLDS,
} from "../../../src/raft/testing/model/worlds.ts";
import { type Failure, testMutants } from "../../mutation/kills.ts";
import { readMutants } from "../../mutation/mutant.ts";

const EXPLORER = "src/raft/testing/model/explore.ts";

/** The mutants that the model check must find, each with a world that shows it early. */
const WORLD_BY_MUTANT: Readonly<Record<string, string>> = {
  "ahead-acknowledged-when-applied": "a follower applies ahead of its disk",
  "ahead-applied-before-commit": "a follower applies ahead of its disk",
  "anchor-not-checked": "a third leader",
  "heartbeat-commits-own-tail": "heartbeats",
  "older-term-by-counting": "a third leader",
  "own-entry-counted-at-once": "a new leader and a disk that loses",
  "paced-probes-counted": "pipelined probes",
  "paced-silence-repeats": "repetitions after two losses",
  "paced-without-pause": "repetitions after two losses",
  "read-before-own-commit": "a read at a new leader",
  "read-without-quorum": "a learner reads while the leader changes",
  "shared-round-joined": "two reads at a leader that is replaced",
  "shared-round-never-begun": "two reads at a leader that is replaced",
  "shared-round-of-learners": "a learner reads while the leader changes",
  "truncated-without-conflict": "two proposals",
  "two-votes-a-term": "elections",
  "vote-for-shorter-log": "a new leader and a proposal",
  "vote-not-persisted": "a new leader and a proposal",
};

/** Tests mutants of the Raft core. The model check must find each of them; it needs no seed. */
export function run({ args }: LongOptions): Promise<LongResult> {
  const all = readMutants(path.join(import.meta.dirname, "mutants"));
  const mutants = all.filter(({ name }) => name in WORLD_BY_MUTANT);
  assert.equal(mutants.length, Object.keys(WORLD_BY_MUTANT).length, "a mutant is missing");
  return testMutants({ mutants, trialsOf: ({ name }) => [WORLD_BY_MUTANT[name]!], search }, args);
}

async function search(root: string, worlds: readonly string[]): Promise<Failure<string> | null> {
  const url = pathToFileURL(path.join(root, EXPLORER)).href;
  const copy = (await import(url)) as { readonly explore: typeof explore };
  for (const world of worlds) {
    const bounds = SERVER_WORLDS[world] ?? LIBRARY_WORLDS[world] ?? CUT_WORLDS[world];
    assert.ok(bounds !== undefined, `no world ${world}`);
    const { states, violation } = copy.explore(bounds);
    if (violation !== null) return { trial: world, text: `${states} states, ${violation.text}` };
  }
  return null;
}
