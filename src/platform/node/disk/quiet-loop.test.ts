import assert from "node:assert/strict";
import { test } from "node:test";
import { LISTS_PER_PROBE, QuietLoop } from "./quiet-loop.ts";

/** Event-loop activity between two lists, depending on whether the loop blocked for the first. */
type Load = (hasStood: boolean) => { iterations: number; requests: number };

const LONE: Load = () => ({ iterations: 3, requests: 1 });

/** Returns a function that submits lists under a load and reports how often the loop blocked. */
function newLoop(): (count: number, load: Load) => number {
  const loop = new QuietLoop();
  const counts = { loopCount: 0, events: 0 };
  let hasStood = false;
  return (count, load) => {
    let stands = 0;
    for (let list = 0; list < count; list++) {
      const { iterations, requests } = load(hasStood);
      counts.loopCount += iterations;
      counts.events += requests + (hasStood ? 0 : 1);
      if (!hasStood) loop.wokenByDisk();
      hasStood = loop.isQuiet(counts);
      if (hasStood) stands += 1;
    }
    return stands;
  };
}

test("the loop blocks for most writes of a single client", () => {
  assert.ok(newLoop()(100, LONE) >= 90);
});

test("blocking stops when another client or background work is active", () => {
  const others = [
    { iterations: 3, requests: 2 },
    { iterations: 9, requests: 1 },
  ];
  for (const other of others) {
    const send = newLoop();
    send(20, LONE);
    assert.equal(
      send(100, () => other),
      0,
    );
  }
});

test("concurrent requests on one connection are detected despite blocking", () => {
  const send = newLoop();
  send(20, LONE);
  const shared: Load = (hasStood) => ({ iterations: 3, requests: hasStood ? 1 : 2 });
  send(LISTS_PER_PROBE, shared);
  assert.equal(send(100, shared), 0);
});
