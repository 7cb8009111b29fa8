import assert from "node:assert/strict";
import { test } from "node:test";
import { createFence } from "../proto/gen/federationpb.ts";
import { SynchronousState } from "../proto/gen/skeinpb.ts";
import { claimOf, Fencing } from "./fencing.ts";
import { pointOf } from "./history.ts";
import type { Links } from "./links.ts";
import { CallError } from "./remote.ts";
import { Takeover } from "./takeover.ts";
import {
  EAST,
  federation,
  mode,
  NORTH,
  synchronous,
  type TestSite,
  WEST,
  witness,
} from "./testing/test-site.ts";
import {
  type CurrentWitness,
  recordOf,
  type WitnessChange,
  type WitnessRecord,
} from "./witness/witness.ts";

const { OFF, JOINING } = SynchronousState;

/** The leader of `site`. The witness has `record`, if the site's state has a witness. */
function leaderOf(site: TestSite, record: WitnessRecord | null = null) {
  const third = {
    seen: { record, modRevision: 1, lease: 0n },
    error: null as CallError | null,
    answer: true as boolean | CallError,
    swaps: [] as WitnessChange[],
    read: (done: (result: unknown) => void) => done(third.error ?? third.seen),
    swap(change: WitnessChange, done: (result: unknown) => void) {
      third.swaps.push(change);
      done(third.answer);
    },
  };
  const views = new Map<number, unknown>();
  const links = {
    completeMs: 0,
    isDisplaced: false,
    isPrimaryReplaced: false,
    viewOf: (id: number) => views.get(id) ?? null,
  };
  const current = { get: (): unknown => (site.shared.witness === undefined ? null : third) };
  const fencing = new Fencing(site.context(), () => false);
  const takeover = new Takeover(site.context(), {
    witness: current as CurrentWitness,
    links: links as Links,
    fencing,
    promises: { objection: () => null, intend: (_roster, done) => done(null) },
  });
  const outcome = (): string =>
    `${site.state.epoch!.lossless ? "lossless" : "lossy"} ${site.state.epoch!.number}`;
  /** Lets these times pass. Returns the new epoch, or else the problem. */
  const byItself = (pausesMs = [0, 1500]): string => {
    for (const ms of pausesMs) {
      site.nowMs += ms;
      takeover.update();
    }
    return site.state.isPrimary ? outcome() : takeover.problem.text;
  };
  const byHand = (isForced = false): string => {
    let result = "";
    takeover.plan({ isForced, isAutomatic: false }, (plan) => {
      if (typeof plan === "string") result = plan;
      else takeover.carryOut(plan, (failure) => void (result = failure ?? outcome()));
    });
    return result;
  };
  return { third, views, links, fencing, takeover, byItself, byHand };
}

function withWitness(sites = synchronous()) {
  const { east, west, north } = sites;
  east.control(witness(["w"]));
  for (const standby of [west, north]) standby.mirror(east);
  return { ...sites, record: recordOf(east.shared) };
}

test("without a witness, only the successor takes over by itself or without loss", () => {
  for (const [successor, heard, isForced, expected] of [
    [null, 1, false, "lossy 2"],
    [null, 5, false, "lossy 6"],
    [WEST, 1, false, "lossless 2"],
    [WEST, 1, true, "lossy 3"],
    [WEST, 2, false, "lossy 3"],
    [NORTH, 1, false, "lossy 3"],
  ] as const) {
    const { east, west } = synchronous();
    if (successor !== null) east.end(successor);
    west.mirror(east);
    const { fencing, byItself, byHand } = leaderOf(west);
    fencing.heard(heard);
    const isLossless = expected.startsWith("lossless");
    if (!isForced) assert.equal(byItself([0]), isLossless ? expected : "");
    if (!isLossless) assert.equal(byHand(isForced), expected);
    assert.equal(west.shared.waitsFor, isLossless ? EAST : 0);
  }
});

test("a primary or a fenced cluster is promoted only by force, which removes the witness", () => {
  const { east, west, record } = withWitness();
  assert.match(leaderOf(east).byHand(), /is the primary/u);
  assert.match(leaderOf(federation().east).byHand(), /is the primary/u);
  const fence = { case: "fence", value: { ...createFence(), reason: "fenced" } } as const;
  west.control(fence);
  const { byItself, byHand } = leaderOf(west, record);
  assert.equal(byItself(), "");
  assert.equal(byHand(), "fenced");
  assert.equal(byHand(true), "lossy 2");
  assert.equal(west.shared.witness, undefined);
  west.promote({ lossless: true });
  west.control(fence);
  assert.equal(byHand(true), "lossy 5", "a rival of epoch 3 may have bumped the revision");
  west.promote({ lossless: true });
  assert.equal(byHand(true), "lossy 7");
});

test("a third cluster takes over queued writes only once the synchronous standby has them", () => {
  const { east, west, north } = synchronous();
  east.put("queued");
  east.end(NORTH);
  north.mirror(east);
  const { views, byItself } = leaderOf(north);
  const forked = { point: { ...pointOf(east.shared), timeline: 9 } };
  const sender = west.site;
  const complete = claimOf(north);
  for (const view of [
    null,
    { sender },
    { sender, claim: claimOf(west) },
    { sender, claim: forked },
    { claim: complete },
    { sender: north.site, claim: complete },
    { sender: { ...sender, voters: ["99"] }, claim: complete },
  ]) {
    views.set(WEST, view);
    assert.match(byItself(), /waits for the synchronous standby west.*promote/u);
  }
  west.mirror(east);
  views.set(WEST, { sender, claim: claimOf(west) });
  assert.equal(byItself(), "lossless 2");
  assert.equal(north.shared.waitsFor, WEST);
});

test("a switch-over that begins during a read of the witness also waits for that standby", () => {
  const { east, north, record } = withWitness();
  const { third, byItself } = leaderOf(north, record);
  third.read = (done) => {
    east.put("queued");
    east.end(NORTH);
    north.mirror(east);
    done(third.seen);
  };
  assert.match(byItself([0]), /waits for the synchronous standby west/u);
  assert.deepEqual(third.swaps, []);
});

test("a promotion during a switch-over suspends the mode only if the standby lacks writes", () => {
  for (const hasWitness of [false, true]) {
    for (const lacksWrites of [false, true]) {
      const { east, north, record } = hasWitness
        ? withWitness()
        : { ...synchronous(), record: null };
      if (lacksWrites) east.put("queued");
      east.end(NORTH);
      north.mirror(east);
      assert.equal(leaderOf(north, record).byHand(), "lossless 2");
      assert.equal(north.shared.state, lacksWrites ? OFF : JOINING);
    }
  }
});

test("a switch-over ends the lease, and keeps the mode unless a third cluster was dropped", () => {
  for (const [name, isDropped, waitsFor] of [
    ["west", false, EAST],
    ["west", true, EAST],
    ["north", false, WEST],
    ["north", true, 0],
  ] as const) {
    const { east, [name]: next, record } = withWitness();
    const { third, byItself } = leaderOf(next, record);
    third.seen.lease = 7n;
    assert.equal(byItself(), "");
    if (isDropped) east.step({ state: OFF });
    if (name === "west") east.put("a");
    east.end(next.site.id);
    next.mirror(east);
    assert.equal(byItself([0]), "lossless 2");
    assert.equal(next.shared.waitsFor, waitsFor);
    assert.equal(third.swaps[0]!.lease, "end");
  }
});

test("the witness's record decides who takes over, and whether that is lossless", () => {
  const point = withWitness().record.point!;
  const later = { ...point, index: point.index + 1 };
  const won = { epoch: 2, primary: WEST, generation: 0, lossless: true };
  const cases: [Partial<WitnessRecord> | null, RegExp, RegExp?][] = [
    [{}, /lossless 2/u],
    [{ generation: 1 }, /lossless 2/u],
    [{ point: { ...later, released: point.sequence } }, /lossless 2/u],
    [
      { point: { ...later, released: point.sequence + 1 } },
      /may lack writes.*promote/u,
      /lossy 2/u,
    ],
    [{ point: { ...later, epochId: 9 } }, /may lack writes/u, /lossy 2/u],
    [{ point: { ...point, timeline: 9 } }, /may lack writes/u, /lossy 2/u],
    [{ takeover: NORTH }, /not the synchronous/u, /lossy 2/u],
    [{ takeover: "none" }, /not the synchronous/u, /lossy 2/u],
    [{ takeover: "any", generation: 1 }, /not know of synchronous mode/u, /lossy 2/u],
    [{ takeover: "any" }, /lossy 2/u],
    [{ primary: NORTH }, /not know its epoch/u, /lossy 2/u],
    [{ epoch: 3 }, /lacks epoch 3/u, /lossy 4/u],
    [won, /lossless 2/u],
    [{ ...won, lossless: false }, /lossy 2/u],
    [{ ...won, epoch: 1 }, /not know its epoch/u, /lossy 2/u],
    [{ ...won, generation: 1 }, /lacks epoch 2/u, /lossy 3/u],
    [{ ...won, primary: NORTH }, /lacks epoch 2/u, /lossy 3/u],
    [{ ...won, point: later }, /lacks epoch 2/u, /lossy 3/u],
    [{ takeover: "retired" }, /cannot fence/u, /--force/u],
    [null, /cannot fence/u, /--force/u],
  ];
  for (const [change, automatic, manual] of cases) {
    const { west, record } = withWitness();
    const { fencing, byItself, byHand } = leaderOf(west, change && { ...record, ...change });
    fencing.heard(1);
    assert.match(byItself(), automatic, JSON.stringify(change));
    if (manual !== undefined) assert.match(byHand(), manual, JSON.stringify(change));
    assert.ok(west.shared.witness);
  }
});

test("the record proves nothing if this cluster knows of something newer", () => {
  for (const news of ["epoch", "write", "drop", "new seed", "other standby"]) {
    const { east, west, record } = withWitness();
    const { fencing, byHand } = leaderOf(west, record);
    if (news === "epoch") fencing.heard(2);
    if (news === "drop") east.step({ state: OFF });
    if (news === "new seed") east.step({ state: JOINING, waitsFor: WEST });
    if (news === "other standby") east.step({ state: JOINING, waitsFor: NORTH });
    west.mirror(east);
    east.put("a");
    east.progress(WEST);
    if (news === "write") fencing.check(claimOf(east), () => {});
    assert.equal(byHand(), news === "epoch" ? "lossy 3" : "lossy 2", news);
  }
});

test("a successor or a winner of the record gives way to a later epoch", () => {
  for (const [change, heard] of [
    [{ epoch: 3 }, 1],
    [{}, 3],
    [{ epoch: 2, primary: WEST, generation: 0 }, 3],
  ] as const) {
    const { east, west, record } = withWitness();
    east.end(WEST);
    west.mirror(east);
    const { fencing, byItself } = leaderOf(west, { ...record, ...change });
    fencing.heard(heard);
    assert.match(byItself(), /lacks epoch 3/u);
  }
});

test("a standby has every write if a newer record names it, or if it saw the epoch end", () => {
  const { east, west, north } = withWitness(federation());
  east.control(mode("west"));
  west.mirror(east);
  east.progress(WEST);
  east.end(WEST);
  north.mirror(east);
  for (const site of [west, north]) {
    assert.equal(leaderOf(site, recordOf(east.shared)).byItself(), "lossless 2");
    assert.equal(site.shared.state, OFF, "a fail-over suspends the mode");
  }
});

test("the lease must be gone for 1.5 s on end, as the leader sees it", () => {
  for (const event of ["lease", "error", "new record", "follower"]) {
    const { west, record } = withWitness();
    const { third, byItself, byHand } = leaderOf(west, record);
    assert.equal(byItself([9000, 1499]), "");
    if (event === "lease") third.seen.lease = 7n;
    if (event === "error") third.error = new CallError(14, "down");
    west.isLeader = event !== "follower";
    if (event === "new record") third.seen.modRevision += 1;
    else assert.equal(byItself([500, 5000]), event === "error" ? "down" : "");
    if (event === "lease") assert.match(byHand(), /east is the primary and has its lease/u);
    third.seen.lease = 0n;
    third.error = null;
    west.isLeader = true;
    assert.equal(byItself([500, 1000]), "");
    assert.equal(byItself([499]), "");
    assert.equal(byItself([1]), "lossless 2");
  }
});

test("an asynchronous standby that was over a minute behind waits for the operator", () => {
  for (const [ageMs, expected] of [
    [68_000, /lossy 2/u],
    [68_001, /far behind/u],
  ] as const) {
    const { west, record } = withWitness(federation());
    const { links, byItself } = leaderOf(west, { ...record, generation: 0 });
    links.completeMs = -ageMs;
    assert.match(byItself(), expected);
  }
});

test("an epoch begins only after the record names this cluster, and only with a quorum", () => {
  const { west, record } = withWitness();
  const { third, byItself, byHand } = leaderOf(west, record);
  west.hasQuorum = false;
  assert.equal(byItself(), "");
  assert.equal(third.swaps.length, 0);
  assert.equal(byHand(), "the promotion timed out");
  const claimed = {
    epoch: 2,
    primary: WEST,
    generation: 0,
    takeover: "none",
    lossless: true,
    point: pointOf(west.shared),
  };
  assert.deepEqual(third.swaps, [{ seen: third.seen, record: claimed, lease: "free" }]);
  west.hasQuorum = true;
  third.answer = false;
  assert.match(byItself([500, 1500]), /has just changed/u);
  third.answer = new CallError(14, "down");
  assert.equal(byHand(), "down");
  assert.equal(west.state.isPrimary, false);
});

test("a plan is void once this cluster has followed another promotion", () => {
  for (const epoch of [2, 3]) {
    const { west, north } = federation();
    north.promote();
    west.control({ case: "begin", value: north.state.epoch! });
    const failures: unknown[] = [];
    const plan = { from: 1, epoch, lossless: true, removesWitness: false, swap: null };
    leaderOf(west).takeover.carryOut(plan, (failure) => failures.push(failure));
    assert.deepEqual(failures, ["the promotion timed out"]);
    assert.equal(west.state.isPrimary, false);
  }
});

test("a standby reads the witness twice a second", (t) => {
  const { west, record } = withWitness();
  const { third, byItself } = leaderOf(west, record);
  const read = t.mock.method(third, "read");
  byItself([0, 499, 1, 499]);
  assert.equal(read.mock.callCount(), 2);
});

test("a copy of the synchronous standby takes over neither by itself nor without loss", () => {
  for (const isSwitchover of [false, true]) {
    const { east, west, record } = withWitness();
    if (isSwitchover) east.end(WEST);
    west.mirror(east);
    const { links, byItself, byHand } = leaderOf(west, record);
    links.isDisplaced = true;
    assert.match(byItself(), /another cluster is the synchronous standby/u);
    if (!isSwitchover) assert.equal(byHand(), "lossy 2");
  }
});

test("a standby that has not caught up since its start is lossless only after a step down", () => {
  for (const hasEnded of [false, true]) {
    const { east, west, record } = withWitness();
    if (hasEnded) east.end(NORTH);
    west.mirror(east);
    const { links, byItself } = leaderOf(west, record);
    links.completeMs = Number.NEGATIVE_INFINITY;
    assert.equal(byItself(), hasEnded ? "lossless 2" : "lossy 2");
  }
});

test("a primary whose successor never takes over returns, although no roster has it", () => {
  const { east, record } = withWitness();
  east.end(WEST);
  assert.equal(leaderOf(east, record).byItself(), "lossless 2");
});

/** `north` has the writes `kept`. `east` and `west` were rolled back, and have taken `own`. */
function forked(isSynchronous: boolean, kept: string[], own: string[]) {
  const history = (keys: string[], terms: number) => {
    const sites = withWitness(isSynchronous ? synchronous() : federation());
    const { east, west, north } = sites;
    east.term += terms;
    east.progress(NORTH);
    east.put(...keys);
    east.progress(WEST);
    for (const standby of [west, north]) standby.mirror(east);
    return sites;
  };
  return { ...history(own, 1), north: history(kept, 0).north };
}

/** The claim of `primary` once that of `other` has fenced it. */
function fencedClaim(primary: TestSite, other: TestSite) {
  const fencing = new Fencing(primary.context(), () => false);
  fencing.check(claimOf(other), () => {});
  fencing.update();
  assert.ok(primary.stored.fence);
  return claimOf(primary);
}

test("a standby does not choose between two histories, however long they are", () => {
  for (const isSynchronous of [false, true]) {
    for (const own of [[], ["x"], ["x", "y"], ["x", "y", "z"]]) {
      for (const source of ["north", "the fenced primary"]) {
        const { east, west, north, record } = forked(isSynchronous, ["a", "b"], own);
        const { fencing, byItself, byHand } = leaderOf(west, record);
        fencing.check(claimOf(east), () => {});
        fencing.check(source === "north" ? claimOf(north) : fencedClaim(east, north), () => {});
        const lagging = withWitness(isSynchronous ? synchronous() : federation()).north;
        fencing.check(claimOf(lagging), () => {});
        const why = `${isSynchronous} ${own.length} ${source}`;
        assert.match(byItself(), /may lack writes that north has.*promote/u, why);
        assert.equal(fencing.ahead, "north", why);
        assert.equal(byHand(), "lossy 2", why);
      }
    }
  }
});

test("a standby replaces a rolled-back primary only if that has acknowledged nothing", () => {
  for (const isSynchronous of [false, true]) {
    for (const own of [[], ["x"]]) {
      const { east } = forked(isSynchronous, [], own);
      const {
        east: original,
        west,
        record,
      } = withWitness(isSynchronous ? synchronous() : federation());
      original.put("a", "b");
      west.mirror(original);
      const { fencing, byItself } = leaderOf(west, record);
      fencing.check(fencedClaim(east, west), () => {});
      assert.match(byItself(), own.length === 0 ? /loss(y|less) 2/u : /writes that east has/u);
    }
  }
});

test("an asynchronous standby that merely lags takes over, also after a fork has ended", () => {
  const { east: wrong } = forked(false, [], ["x", "y", "z"]);
  const { east, west, north, record } = withWitness(federation());
  east.put("a");
  west.mirror(east);
  const { fencing, byItself } = leaderOf(west, record);
  fencing.check(fencedClaim(wrong, west), () => {});
  assert.equal(fencing.rival, "east");
  east.put("b");
  north.mirror(east);
  for (const site of [east, north]) fencing.check(claimOf(site), () => {});
  assert.equal(byItself(), "lossy 2");
});

test("a standby does not choose between its federation and one at the primary's address", () => {
  const { west, record } = withWitness();
  const { links, byItself, byHand } = leaderOf(west, record);
  links.isPrimaryReplaced = true;
  assert.match(byItself(), /may lack writes that east has/u);
  assert.equal(byHand(), "lossy 2");
});

test("a forced promotion skips the epochs that this member has seen at the witness", () => {
  for (const fields of [{}, { takeover: "retired" }, { primary: WEST }] as const) {
    const { west, record } = withWitness();
    const { byItself, byHand } = leaderOf(west, { ...record, epoch: 3, ...fields });
    assert.match(byItself(), /lacks epoch 3|does not know the primary/u);
    assert.equal(byHand(true), "lossy 4");
  }
});
