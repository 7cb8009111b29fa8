import assert from "node:assert/strict";
import { test } from "node:test";
import { ClusterLockClients } from "./lock-clients.ts";

const CLIENTS = 8;
/**
 * How often the lock must be given per second at least. In all runs it was given more than 500
 * times a minute, whatever broke.
 */
const GIVEN_PER_S = 500 / 60;

function run(seed: number, seconds: number, isHasty: boolean): void {
  const clients = new ClusterLockClients(seed, CLIENTS, isHasty);
  clients.run(seconds * 1000);
  assert.deepEqual(clients.problems, []);
  assert.deepEqual(clients.world.fatal, []);
  assert.ok(clients.given > GIVEN_PER_S * seconds, `only ${clients.given} were given`);
  for (const { member } of clients.world.machines) {
    const { memory, queues, waiters, keys } = member!.replica.service.locks;
    assert.equal(queues.size + waiters.size + keys.size + memory.usedBytes, 0);
  }
}

for (const seed of [2, 4, 117]) {
  test(`clients go from member to member with what they want; one has it; seed ${seed}`, () => {
    run(seed, 60, false);
  });
}

for (const seed of [1, 2]) {
  test(`clients ask several members at a time; one of them has it; seed ${seed}`, () => {
    run(seed, 20, true);
  });
}
