import assert from "node:assert/strict";
import { test } from "node:test";
import { LISTS_PER_PROBE, QuietLoop } from "./quiet-loop.ts";

/** What the loop does from one list to the next, by whether it stood for the last one. */
type Load = (hasStood: boolean) => { iterations: number; requests: number };

const LONE: Load = () => ({ iterations: 3, requests: 1 });

/** Returns a function that sends lists under a load, and says for how many the loop stood. */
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

test("the loop stands for most writes of a client that is alone", () => {
  assert.ok(newLoop()(100, LONE) >= 90);
});

test("it stops at the first request of another, and beside work that goes on in turns", () => {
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

test("requests that gather on one connection while it stands are noticed", () => {
  const send = newLoop();
  send(20, LONE);
  const shared: Load = (hasStood) => ({ iterations: 3, requests: hasStood ? 1 : 2 });
  send(LISTS_PER_PROBE, shared);
  assert.equal(send(100, shared), 0);
});
