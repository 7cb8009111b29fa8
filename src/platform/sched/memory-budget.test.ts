import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "./memory-budget.ts";

const MIB = 1024 * 1024;

test("the total and the caps follow the limit, between a minimum and a maximum", () => {
  const sizes = [64, 608, 65_536].map((limit) => {
    const budget = new MemoryBudget(limit * MIB);
    return [budget.totalBytes / MIB, budget.capBytes("connections") / MIB];
  });
  assert.deepEqual(sizes, [
    [16, 16],
    [256, 56],
    [1024, 224],
  ]);
});

test("only a request that is alone may exceed the cap", () => {
  const account = new MemoryBudget(Infinity, { ranges: 100 }).account("ranges");
  assert.equal(account.tryTake(150), true);
  assert.equal(account.tryTake(50, 150), true);
  assert.equal(account.tryTake(1), false);
  account.release(101);
  assert.equal(account.tryTake(1), true);
  assert.equal(account.tryTake(1), false);
});

test("accounts share the total, and each keeps a guaranteed part", () => {
  const budget = new MemoryBudget();
  const locks = budget.account("locks");
  budget.account("watchers").take(512 * MIB);
  budget.account("ranges").take(256 * MIB);
  const replies = budget.account("replies");
  const limits = [0, 236, 256].map((mib) => {
    replies.set(mib * MIB);
    return locks.limitBytes / MIB;
  });
  assert.deepEqual(limits, [64, 20, 8]);
});

test("a closed scope returns its memory exactly once", () => {
  const budget = new MemoryBudget(Infinity, { replies: 100 });
  const scope = budget.scope();
  const closing = scope.account("replies");
  const staying = budget.scope().account("replies");
  closing.take(80);
  assert.equal(staying.tryTake(30), false);
  scope.close();
  assert.equal(staying.tryTake(30), true);
  closing.release(80);
  assert.equal(budget.usedBytes, 30);
  assert.equal(staying.usedBytes, 30);
});
