import assert from "node:assert/strict";
import { test } from "node:test";
import { LockClients } from "./clients.ts";

const SEEDS = [1, 2, 3, 4];
const CLIENTS = 8;
const STEPS = 400;

for (const seed of SEEDS) {
  test(`one holder at a time, nobody is forgotten, no key stays; seed ${seed}`, () => {
    const clients = new LockClients(seed, CLIENTS);
    clients.run(STEPS, false);
    clients.drain();
    assert.deepEqual([...clients.world.keys().keys()], []);
    assert.ok(clients.given > STEPS / 10, `only ${clients.given} were given`);
    const { locks } = clients.world.member.replica.service;
    assert.equal(locks.memory.usedBytes, 0);
    assert.equal(locks.queues.size + locks.waiters.size + locks.keys.size, 0);
  });

  test(`the same with crashes and power loss: keys go with their leases; seed ${seed}`, () => {
    const clients = new LockClients(seed, CLIENTS);
    clients.run(STEPS, true);
    clients.drain();
    clients.world.clock.runFor(60_000);
    assert.deepEqual([...clients.world.keys().keys()], []);
    assert.ok(clients.given > STEPS / 20, `only ${clients.given} were given`);
  });
}
