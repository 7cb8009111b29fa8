import assert from "node:assert/strict";
import { test } from "node:test";
import { readTextFile, writeTextFile } from "../../platform/text-file.ts";
import { readJoining } from "../../replica/bootstrap/joining.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { replacementId, replacesVoter } from "../../replica/repair/replacement-id.ts";
import {
  FORK,
  HISTORY,
  member,
  type PeerState,
  RepairRig,
} from "../../replica/repair/testing/rig.ts";
import { DamageError, MissingDataError, StartError } from "../../replica/start-error.ts";
import { makeDurableDirectory } from "../../replica/storage/directories.ts";
import { saveHistory } from "../../replica/storage/history-file.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { openBolt } from "../../storage/bolt/tree/bolt-backend.ts";
import { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import { writeMember } from "../../storage/schema/members.ts";
import { walExists } from "../../storage/wal/wal.ts";
import { Repairs } from "./repair.ts";

const DAMAGE = new DamageError("log", "torn", "");
const MISSING = new MissingDataError("no log");
const OTHERS = [member(2), member(3)];
const LEARNER = member(4, { isLearner: true });
const OLD_SEGMENT = "data/member/wal/old";

interface Case {
  readonly flags?: Partial<MemberConfig>;
  readonly members?: ClusterMember[];
  readonly peers?: Record<number, PeerState>;
  readonly cause?: Error;
  /** False if the member's peer URL leads to another machine. */
  readonly isDialled?: boolean;
  readonly prepare?: (rig: RepairRig) => void;
}

/** Member 1, which has --rejoin, and by default a damaged log. */
function damaged({ flags, members, peers = {}, cause = DAMAGE, isDialled, prepare }: Case = {}) {
  const rig = new RepairRig({ rejoin: true, ...flags }, members);
  const { platform, routine, peerPort, config } = rig;
  const repairs = new Repairs({ platform, routine, peerPort }, () => {});
  rig.peers = peers;
  if (isDialled !== false) rig.keepDialling();
  makeDurableDirectory(rig.disk, config.walDir);
  writeTextFile(rig.disk, OLD_SEGMENT, "old");
  prepare?.(rig);
  const own = () => rig.membership.list().find(({ peerUrls }) => peerUrls[0]!.includes("m1"))!;
  return { rig, repairs, own, cure: () => rig.run(repairs.cure(config, cause)) };
}

/** Gives the member a database that lists `members`. */
function store(rig: RepairRig, members: readonly ClusterMember[]): void {
  const disk = new BlockingDisk(rig.disk);
  const backend = openBolt({ disk, path: "data/member/snap/db", onFailure: assert.ifError });
  for (const each of members) writeMember(backend, each);
  backend.commit();
  disk.settle();
  backend.close();
}

/** A repair that has made its plan, and whose proposals the cluster has dropped for 5 s. */
function waiting(flags: Partial<MemberConfig> = {}, members = [member(1), ...OTHERS]) {
  const peers = { 2: { raftStatus: 500 }, 3: { raftStatus: 500 } };
  const parts = damaged({ flags, members, peers });
  const { rig, repairs } = parts;
  const ends: (Error | null)[] = [];
  rig.routine.run(repairs.cure(rig.config, MISSING), (error) => ends.push(error));
  rig.clock.runFor(1000);
  assert.equal(repairs.obstacle, "");
  rig.clock.runFor(4000);
  return { ...parts, ends };
}

test("a member without its log gets a new id and an empty log, and keeps its old files", () => {
  const { rig, own, cure } = damaged();
  const { disk, marks, membership } = rig;
  for (const mark of ["needs-repair", "copied", "history"] as const) marks.set(mark);
  writeTextFile(disk, "data/member/snap/db", "no database");
  writeTextFile(disk, "data/member/snap/other", "");
  cure();
  assert.deepEqual(membership.removed, [1n]);
  assert.deepEqual(own(), member(1, { id: own().id, name: "", clientUrls: [], isLearner: true }));
  assert.deepEqual(readJoining(disk, "data"), {
    memberId: own().id,
    clusterId: 0xc1n,
    members: membership.list(),
  });
  assert.deepEqual(disk.listSync("data/member").toSorted(), ["damaged", "joining", "snap", "wal"]);
  assert.deepEqual(disk.listSync("data/member/damaged").toSorted(), ["db", "history", "other"]);
  assert.equal(readTextFile(disk, "data/member/wal/damaged/old"), "old");
  assert.ok(walExists({ disk, dir: rig.config.walDir }));
  assert.match(rig.logged.at(-1)!, /^warn repaired this member.*data\/member\/damaged/u);
  const metrics = rig.platform.metrics.expose();
  for (const line of ['s_total{part="database"} 0', 's_total{part="log"} 1', "_in_progress 0"])
    assert.ok(metrics.includes(`skein_self_repair${line}`), line);
});

test("only a damaged database is fetched under the old id, unless the log is lost too", () => {
  for (const part of ["database", "log"] as const) {
    const { rig, cure } = damaged({ cause: new DamageError(part, "", "") });
    cure();
    const hasTried = rig.logged.some((line) => line.includes("the log is damaged too"));
    assert.equal(hasTried, part === "database");
    assert.deepEqual(rig.membership.removed, [1n]);
  }
});

test("the new id becomes a voter only in the place of a voter", () => {
  const id = replacementId(new SeededRandom(9), true);
  for (const [former, isForVoter] of [
    [[member(1)], true],
    [[member(1, { isLearner: true })], false],
    [[member(1, { id, isLearner: true })], true],
    [[member(1, { id, isLearner: true, isDemoted: true })], false],
  ] as const) {
    const { own, cure } = damaged({ members: [...former, ...OTHERS], cause: MISSING });
    cure();
    assert.equal(replacesVoter(own().id), isForVoter);
    assert.equal(own().isDemoted, former[0]?.isDemoted);
  }
});

test("etcd members count towards the majority, and copies do for --rejoin", () => {
  for (const each of [
    { peers: { 2: { isEtcd: true } } },
    { peers: { 2: { isCopy: true }, 3: { isCopy: true } }, cause: MISSING },
    { members: [1, 2, 3, 4, 5].map((n) => member(n)), peers: { 2: { isDown: true } } },
    { members: [member(1), ...OTHERS, LEARNER], flags: { maxLearners: 2 } },
  ]) {
    const { rig, cure } = damaged(each);
    cure();
    assert.deepEqual(rig.membership.removed, [1n]);
  }
});

test("a member whose flags name no other member finds them in its database", () => {
  const { rig, cure } = damaged({ flags: { initialCluster: [member(1)] } });
  store(rig, rig.membership.list());
  cure();
  assert.deepEqual(rig.membership.removed, [1n]);
});

const REFUSALS: readonly (readonly [string, RegExp, Case])[] = [
  ["missing data without --rejoin", /^no log$/u, { cause: MISSING, flags: { rejoin: false } }],
  ["an error that is no damage", /^older$/u, { cause: new StartError("older", "") }],
  ["self-repair off", /^torn$/u, { flags: { selfRepair: "off" } }],
  ["a forced start", /self-repair is off/u, { cause: MISSING, flags: { forceNewCluster: true } }],
  ["one member", /no other member is known/u, { members: [member(1)] }],
  ["two members", /too few/u, { members: [member(1), member(2)] }],
  ["only etcd", /supports self-repair/u, { peers: { 2: { isEtcd: true }, 3: { isEtcd: true } } }],
  ["no leader", /has a leader/u, { peers: { 2: { isDown: true }, 3: { isDown: true } } }],
  ["a voter down", /no healthy majority has one hash/u, { peers: { 2: { isDown: true } } }],
  ["two hashes", /no healthy majority/u, { peers: { 2: { hash: 2 } }, cause: MISSING }],
  [
    "members that only the flags name",
    /no other member is known/u,
    { prepare: (rig) => store(rig, [member(1)]) },
  ],
  [
    "other ids than the database has",
    /has a leader/u,
    { prepare: (rig) => store(rig, [member(2, { id: 7n })]) },
  ],
  [
    "a copy",
    /no healthy majority: .* m2 is a copy .* --rejoin/u,
    { peers: { 2: { isCopy: true } } },
  ],
  ["a removed member", /does not list this member/u, { members: OTHERS }],
  [
    "a wrong URL",
    /other peer URLs/u,
    { members: [member(4, { name: "m1" }), ...OTHERS], cause: MISSING },
  ],
  ["a stranger's --rejoin", /does not list this member/u, { members: OTHERS, cause: MISSING }],
  ["the URL of a member that is down", /no member reaches/u, { isDialled: false, cause: MISSING }],
  [
    "a learner too many",
    /--max-learners/u,
    { members: [member(1, { isLearner: true }), ...OTHERS, LEARNER] },
  ],
  ["a second process", /another process/u, { prepare: (rig) => rig.serve(1, rig.peerPort) }],
  [
    "a damaged plan",
    /rejoining is damaged/u,
    { prepare: ({ marks }) => marks.set("rejoining", "c1 1 x\n[]") },
  ],
];
for (const [name, reason, each] of REFUSALS) {
  test(`with ${name}, a repair changes neither the cluster nor the files`, () => {
    const { rig, cure } = damaged(each);
    const before = rig.membership.list();
    assert.throws(
      cure,
      (error) => error instanceof StartError && reason.test(rig.logged.at(-1) ?? error.message),
    );
    assert.deepEqual(rig.membership.list(), before);
    assert.equal(rig.disk.existsSync(OLD_SEGMENT), true);
  });
}

function saveOwnHistory(rig: RepairRig, text: string): void {
  rig.wait<boolean>((done) => saveHistory({ disk: rig.disk, dataDir: "data" }, text, "own", done));
}

const withHistory = (history: string) => ({ 2: { history }, 3: { history } });
/** A majority that has forgotten the elections in which it differs from the member. */
const WITH_GAP = "1-1-3-1,40-90-99-5";

for (const [name, own, peers] of [
  ["another digest", FORK, {}],
  ["another term at a committed index", HISTORY, withHistory("1-1-3-1,2-4-9-7,3-10-25-5")],
  ["a shorter log", "2-30-30-0", {}],
  ["a fork that only the second answer shows", FORK, { 2: { history: WITH_GAP } }],
] as const) {
  test(`a majority with ${name} repairs nothing, also when later elections hide that`, () => {
    const { rig, cure } = damaged({ peers });
    saveOwnHistory(rig, own);
    assert.throws(cure, /another history/u);
    rig.peers = withHistory(WITH_GAP);
    assert.throws(cure, /another history/u);
    assert.deepEqual(rig.membership.removed, []);
    assert.ok(rig.disk.existsSync(OLD_SEGMENT));
  });
}

test("a gap alone is no dispute, and the right majority ends one", () => {
  for (const wasDisputed of [false, true]) {
    const { rig, cure } = damaged({ peers: withHistory(FORK) });
    saveOwnHistory(rig, HISTORY);
    if (wasDisputed) assert.throws(cure, /another history/u);
    rig.peers = withHistory(wasDisputed ? HISTORY : WITH_GAP);
    cure();
    assert.deepEqual(rig.membership.removed, [1n]);
    assert.ok(!rig.marks.has("disputed"));
  }
});

test("a plan does not go on with a majority that has gone back since", () => {
  const { rig, cure } = damaged({ peers: withHistory(FORK) });
  saveOwnHistory(rig, HISTORY);
  rig.marks.set("rejoining", waiting().rig.marks.read("rejoining"));
  assert.throws(cure, /another history/u);
  assert.deepEqual(rig.membership.removed, []);
});

test("a repair waits 20 election timeouts for a majority, and logs the wait once", () => {
  const { rig, cure } = damaged({ peers: { 2: { isDown: true } } });
  rig.clock.startTimer(19_000, () => (rig.peers = {}));
  cure();
  assert.equal(
    rig.logged.filter((line) => line.startsWith("warn waiting for a healthy")).length,
    1,
  );
});

test("one start makes at most three repairs", () => {
  const { rig, repairs, cure } = damaged();
  rig.run(repairs.cure(rig.config, null));
  for (let count = 0; count < 3; count += 1) cure();
  assert.throws(cure, DAMAGE);
});

test("a rejoin that cannot go on says why and what to do, and goes on when it can", () => {
  assert.match(
    waiting({ clusterLayout: "x" }).repairs.obstacle,
    /old id.*old data directory.*shard export/u,
  );
  const { rig, repairs, ends } = waiting();
  const obstacleWith = (peer: PeerState): string => {
    rig.peers = { 2: peer, 3: peer };
    rig.clock.runFor(4000);
    return repairs.obstacle;
  };
  assert.match(rig.logged.at(-1)!, /^warn waiting to rejoin.*old id.*member remove/u);
  assert.match(rig.platform.metrics.expose(), /in_progress 1/u);
  assert.match(obstacleWith({ isDown: true }), /has a leader.*--force-new-cluster/u);
  assert.deepEqual(rig.membership.removed, []);
  assert.equal(rig.disk.existsSync(OLD_SEGMENT), true);
  assert.equal(obstacleWith({}), "");
  assert.deepEqual(ends, [null]);
});

test("a learner waits if another one has taken its place, and does not join as a voter", () => {
  const own = member(1, { isLearner: true });
  const { rig, repairs } = waiting({}, [own, ...OTHERS]);
  const peer = { members: [own, ...OTHERS, LEARNER] };
  rig.peers = { 2: peer, 3: peer };
  rig.clock.runFor(4000);
  assert.match(repairs.obstacle, /too many learners/u);
  assert.deepEqual(rig.membership.removed, []);
});

test("a bare 403 does not end a plan", () => {
  const { rig, ends } = waiting();
  rig.peers = { 2: { raftStatus: 403 }, 3: { raftStatus: 403 } };
  rig.clock.runFor(3000);
  assert.deepEqual(ends, []);
  assert.ok(rig.marks.has("rejoining"));
});

test("a plan that can never succeed is forgotten", () => {
  for (const [peer, reason] of [
    [
      { raftStatus: 403, raftText: "cannot process message from removed member" },
      /cannot rejoin.*has been removed/u,
    ],
    [{ members: [member(1, { id: 7n }), ...OTHERS] }, /cannot rejoin.*has taken/u],
  ] as const) {
    const { rig, ends } = waiting();
    rig.peers = { 2: peer, 3: peer };
    rig.clock.runFor(2000);
    assert.match(ends[0]!.message, reason);
    assert.ok(!rig.marks.has("rejoining") && rig.disk.existsSync(OLD_SEGMENT));
  }
});

test("a plan is no proof for a member that an operator has removed, or that was never one", () => {
  const plan = waiting().rig.marks.read("rejoining");
  for (const wasMember of [true, false]) {
    const { rig, cure } = damaged({ members: OTHERS });
    if (wasMember) rig.membership.remove(1n);
    rig.marks.set("rejoining", plan);
    assert.throws(cure, (error) => /member add/u.test((error as StartError).remedy));
    assert.deepEqual(rig.membership.list(), OTHERS);
    assert.ok(!rig.marks.has("rejoining"));
  }
});

test("a plan removes no member whose peer URL leads to another machine", () => {
  const { rig, repairs } = damaged({ isDialled: false });
  rig.marks.set("rejoining", waiting().rig.marks.read("rejoining"));
  rig.routine.run(repairs.cure(rig.config, DAMAGE), assert.ifError);
  rig.clock.runFor(5000);
  assert.match(repairs.obstacle, /no member reaches/u);
  assert.deepEqual(rig.membership.removed, []);
});

test("a later start continues the plan, and keeps the files of a new id that has run", () => {
  const plan = waiting().rig.marks.read("rejoining");
  const id = BigInt(`0x${plan.split(/\s/u)[2]}`);
  for (const hasRun of [false, true]) {
    const { rig, own, cure } = damaged({ members: [member(1, hasRun ? { id } : {}), ...OTHERS] });
    rig.marks.set("rejoining", plan);
    cure();
    assert.equal(own().id, id);
    assert.equal(rig.disk.existsSync(OLD_SEGMENT), hasRun);
  }
});
