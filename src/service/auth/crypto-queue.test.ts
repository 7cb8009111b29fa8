import assert from "node:assert/strict";
import { test } from "node:test";
import { MEMORY_LIMIT_ADVISED_BYTES, MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { CryptoQueue } from "./crypto-queue.ts";

for (const account of ["passwordChecks", "tokenChecks"] as const) {
  test(`in a small container, ${account} serves 1,200 clients and refuses only a flood`, () => {
    const clock = new VirtualClock();
    const memory = new MemoryBudget(MEMORY_LIMIT_ADVISED_BYTES).account(account);
    const queue = new CryptoQueue<string>(new Scheduler(clock), memory, 2);
    const served = new Set<string>();
    const refused = new Set<string>();
    const add = (key: string, host: string, textBytes: number): void => {
      queue.add<void>(key, [host], {
        textBytes,
        run: (finish) => void clock.startTimer(1, finish),
        done: () => void served.add(host),
        refused: () => void refused.add(host),
      });
      assert.ok(memory.usedBytes <= memory.capBytes);
    };
    for (let at = 0; at < 1200; at += 1) add(`honest ${at}`, `host ${at}`, 500);
    for (let at = 0; at < 500; at += 1) add(`flood ${at}`, "attacker", 16_000);
    assert.deepEqual([...refused], ["attacker"]);
    for (let at = 0; at < 500; at += 1) queue.cancel(`flood ${at}`);
    clock.runFor(5000);
    assert.equal(served.size, 1200);
    assert.equal(memory.usedBytes, 0);
  });
}
