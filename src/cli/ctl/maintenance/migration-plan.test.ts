import assert from "node:assert/strict";
import { test } from "node:test";
import { checkFlags } from "../../server/flags/report.ts";
import { etcdReleaseIn, type MemberFacts, migrationPlan } from "./migration-plan.ts";

const ETCD: MemberFacts = {
  name: "a",
  version: "3.6.16",
  storageVersion: "3.6.0",
  isLeader: false,
  isDowngrading: false,
  hasAuth: false,
  authRevision: 1,
  errors: [],
  features: null,
  v2Paths: null,
  ownV2: null,
};
const old = (version: string): MemberFacts => ({ ...ETCD, version, storageVersion: "" });

test("the plan skips Skein members, replaces the leader last, and keeps the old release", () => {
  const skein = { ...ETCD, name: "c", version: "3.7.1", features: [] };
  const plan = migrationPlan([{ ...ETCD, isLeader: true }, { ...ETCD, name: "b" }, skein]);
  const steps = [...plan.text.matchAll(/Stop (\w) .* Start (.*) with/gu)].map(
    ([, name, program]) => `${name} ${program}`,
  );
  assert.deepEqual(steps, ["b skein", "a skein", "b etcd 3.6", "c etcd 3.6", "a etcd 3.6"]);
  assert.equal(plan.isBlocked, false);
});

test("the plan warns of alarms beside etcd 3.5, if authentication is on", () => {
  const plan = (facts: MemberFacts, backTo: string | null = null): string =>
    migrationPlan([facts, { ...facts, name: "b" }], null, null, backTo).text;
  assert.match(plan({ ...old("3.5.35"), hasAuth: true }), /during an alarm/u);
  assert.match(plan({ ...ETCD, hasAuth: true }, "3.5"), /during an alarm/u);
  assert.doesNotMatch(plan(old("3.5.35")), /during an alarm/u);
  assert.doesNotMatch(plan({ ...ETCD, hasAuth: true }), /during an alarm/u);
});

test("the plan names each blocker", () => {
  const cases = [
    ["b is down", /b is down/u],
    [{ ...ETCD, version: "3.8.0" }, /3\.6 or 3\.7 first/u],
    [old("3.3.27"), /3\.4 or later first/u],
    [{ ...old("3.5.35"), v2Paths: [] }, /without --enable-v2 until/u],
    [{ ...old("3.4.23"), v2Paths: ["/1/lock", "/2/users/ann"] }, /lose: key \/lock, user ann\./u],
    [{ ...ETCD, errors: ["alarm:NOSPACE"] }, /NOSPACE/u],
    [{ ...ETCD, isDowngrading: true }, /downgrade cancel/u],
    [{ ...ETCD, authRevision: 2 }, /differ in their auth revision/u],
  ] as const;
  for (const [report, pattern] of cases) {
    const plan = migrationPlan([ETCD, report]);
    assert.equal(plan.isBlocked, true);
    assert.match(plan.text, pattern);
  }
});

test("Skein's v2 API blocks the way back, and keys that a proxy may serve are a warning", () => {
  const served: MemberFacts = { ...ETCD, features: [], ownV2: "served" };
  const blocked = migrationPlan([ETCD, served], null, null, "3.6");
  assert.equal(blocked.isBlocked, true);
  assert.match(blocked.text, /Blockers:\n.*v2-proxy/u);

  const warned = migrationPlan([{ ...served, ownV2: "stored" }], null, null, "3.6");
  assert.equal(warned.isBlocked, false);
  assert.match(warned.text, /Warnings:\n.*\n.*v2-proxy/u);

  const forward = migrationPlan([served]);
  assert.equal(forward.isBlocked, false);
  assert.match(forward.text, /Back to etcd:\n {2}1\. .*v2-proxy/u);
  assert.doesNotMatch(migrationPlan([ETCD], null, null, "3.6").text, /v2-proxy/u);
});

test("with authentication, an etcd with other permission checks blocks both directions", () => {
  const isBlocked = (version: string, hasAuth: boolean, count = 3): boolean =>
    migrationPlan(Array.from({ length: count }, () => ({ ...old(version), hasAuth }))).isBlocked;
  for (const [early, good] of [
    ["3.5.34", "3.5.35"],
    ["3.6.15", "3.6.16"],
    ["3.7.0", "3.7.1"],
  ]) {
    assert.equal(isBlocked(early, true), true, early);
    assert.equal(isBlocked(early, false), false, `${early} without authentication`);
    assert.equal(isBlocked(early, true, 1), false, `${early} alone`);
    assert.equal(isBlocked(good, true), false, good);
  }
  const skein = { ...ETCD, version: "3.7.4", features: [], hasAuth: true };
  const back = (to: string) => migrationPlan([skein, skein, skein], null, null, to);
  assert.equal(back("3.6.4").isBlocked, true);
  assert.equal(back("3.6.16").isBlocked, false);
  assert.equal(back("3.6").isBlocked, false);
  assert.match(back("3.6").text, /Warnings:\n.*3\.6\.16 or later/u);
});

test("the way back begins by disabling Skein's features", () => {
  const { text } = migrationPlan([{ ...ETCD, features: ["delete-denial"] }]);
  assert.match(text, /Back to etcd:\n {2}1\. .*feature disable delete-denial/u);
});

test("etcd 3.5 moves member by member, etcd 3.4 all at once, and both can return", () => {
  for (const [facts, there, back] of [
    [old("3.5.17"), /Stop a with .* skein/u, /Stop a with .* etcd 3\.5/u],
    [{ ...old("3.4.23"), v2Paths: [] }, /all of a, b .* skein/u, /all of a, b .* etcd 3\.4/u],
  ] as const) {
    const { text, isBlocked } = migrationPlan([facts, { ...facts, name: "b" }]);
    assert.equal(isBlocked, false);
    for (const line of [there, back, /b's host: .* --data-dir/u]) assert.match(text, line);
  }
});

test("a single member may keep --enable-v2, unless its directory blocks the move", () => {
  const members = [{ ...old("3.5.35"), v2Paths: [] }];
  assert.equal(migrationPlan(members).isBlocked, false);
  const blocked = migrationPlan(members, { path: "d", obstacle: { message: "v2", remedy: "Go." } });
  assert.equal(blocked.isBlocked, true);
  assert.doesNotMatch(blocked.text, /Checked/u);
});

test("a check that has passed is reported, and is not asked for again", () => {
  const member = old("3.5.35");
  const directory = { path: "/data", obstacle: null };
  const flags = checkFlags(["etcd", "--name=a"], {});
  assert.match(migrationPlan([member]).text, /-- etcd FLAGS[^]*--data-dir DIR/u);
  const { text } = migrationPlan([member], directory, flags);
  assert.match(text, /Checked:\n {2}\/data has no v2 data.*\n {2}Skein accepts these flags/u);
  assert.doesNotMatch(text, /--data-dir|FLAGS|other members/u);
  const several = migrationPlan([member, { ...member, name: "b" }], directory);
  assert.match(several.text, /Check the files of the other members/u);
});

test("the plan has the server's warnings about a member's flags and variables", () => {
  const flags = checkFlags(["etcd", "--experimental-initial-corrupt-check=true"], {
    ETCD_PROXY_DIAL_TIMEOUT: "1000",
  });
  const plan = migrationPlan([old("3.5.17")], null, flags);
  assert.equal(plan.isBlocked, false);
  assert.match(plan.text, /read as --feature-gates=InitialCorruptCheck=true/u);
  assert.match(plan.text, /no effect in Skein: --proxy-dial-timeout/u);
});

test("whatever the server would refuse blocks the plan", () => {
  for (const [words, env, pattern] of [
    [["--proxy=on"], {}, /skein gateway/u],
    [["etcd"], { ETCD_EXPERIMENTAL_ENABLE_V2V3: "v2" }, /another layout/u],
    [["etcd", "--no-such-flag"], {}, /not defined: -no-such-flag/u],
    [["etcd", "--name=a"], { ETCD_NAME: "b" }, /ETCD_NAME is set/u],
    [["etcd", "--config-file=/no/such/file"], {}, /no such file/u],
  ] as const) {
    const plan = migrationPlan([ETCD], null, checkFlags(words, env));
    assert.equal(plan.isBlocked, true);
    assert.match(plan.text, pattern);
  }
});

const skein = (storageVersion: string): MemberFacts => ({
  ...ETCD,
  version: "3.7.4",
  storageVersion,
  features: [],
});
const planBack = (members: MemberFacts[], target: string) =>
  migrationPlan(members, null, null, target);

test("etcd can take over the data of its own release, and of the one before", () => {
  const possible = ["3.5 to 3.5", "3.5 to 3.6", "3.6 to 3.6", "3.6 to 3.7", "3.7 to 3.7"];
  for (const data of ["3.5", "3.6", "3.7"]) {
    for (const target of ["3.5", "3.6", "3.7"]) {
      const move = `${data} to ${target}`;
      const plan = planBack([skein(`${data}.0`)], target);
      assert.equal(plan.isBlocked, !possible.includes(move), move);
      assert.ok(plan.text.includes(`Start etcd ${target} with`), move);
    }
  }
});

test("each blocker of the way back has its remedy", () => {
  const cases = [
    [skein("3.7.0"), "3.6", /version 3\.7\. Run: skeinctl downgrade enable 3\.6/u],
    [skein("3.7.0"), "3.5", /downgrade enable 3\.6/u],
    [skein("3.6.0"), "3.5", /Go back to etcd 3\.6, and downgrade from there/u],
    [skein("3.5.0"), "3.7", /--max-cluster-version=3\.6 first/u],
    [{ ...skein("3.6.0"), features: ["delete-denial"] }, "3.6", /Blockers:\n.*delete-denial/u],
  ] as const;
  for (const [facts, target, remedy] of cases) {
    const plan = planBack([facts], target);
    assert.equal(plan.isBlocked, true);
    assert.match(plan.text, remedy);
  }
});

test("a downgrade blocks the way back only until every member is ready", () => {
  const ready = { ...skein("3.6.0"), isDowngrading: true };
  const late = { ...skein("3.7.0"), name: "b", isDowngrading: true };
  assert.match(planBack([ready, late], "3.6").text, /Blockers:\n.*Wait until b is ready/u);
  assert.equal(planBack([ready, { ...ETCD, isDowngrading: true }], "3.6").isBlocked, false);
});

test("a release of etcd is read from a version or from an image", () => {
  for (const text of ["3.6", "v3.6.5", "registry.k8s.io/etcd:3.6.5-0", "10.0.0.1:5000/etcd:v3.6"]) {
    assert.equal(etcdReleaseIn(text), "3.6", text);
  }
  for (const text of ["3", "3.3", "3.8", "13.6", "etcd:latest", "skein:0.1.0", "3.6/etcd"]) {
    assert.equal(etcdReleaseIn(text), null, text);
  }
});
