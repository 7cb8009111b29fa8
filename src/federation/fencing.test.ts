import assert from "node:assert/strict";
import { test } from "node:test";
import type { Addressee, Claim } from "../proto/gen/federationpb.ts";
import { claimOf, Fencing } from "./fencing.ts";
import { leaveLineage } from "./records.ts";
import {
  EAST,
  federation,
  LINEAGE,
  mode,
  synchronous,
  TestSite,
  WEST,
  witness,
} from "./testing/test-site.ts";

const ignore = (): void => {};

/** A member of `site` that has compared these claims with its history. */
function told(site: TestSite, ...claims: (Claim | undefined)[]): Fencing {
  const fencing = new Fencing(site.context(), () => false);
  const answers: boolean[] = [];
  for (const claim of claims) fencing.check(claim, (isChecked) => answers.push(isChecked));
  assert.deepEqual(
    answers,
    claims.map(() => true),
  );
  return fencing;
}

/** The claim of a standby that has one more write than a new federation. */
function laterClaim(): Claim {
  const { east, west } = federation();
  east.put("a");
  west.mirror(east);
  return claimOf(west)!;
}

test("a primary is fenced exactly by a history of its epoch number that it lacks", () => {
  const { east, west, north } = federation();
  const equal = claimOf(west)!;
  const harmless = [claimOf(new TestSite(WEST)), { ...equal, point: undefined }, equal];
  assert.equal(told(east, ...harmless, { ...laterClaim(), lineage: 5 }).fence, undefined);
  for (const claim of [laterClaim(), { ...equal, wasRefused: true }]) {
    const remedies = /west remembers.*latest data.*newest data.*give up.*promote --force/u;
    assert.match(told(east, claim).fence!.reason, remedies);
    assert.equal(told(north, claim).fence, undefined, "a standby is merely behind");
  }
  west.promote();
  north.promote();
  assert.equal(told(west, laterClaim()).fence, undefined);
  assert.equal(told(east, claimOf(west)).fence, undefined, "it steps down instead");
  assert.match(
    told(west, claimOf(north)).fence!.reason,
    /two promotions to epoch 2, and north.*--force/u,
  );
});

test("a member that may be behind its own cluster fences nothing", () => {
  for (const outcome of ["caught up", "no quorum", "still lacking"]) {
    const { east, west } = federation();
    const reads: ((isCurrent: boolean) => void)[] = [];
    const answers: boolean[] = [];
    const fencing = new Fencing(
      east.context({ afterLocalRead: (done) => reads.push(done) }),
      () => false,
    );
    fencing.check(claimOf(west), ignore);
    assert.ok(!fencing.isChecking, "a claim without a conflict needs no read");
    fencing.check(laterClaim(), (isChecked) => answers.push(isChecked));
    assert.equal(fencing.isChecking, true);
    assert.equal(fencing.fence, undefined);
    assert.deepEqual(answers, []);
    if (outcome === "caught up") east.put("a");
    reads[0]!(outcome !== "no quorum");
    assert.equal(fencing.isChecking, false);
    assert.equal(fencing.fence !== undefined, outcome === "still lacking");
    assert.deepEqual(answers, [outcome !== "no quorum"]);
  }
});

test("a fence is proposed until it is in the log, and only a later epoch ends it", () => {
  const { east } = federation();
  told(east).update();
  const fencing = told(east, laterClaim());
  east.hasQuorum = false;
  fencing.update();
  fencing.changed();
  fencing.check(laterClaim(), assert.ok);
  assert.ok(fencing.fence !== undefined && east.stored.fence === undefined);
  east.hasQuorum = true;
  fencing.update();
  fencing.update();
  assert.equal(east.log.length, 4);
  assert.match(told(east).fence!.reason, /lacks changes/u, "the other members stop too");
  east.promote();
  fencing.changed();
  fencing.changed();
  assert.equal(fencing.fence, undefined);
});

test("only one proposal of a fence is in flight", (t) => {
  const propose = t.mock.fn(() => true);
  const fencing = new Fencing(federation().east.context({ propose }), () => false);
  fencing.check(laterClaim(), ignore);
  fencing.update();
  fencing.update();
  assert.equal(propose.mock.callCount(), 1);
});

test("the highest epoch of the own lineage is remembered", () => {
  const { east, west, north } = federation();
  west.promote();
  assert.equal(told(east, claimOf(west), claimOf(north)).highestEpoch, 2);
  assert.equal(told(east, { ...claimOf(west)!, lineage: 5 }).highestEpoch, 0);
});

test("a cluster is ahead if it has released a request of this epoch that this one lacks", () => {
  const { east, west, north } = synchronous();
  east.put("a");
  assert.equal(told(north).ahead, undefined);
  assert.equal(told(north, claimOf(east)).ahead, undefined);
  east.progress(WEST);
  const behind = claimOf(west);
  west.promote();
  const fencing = told(north, behind, claimOf(east), behind, claimOf(west));
  assert.equal(fencing.ahead, "east");
  north.control({ case: "begin", value: west.state.epoch! });
  assert.equal(fencing.ahead, undefined);
  west.put("b");
  fencing.check(claimOf(west), ignore);
  assert.equal(fencing.ahead, "west");
  north.mirror(west);
  assert.equal(fencing.ahead, undefined);
});

test("a cluster without the state is fenced if it is the one that the sender expects", () => {
  const fenceOf = (site: TestSite, to: Partial<Addressee>, flag = "", wantsPrimary = false) => {
    const fencing = new Fencing(site.context({}, flag), () => wantsPrimary);
    const addressee = { name: "east", isAdvertised: false, otherUrls: ["u"], ...to };
    fencing.check({ ...laterClaim(), addressee }, ignore);
    if (site.state.stored === null) fencing.update();
    return fencing.fence;
  };
  const wiped = new TestSite(EAST);
  const { reason, ...rest } = fenceOf(wiped, {})!;
  assert.deepEqual(rest, {
    lineage: LINEAGE,
    urls: ["u"],
    isRejoining: false,
    evidence: undefined,
  });
  assert.match(reason, /west remembers this cluster as east.*wiped.*right data.*rejoin here/u);
  assert.ok(fenceOf(wiped, {}, "east"));
  assert.ok(fenceOf(wiped, { name: "x", isAdvertised: true }));
  assert.ok(!fenceOf(wiped, { name: "x", isAdvertised: true }, "east"), "it has its own name");
  assert.ok(!fenceOf(wiped, { name: "x" }), "a mistake in a URL");
  assert.ok(!fenceOf(wiped, {}, "", true), "a new standby");
  assert.deepEqual(wiped.log, []);
  wiped.init();
  assert.ok(!fenceOf(wiped, {}), "an unseeded standby");
  wiped.init({ lineage: 5 });
  assert.match(fenceOf(wiped, {})!.reason, /directories aside/u);
  leaveLineage(wiped.backend, LINEAGE);
  assert.ok(!fenceOf(wiped, {}), "the operator has given up that federation");
});

test("a standby from before a restore fences nothing once it and its primary are replaced", () => {
  const { east: oldPrimary, west: oldStandby, north } = federation();
  const addressee = { name: "east", isAdvertised: true, otherUrls: [] };
  const hello = { ...claimOf(oldStandby)!, addressee };
  const founded = (site: TestSite): TestSite => {
    site.state.save();
    site.state.erase();
    assert.ok(told(site, hello).fence, "the restored cluster has no standby yet");
    site.init({ lineage: 5 });
    site.control({ case: "join", value: oldStandby.site });
    return site;
  };
  assert.ok(told(founded(new TestSite(EAST)), hello).fence, "a wiped cluster");
  const east = founded(oldPrimary);
  assert.equal(told(east, hello).fence, undefined);
  assert.ok(told(east, { ...hello, lineage: 6 }).fence, "another lineage than the snapshot's");
  assert.ok(told(east, { ...claimOf(north)!, addressee }).fence, "it was not replaced");
  assert.ok(told(east, { ...hello, primary: "north" }).fence, "its primary was not replaced");
  oldStandby.promote();
  assert.ok(told(east, { ...claimOf(oldStandby)!, addressee }).fence, "it is a primary");
});

/** Member f of `east` is forced, after `before` has happened to it. */
function split(before: (forced: TestSite) => void = ignore, isForced = true) {
  const { east: forced, west, north } = federation();
  before(forced);
  forced.term += 1;
  forced.control({ case: "join", value: { ...forced.site, voters: ["f"], isForced } });
  return { east: federation().east, forced, west, north };
}

function elect(site: TestSite): void {
  site.term += 5;
  site.put("own");
}

test("a primary ignores only what a forced member has taken after it left the majority", () => {
  type Sites = ReturnType<typeof split>;
  const putLost = (site: TestSite): void => site.put("lost");
  const cases: [string, Sites, (sites: Sites) => unknown, boolean][] = [
    ["an idle majority", split(), ignore, true],
    ["a new leader", split(), ({ east }) => elect(east), true],
    ["only a report is missing", split((site) => site.progress(WEST)), ignore, true],
    ["the member was removed since", split(), ({ east }) => east.removed.push(0xfn), true],
    ["an earlier write is missing", split(putLost), ignore, false],
    ["another write has its number", split(putLost), ({ east }) => elect(east), false],
    ["an earlier term is missing", split(elect), ({ east }) => east.put("a"), false],
    ["an ordinary change of voters", split(ignore, false), ignore, false],
    ["the forced member, rolled back", split(), ({ east }) => (east.memberId = 0xfn), false],
    ["its cluster, rolled back", split(), (sites) => (sites.east = split().forced), false],
    ["forced too", split(), ({ east }) => (east.removed = east.leftBehind = [0xfn]), false],
    ["synchronous mode", split(), ({ forced }) => forced.control(mode("west")), false],
    ["a witness", split(), ({ forced }) => forced.control(witness(["w"])), false],
  ];
  for (const [why, sites, change, isIgnored] of cases) {
    change(sites);
    const { east, forced, west } = sites;
    forced.put("theirs");
    west.mirror(forced);
    const { fence, ignoredTimeline } = told(east, claimOf(west));
    assert.equal(fence === undefined, isIgnored, why);
    assert.equal(ignoredTimeline !== 0, isIgnored, why);
  }
});

test("only a standby that has followed the forced member stops, until a later epoch", () => {
  const { east, forced, west, north } = split();
  west.mirror(forced);
  const majority = told(east, claimOf(west));
  const hello = { ...claimOf(east)!, ignoredTimeline: majority.ignoredTimeline };
  assert.match(told(west, hello).fence!.reason, /force-new-cluster.*promote --force.*rejoin/u);
  assert.ok(!told(north, hello).fence && !told(west, claimOf(east)).fence);
  assert.ok(!told(forced, hello).fence && !told(north).ignores(claimOf(west)!));
  east.promote();
  assert.ok(!majority.ignores(claimOf(west)!), "the standby may fetch a seed");
  forced.promote();
  west.control({ case: "begin", value: forced.state.epoch! });
  assert.equal(told(west, hello).fence, undefined);
});
