import assert from "node:assert/strict";
import { test } from "node:test";
import type { Site } from "../proto/gen/federationpb.ts";
import { type ConfigureRequest, SynchronousState } from "../proto/gen/skeinpb.ts";
import * as rules from "./shared.ts";
import {
  EAST,
  federation,
  mode,
  NORTH,
  siteOf,
  synchronous,
  type TestSite,
  WEST,
  witness,
} from "./testing/test-site.ts";

const { OFF, JOINING, ACTIVE, LEAVING } = SynchronousState;

function joins(primary: TestSite, value: Site): boolean {
  primary.control({ case: "join", value });
  return rules.isRegistered(primary.shared, value);
}

test("only the synchronous standby releases requests, and only those that it can have", () => {
  const { east } = synchronous();
  const { generation } = east.shared;
  east.put("a", "b");
  for (const [site, sequence, released] of [
    [NORTH, 5, 3],
    [WEST, 6, 3],
    [WEST, 4, 4],
    [WEST, 3, 4],
    [WEST, 5, 5],
  ] as const) {
    east.progress(site, sequence);
    assert.equal(east.shared.released, released);
    assert.equal(east.applied.length, released - 3);
  }
  assert.equal(east.shared.generation, generation);
});

test("writes wait at once, and the mode is active once the standby has earlier ones", () => {
  for (const by of ["operator", "step"]) {
    const { east } = federation();
    east.put("before");
    if (by === "operator") east.control(mode("west"));
    else east.step({ state: JOINING, waitsFor: WEST });
    east.put("after");
    east.progress(WEST, 2);
    assert.partialDeepStrictEqual(east.shared, { state: JOINING, generation: 1 });
    east.progress(WEST, 3);
    assert.partialDeepStrictEqual(east.shared, { state: ACTIVE, generation: 2 });
    assert.deepEqual(east.applied, ["before"]);
  }
});

test("writes stop waiting only by a current step that turns the mode off", () => {
  const { east } = synchronous();
  east.put("a");
  for (const standby of ["north", ""]) east.control(mode(standby));
  east.step({ state: OFF, generation: east.shared.generation - 1 });
  assert.partialDeepStrictEqual(east.shared, { state: ACTIVE, waitsFor: WEST });
  east.step({ state: LEAVING, waitsFor: WEST });
  east.progress(WEST, 3);
  assert.deepEqual(east.applied, []);
  assert.equal(east.shared.state, LEAVING);
  east.step({ state: OFF });
  east.control(mode(""));
  east.put("b");
  assert.deepEqual(east.applied, ["a", "b"]);
});

test("no cluster takes the name of the primary or of the synchronous standby by joining", () => {
  const moved = (id: number, ...urls: string[]): Site => ({ ...siteOf(id), urls });
  for (const [site, active, dropped, leaving] of [
    [siteOf(9, "south"), true, true, true],
    [siteOf(9, "north"), true, true, false],
    [siteOf(9, "east"), false, false, false],
    [siteOf(9, "west"), false, false, false],
    [{ ...siteOf(WEST), id: 9 }, false, false, false],
    [moved(WEST, "new"), false, true, false],
    [moved(WEST, "new", "http://host2"), true, true, true],
    [moved(NORTH, "new"), true, true, true],
    [moved(EAST, "new"), true, true, true],
  ] as const) {
    const primaries = [0, 1, 2].map(() => synchronous().east);
    primaries[1]!.step({ state: OFF });
    primaries[2]!.control(mode("north"));
    assert.deepEqual(
      primaries.map((each) => joins(each, site)),
      [active, dropped, leaving],
      `${site.id} ${site.name}`,
    );
    assert.equal(primaries[0]!.shared.mode!.standby, "west");
  }
});

test("the synchronous standby can publish its first URLs, and move one member at a time", () => {
  const { east } = federation();
  joins(east, { ...siteOf(WEST), urls: [] });
  east.control(mode("west"));
  for (const urls of [["a", "b"], ["b", "c"], ["c"]])
    assert.ok(joins(east, { ...siteOf(WEST), urls }));
});

test("a removal frees the name, keeps writes waiting, and hits only the intended site", () => {
  const { east } = synchronous();
  east.control({ case: "remove", value: siteOf(WEST) });
  east.put("a");
  assert.deepEqual(east.applied, []);
  assert.equal(rules.wantedStandby(east.shared), rules.VACANT);
  assert.equal(rules.nameOf(east.shared, rules.VACANT), "west");
  assert.equal(rules.nameOf(east.shared, WEST), "a removed cluster");
  assert.equal(rules.nameOf(east.shared, EAST), "east");
  assert.match(rules.removalProblem(east.shared, "west")!, /"west"; there are east, north$/u);
  assert.match(rules.removalProblem(east.shared, "east")!, /is the primary/u);
  assert.ok(joins(east, siteOf(9, "west")));
  for (const id of [WEST, EAST, NORTH, NORTH]) east.control({ case: "remove", value: siteOf(id) });
  assert.deepEqual(east.shared.removed, [WEST, NORTH]);
  assert.equal(east.shared.sequence, 7);
  joins(east, siteOf(NORTH));
  assert.deepEqual(
    east.shared.sites.map(({ id }) => id),
    [EAST, NORTH, 9],
  );
  assert.deepEqual(east.shared.removed, [WEST]);
});

test("a replaced standby that is promoted regains its name, and waits for the old primary", () => {
  const { east, west } = synchronous();
  east.control({ case: "remove", value: west.site });
  joins(east, siteOf(9, "west"));
  west.mirror(east);
  west.promote();
  assert.ok(joins(west, west.site));
  assert.equal(rules.wantedStandby(west.shared), EAST);
});

test("a new epoch keeps the mode, and waits from its start only if it says so", () => {
  for (const [name, isSynchronous, standby, waitsFor] of [
    ["west", true, "east", EAST],
    ["west", false, "east", 0],
    ["north", true, "west", WEST],
  ] as const) {
    const { east, [name]: next } = synchronous();
    east.end(next.site.id);
    next.mirror(east);
    next.promote({ isSynchronous });
    next.put("a");
    assert.partialDeepStrictEqual(next.shared, {
      mode: { standby },
      waitsFor,
      successor: 0,
      generation: 1,
    });
    assert.equal(next.applied.length, isSynchronous ? 0 : 1);
  }
});

test("a primary counts as superseded if it has stepped down without a successor", () => {
  for (const successor of [0, WEST]) {
    const { east } = federation();
    assert.ok(!rules.isSuperseded(east.shared));
    east.end(successor);
    assert.equal(rules.isSuperseded(east.shared), successor === 0);
  }
});

test("a configuration that cannot work is explained, and changes nothing", () => {
  const { east } = federation();
  east.control(witness(["w"]));
  for (const [{ value }, problem] of [
    [mode("east"), /is the primary/u],
    [mode("south"), /no cluster is called/u],
    [witness(["other"]), /remove it first/u],
    [{ value: { change: undefined, force: false } }, /changes nothing/u],
  ] as const) {
    const before = structuredClone(east.shared);
    assert.match(rules.configurationProblem(east.shared, value as ConfigureRequest)!, problem);
    rules.configure(east.shared, value as ConfigureRequest);
    assert.deepEqual(east.shared, before);
  }
});

test("a witness stays until a step, a forced removal or a forced promotion removes it", () => {
  for (const by of ["step", "force", "promotion"]) {
    const { east } = federation();
    east.control(witness([]));
    assert.ok(!east.shared.witnessRetiring);
    east.control(witness(["w"]));
    east.control(witness([]));
    east.promote();
    assert.partialDeepStrictEqual(east.shared, {
      witness: { endpoints: ["w"] },
      witnessRetiring: true,
    });
    if (by === "step") east.step({ removesWitness: true });
    else if (by === "force") east.control(witness([], true));
    else east.promote({ removesWitness: true });
    const { shared } = east;
    assert.equal(shared.witness, undefined);
    assert.equal(shared.witnessRetiring, false);
    assert.equal(shared.sequence, by === "promotion" ? 5 : 6);
  }
});

test("the record keeps the latest 32 epochs and removed sites", () => {
  const { east } = federation();
  for (let id = 10; id < 50; id += 1) {
    east.promote();
    joins(east, siteOf(id, "south"));
    east.control({ case: "remove", value: siteOf(id, "south") });
  }
  assert.equal(east.shared.epochs[0]!.number, 10);
  assert.equal(east.shared.removed[0], 18);
});

test("the synchronous standby's voters may change unless the old and the new can both run", () => {
  const withVoters = (ids: string): Site => ({ ...siteOf(WEST), voters: ids.split("") });
  for (const [one, other, expected] of [
    ["a", "ab", true],
    ["ab", "abc", true],
    ["abc", "abd", true],
    ["ab", "abcd", true],
    ["a", "abc", false],
    ["ab", "abcde", false],
  ] as const) {
    for (const [before, after] of [
      [one, other],
      [other, one],
    ] as const) {
      const { east } = federation();
      joins(east, withVoters(before));
      east.control(mode("west"));
      assert.equal(joins(east, withVoters(after)), expected, `${before} to ${after}`);
    }
  }
});
