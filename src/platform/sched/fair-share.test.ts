import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { ClientTable } from "./client-table.ts";
import { clientOf, FairShare, heaviestFirst, type Holding, type Party } from "./fair-share.ts";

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

test("whatever others take, a light user keeps its part and a new connection gets in", async () => {
  const step = fc.tuple(fc.constantFrom(null, "ann", "bob"), fc.nat(2), fc.nat(50), fc.nat(LIMIT));
  await fc.assert(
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
  const clock = new VirtualClock();
  const table = new ClientTable(50);
  const evicted: string[] = [];
  const connect = (remoteAddress: string, inputs = 1): void => {
    const evict = (): void => {
      evicted.push(remoteAddress);
      table.remove(connection);
    };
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
    const clock = new VirtualClock();
    const table = new ClientTable(4);
    const evicted: number[] = [];
    for (const [at, remoteAddress] of addresses.entries()) {
      const evict = (): void => void evicted.push(at);
      assert.ok(table.add({ remoteAddress, user: null, inputs: 1, lastInput: at, evict }, clock));
    }
    clock.runFor(0);
    assert.deepEqual(evicted, [0]);
  }
});

/** Parses "user host:port amount". The user "-" has no login. */
function holdingOf(text: string, evict = (): void => {}): Holding {
  const [user, address, amount] = text.split(" ") as [string, string, string];
  return { user: user === "-" ? null : user, address, amount: Number(amount), evict };
}

/** A limit that these holdings have just reached. `use.other` belongs to no holding. */
function fullLimit(texts: readonly string[], other = 0) {
  const clock = new VirtualClock();
  const held = new Map<number, Holding>();
  const evicted: number[] = [];
  for (const [at, text] of texts.entries()) {
    const evict = (): void => {
      if (held.delete(at)) evicted.push(at);
    };
    held.set(at, holdingOf(text, evict));
  }
  const use = { other, rankings: 0, rankingMs: 0 };
  const holdings = (): Iterable<Holding> => {
    use.rankings += 1;
    if (use.rankingMs > 0) clock.runFor(use.rankingMs);
    return held.values();
  };
  const used = (): number =>
    [...held.values()].reduce((sum, { amount }) => sum + amount, use.other);
  const share = new FairShare(clock, holdings, used);
  const claim = (text: string, excess = 0): boolean =>
    share.reclaim(holdingOf(text), holdingOf(text).amount, excess);
  const rankingsAfter = (ms: number): number => {
    clock.runFor(ms);
    share.canReclaim();
    return use.rankings;
  };
  return { clock, share, use, evicted, claim, rankingsAfter };
}

test("a client is a user at any address, or else a host at any port", () => {
  const names = ["a a:1", "a b:2", "- a:1", "- a:2", "- b:1"].map((it) => clientOf(holdingOf(it)));
  assert.deepEqual(names, ["user a", "user a", "host a", "host a", "host b"]);
});

for (const [rule, holdings, claimed, losers] of [
  ["twice the claimant's share is kept", ["ann a:1 20", "bob a:2 10"], "bob a:2 1", []],
  ["more than twice its share is lost", ["ann a:1 21", "bob a:2 10"], "bob a:2 1", [0]],
  ["a claimant may become as heavy as the loser", ["ann a:1 9", "bob a:2 1"], "bob a:2 8", [0]],
  ["a claimant may not become heavier", ["ann a:1 9", "bob a:2 1"], "bob a:2 9", []],
  ["a claim without a user may take an eighth", ["ann a:1 16"], "- a:2 2", [0]],
  ["a claim without a user may take no more", ["ann a:1 15"], "- a:2 2", []],
  ["a connection does not evict itself", ["ann a:1 50", "ann a:1 1"], "ann a:1 1", []],
  ["the largest holding is lost", ["ann a:1 2", "ann a:1 9", "ann a:1 3"], "bob a:2 9", [1]],
  ["a user's hosts count together", ["ann a:1 5", "ann b:1 6", "eve c:1 9"], "bob a:2 1", [1]],
  ["a host's ports count together", ["- a:1 5", "- a:2 6", "- c:1 9"], "- d:1 1", [1]],
  ["a heavy user loses before the claimant's host", ["ann a:1 9", "bob a:2 4"], "bob b:1 1", [0]],
] as const) {
  test(`at the limit, ${rule}`, () => {
    const { clock, evicted, claim } = fullLimit(holdings);
    assert.equal(claim(claimed), losers.length > 0);
    assert.equal(evicted.length, 0, "nothing is evicted inside the call");
    clock.runFor(0);
    assert.deepEqual(evicted, losers);
  });
}

test("evictions cover the excess and the claim, and pending ones are counted once", () => {
  const { clock, evicted, claim } = fullLimit(Array<string>(40).fill("ann a:1 2"));
  assert.ok(claim("bob a:2 2", 3) && claim("bob a:2 1", 5));
  clock.runFor(0);
  assert.equal(evicted.length, 3);
  assert.ok(claim("bob a:2 1"));
  clock.runFor(0);
  assert.equal(evicted.length, 4);
});

test("a claim that has no holding yet is passed over", () => {
  const { clock, evicted, claim } = fullLimit(["ann a:1 10", "eve a:2 4"]);
  assert.ok(claim("bob a:3 10") && claim("joe a:4 1", 10));
  clock.runFor(0);
  assert.deepEqual(evicted, [0, 1]);
});

test("nobody is evicted if the holdings are less than half of the use", () => {
  for (const other of [10, 11]) {
    const { share, claim } = fullLimit(["ann a:1 10"], other);
    assert.equal(share.canReclaim(), other === 10);
    assert.equal(claim("bob a:2 1"), other === 10);
  }
  assert.equal(fullLimit([]).share.canReclaim(), false);
});

test("a ranking is kept for 100 ms, or ten times as long as it took", () => {
  const { use, rankingsAfter } = fullLimit(["ann a:1 10"]);
  assert.equal(rankingsAfter(0), 1);
  assert.equal(rankingsAfter(99), 1);
  assert.equal(rankingsAfter(1), 2);
  use.rankingMs = 30;
  assert.equal(rankingsAfter(100), 3);
  assert.equal(rankingsAfter(299), 3);
  assert.equal(rankingsAfter(1), 4);
});

test("a ranking is renewed when over a quarter of the use has come after it", () => {
  const { use, rankingsAfter } = fullLimit(["ann a:1 20"], 10);
  rankingsAfter(0);
  use.other += 10;
  assert.equal(rankingsAfter(0), 1);
  use.other += 1;
  assert.equal(rankingsAfter(50), 2);
  assert.equal(rankingsAfter(99), 2);
});

test("a ranking is renewed when over a quarter of its holdings are evicted", () => {
  const { share, claim, rankingsAfter } = fullLimit(Array<string>(8).fill("ann a:1 10"));
  const rankings = [1, 2, 3].map(
    () => claim("bob a:2 1") && share.canReclaim() && rankingsAfter(0),
  );
  assert.deepEqual(rankings, [1, 1, 2]);
});

test("holdings are listed by the weight that their owners have left", () => {
  const texts = ["ann a:1 5", "ann a:1 6", "bob a:2 7", "- a:3 1", "eve a:4 2", "eve a:5 2"];
  const holdings = texts.map((text) => holdingOf(text));
  const order = Array.from(heaviestFirst(holdings), (each) => holdings.indexOf(each));
  assert.deepEqual(order, [1, 3, 2, 0, 4, 5]);
});

test("a limit that counts only holdings keeps its ranking after an eviction", () => {
  const clock = new VirtualClock();
  let rankings = 0;
  const share = new FairShare(clock, () => {
    rankings++;
    return Array(8).fill(holdingOf("ann a:1 10"));
  });
  share.reclaim({ user: "bob", address: "a:2" }, 1, 0);
  clock.runFor(0);
  assert.equal(share.canReclaim(), true);
  assert.equal(rankings, 1);
});
