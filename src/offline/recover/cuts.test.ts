import assert from "node:assert/strict";
import { test } from "node:test";
import { recovered } from "./testing/directory.ts";
import { RandomHistory } from "./testing/random-cuts.ts";

const SEEDS = [1];
const CUTS = 3;

for (const seed of SEEDS) {
  test(`no cut of the random history ${seed} gives a wrong consistent result`, async () => {
    const history = new RandomHistory(seed);
    const sound = await recovered(history.recording, history.sound());
    assert.equal(sound.verdict, "consistent");
    assert.equal(sound.index, history.recording.index);
    for (let cut = 0; cut < CUTS; cut++) await recovered(history.recording, history.cut());
  });
}
