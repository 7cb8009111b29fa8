import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { VirtualClock } from "../../sim/world/clock.ts";
import { ClientTable } from "./client-table.ts";
import { FairQueue } from "./fair-queue.ts";
import { FairShare, type Holding, type Party } from "./fair-share.ts";

const LIMIT = 300;

function newLimit() {
  const clock = new VirtualClock();
  const held = new Set<Holding>();
  const share = new FairShare(clock, () => held);
  /** Takes single units until one is refused, and returns their number. */
  const take = (party: Party, wanted = 2 * LIMIT): number => {
    for (let taken = 0; taken < wanted; taken++) {
      if (held.size >= LIMIT && !share.reclaim(party, 1, held.size - LIMIT)) return taken;
      const holding: Holding = { ...party, amount: 1, evict: () => void held.delete(holding) };
      held.add(holding);
      clock.runFor(1);
      assert.ok(held.size <= LIMIT);
    }
    return wanted;
  };
  return { held, take };
}

test("a lone client may use everything, and a second user, host or connection gets a third", () => {
  for (const [user, address] of [
    ["bob", "a:1"],
    ["ann", "b:1"],
    ["ann", "a:2"],
  ] as const) {
    const { take } = newLimit();
    assert.equal(take({ user: "ann", address: "a:1" }), LIMIT);
    assert.equal(take({ user, address }), LIMIT / 3);
    assert.equal(take({ user: "ann", address: "a:1" }), 0);
  }
});

test("callers without a user get little and lose it first", () => {
  const parties = [null, "ann"].map((user) => ({ user, address: "a:1" }));
  const takenBy = (order: Party[], { take } = newLimit()) => order.map((party) => take(party));
  assert.deepEqual(takenBy(parties), [LIMIT, 240]);
  assert.deepEqual(takenBy(parties.toReversed()), [LIMIT, 18]);
});

test("whatever others take, a light user keeps its part and a new connection gets in", () => {
  const step = fc.tuple(fc.constantFrom(null, "ann", "bob"), fc.nat(2), fc.nat(50), fc.nat(LIMIT));
  fc.assert(
    fc.property(fc.array(step, { maxLength: 20 }), (steps) => {
      const { held, take } = newLimit();
      for (const [at, [user, host, port, wanted]] of steps.entries()) {
        take({ user, address: `${host}:${port}` }, wanted);
        assert.equal(take({ user: "root", address: "0:0" }, 1), 1);
        assert.equal(take({ user: null, address: `${host}:${100 + at}` }, 1), 1);
      }
      assert.equal([...held].filter(({ user }) => user === "root").length, steps.length);
    }),
  );
});

test("a flood of connections spares users, other hosts and busy clients", () => {
  const [clock, table] = [new VirtualClock(), new ClientTable(50)];
  const evicted: string[] = [];
  const connect = (remoteAddress: string, inputs = 1): void => {
    const evict = (): void => (evicted.push(remoteAddress), table.remove(connection));
    const connection = { remoteAddress, user: null, inputs, lastInput: ++table.inputs, evict };
    assert.ok(table.add(connection, clock));
    clock.runFor(0);
  };
  connect("a:user");
  table.identify("a:user", "ann");
  connect("b:other");
  connect("a:busy", 10);
  connect("a:one request", 2);
  const flood = Array.from({ length: 546 }, (_, port) => `a:${port}`);
  for (const address of flood) connect(address);
  assert.deepEqual(evicted, flood.slice(0, 500));
});

test("connections with one address, to two listeners or a unix socket, are evicted by age", () => {
  for (const addresses of [["a:1", "a:2", "a:3", "a:3", "a:4"], Array<string>(5).fill("@")]) {
    const [clock, table] = [new VirtualClock(), new ClientTable(4)];
    const evicted: number[] = [];
    for (const [at, remoteAddress] of addresses.entries()) {
      const evict = (): void => void evicted.push(at);
      assert.ok(table.add({ remoteAddress, user: null, inputs: 1, lastInput: at, evict }, clock));
    }
    clock.runFor(0);
    assert.deepEqual(evicted, [0]);
  }
});

test("a queue serves light clients first, and drops the oldest entry of the heaviest", () => {
  const queue = new FairQueue<number, number>();
  const clients = ["a 1", "a 1", "a 1", "a 2", "b 1"];
  for (const [at, client] of clients.entries()) queue.add(at, client.split(" "), at);
  assert.equal(queue.takeHeaviest(), 0);
  assert.deepEqual(
    clients.map(() => queue.takeLightest()),
    [4, 3, 1, 2, undefined],
  );
});
