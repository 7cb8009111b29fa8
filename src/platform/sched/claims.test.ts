import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { Claims } from "./claims.ts";
import { MemoryBudget } from "./memory-budget.ts";

test("of the small claims of the heaviest host, the oldest lose and not the largest", () => {
  const memory = new MemoryBudget(Infinity, { v2: 200_000 }).account("v2");
  const claims = new Claims(memory, new VirtualClock());
  const evicted: string[] = [];
  const take = (address: string, bytes: number): boolean =>
    claims.take(
      claims.open({ user: null, address }, () => evicted.push(address)),
      bytes,
    );
  take("light:1", 10_000);
  for (let port = 0; port < 17; port++)
    assert.ok(take(`heavy:${port}`, port === 12 ? 40_000 : 10_000));
  assert.deepEqual(evicted, ["heavy:0", "heavy:1", "heavy:2"]);
});

test("a claim without progress gives way to other connections, but not to a heavier user", () => {
  for (const [user, isEvicted] of [
    ["light", true],
    ["new", true],
    ["heavy", false],
  ] as const) {
    const clock = new VirtualClock();
    const claims = new Claims(new MemoryBudget(Infinity, { v2: 1_000_000 }).account("v2"), clock);
    let hasLost = false;
    claims.take(
      claims.open({ user: "light", address: "a:1" }, () => (hasLost = true)),
      100_000,
    );
    clock.runFor(3000);
    claims.take(
      claims.open({ user: "heavy", address: "a:2" }, () => {}),
      900_000,
    );
    claims.take(
      claims.open({ user, address: "a:3" }, () => {}),
      100_000,
    );
    clock.runFor(0);
    assert.equal(hasLost, isEvicted, user);
  }
});
