import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualClock } from "../../sim/world/clock.ts";
import { Reservations } from "./reservations.ts";
import { MemoryBudget } from "./memory-budget.ts";

test("of the small reservations of the heaviest host, the oldest lose and not the largest", () => {
  const memory = new MemoryBudget(Infinity, { v2: 200_000 }).account("v2");
  const reservations = new Reservations(memory, new VirtualClock());
  const evicted: string[] = [];
  const take = (address: string, bytes: number): boolean =>
    reservations.take(
      reservations.open({ user: null, address }, () => evicted.push(address)),
      bytes,
    );
  take("light:1", 10_000);
  for (let port = 0; port < 17; port++)
    assert.ok(take(`heavy:${port}`, port === 12 ? 40_000 : 10_000));
  assert.deepEqual(evicted, ["heavy:0", "heavy:1", "heavy:2"]);
});

test("a stalled reservation gives way to other connections, but not to a heavier user", () => {
  for (const [user, isEvicted] of [
    ["light", true],
    ["new", true],
    ["heavy", false],
  ] as const) {
    const clock = new VirtualClock();
    const reservations = new Reservations(
      new MemoryBudget(Infinity, { v2: 1_000_000 }).account("v2"),
      clock,
    );
    let hasLost = false;
    reservations.take(
      reservations.open({ user: "light", address: "a:1" }, () => (hasLost = true)),
      100_000,
    );
    clock.runFor(3000);
    reservations.take(
      reservations.open({ user: "heavy", address: "a:2" }, () => {}),
      900_000,
    );
    reservations.take(
      reservations.open({ user, address: "a:3" }, () => {}),
      100_000,
    );
    clock.runFor(0);
    assert.equal(hasLost, isEvicted, user);
  }
});
