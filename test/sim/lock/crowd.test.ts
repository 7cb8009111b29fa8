import assert from "node:assert/strict";
import { test } from "node:test";
import { Crowd } from "./crowd.ts";

const SEEDS = [1, 2, 3, 4];
const CLIENTS = 8;
const STEPS = 400;

for (const seed of SEEDS) {
  test(`one holder at a time, nobody is forgotten, no key stays; seed ${seed}`, () => {
    const crowd = new Crowd(seed, CLIENTS);
    crowd.run(STEPS, false);
    crowd.drain();
    assert.deepEqual([...crowd.world.keys().keys()], []);
    assert.ok(crowd.given > STEPS / 10, `only ${crowd.given} were given`);
    const { locks } = crowd.world.member.replica.service;
    assert.equal(locks.memory.usedBytes, 0);
    assert.equal(locks.queues.size + locks.waiters.size + locks.keys.size, 0);
  });

  test(`the same with crashes and power loss: keys go with their leases; seed ${seed}`, () => {
    const crowd = new Crowd(seed, CLIENTS);
    crowd.run(STEPS, true);
    crowd.drain();
    crowd.world.clock.runFor(60_000);
    assert.deepEqual([...crowd.world.keys().keys()], []);
    assert.ok(crowd.given > STEPS / 20, `only ${crowd.given} were given`);
  });
}
