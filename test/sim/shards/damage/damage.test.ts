import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createRangeRequest,
  encodeRangeRequestToBytes,
} from "../../../../src/proto/gen/etcdserverpb.ts";
import type { MemberConfig } from "../../../../src/replica/config.ts";
import { groupFilePath } from "../../../../src/storage/member-dirs.ts";
import { RepairCluster, replicaOf } from "../../repair/cluster.ts";
import { contentOf } from "../../repair/files.ts";
import type { RepairHost } from "../../repair/host.ts";
import { Operator, writeFile } from "../../repair/operator.ts";
import { shardedWorld, shardingOf } from "../world.ts";
import { copyOf, GROUPS, NO_FILE, pathOf, replaceFile } from "./files.ts";
import { isSound, raftOf } from "./nemesis.ts";

const ASIDE = "data/shards/damaged";
const VALUE = "right-value";
/** Spreads the values over several pages. */
const PADDING = ".".repeat(1000);
const KEYS = Array.from({ length: 24 }, (_, at) => `key${at}`);

/** Three members with two groups, whose logs are truncated. `a` leads group 0. */
function started(flags: Partial<MemberConfig> = {}) {
  const config = { shards: 2, selfRepairIntervalMs: 1000, ...flags };
  const shardLogTuning = { logBytes: 8192, segmentBytes: 65_536 };
  const cluster = new RepairCluster(shardedWorld(1, { members: 3, config, shardLogTuning }));
  const { world, machines } = cluster;
  const until = (isDone: () => boolean): void => {
    for (let left = 400; left > 0 && !isDone(); left -= 1) cluster.run(100);
    assert.ok(isDone());
  };
  const write = (host: RepairHost, value: string): void => {
    for (const key of KEYS) assert.ok(world.put(host.machine, key, value + PADDING).ok);
    cluster.run(700);
  };
  const expectValues = (host: RepairHost, value = VALUE): void => {
    for (const key of KEYS) assert.equal(world.get(host.machine, key), value + PADDING);
  };
  const untilRepaired = (host: RepairHost): void =>
    until(() => isSound(cluster) && metric(host, "skein_shard_repairs_total") > 0);
  for (const host of machines) {
    host.onRepair = () => cluster.problems.push(`all of ${host.name} is repaired`);
    host.start();
  }
  until(() => isSound(cluster));
  write(machines[0]!, VALUE);
  const byTerm = machines.toSorted((x, y) => raftOf(y).leadingTerm(0) - raftOf(x).leadingTerm(0));
  const [a, b, c] = byTerm as [RepairHost, RepairHost, RepairHost];
  return { cluster, world, a, b, c, until, write, expectValues, untilRepaired };
}

function metric({ machine }: RepairHost, name: string): number {
  return Number(
    machine
      .member!.platform.metrics.expose(new Set([name]))
      .split(" ")
      .at(-1),
  );
}

function alarms(host: RepairHost): bigint[] {
  return (
    replicaOf(host)
      ?.alarms.list(0)
      .map(({ memberId }) => memberId) ?? []
  );
}

/** Changes the values of group 0 so that no checksum shows it. */
function diverge(host: RepairHost, value = "wrong-value"): void {
  host.crash("kill");
  const text = copyOf(host, 0)[0].toString("latin1").replaceAll(VALUE, value);
  replaceFile(host, 0, [Buffer.from(text, "latin1"), NO_FILE[1]]);
  host.start();
}

function lose(host: RepairHost): void {
  host.crash("kill");
  replaceFile(host, 0, NO_FILE);
}

test("a leader with a wrong value is outvoted, and rebuilds only that group", () => {
  const { a, expectValues, untilRepaired } = started();
  const damaged = pathOf(a, 0);
  const intact = pathOf(a, 1);
  diverge(a);
  untilRepaired(a);
  expectValues(a);
  assert.ok(contentOf(a.disk, damaged.replace(GROUPS, ASIDE)).includes("wrong-value"));
  assert.equal(pathOf(a, 1), intact);
  assert.deepEqual(alarms(a), []);
});

for (const [finder, selfRepairIntervalMs] of [
  ["a read", 1e6],
  ["a scrub", 1000],
] as const) {
  test(`${finder} finds a damaged page, and the replica is rebuilt`, () => {
    const { cluster, a, b, until, expectValues, untilRepaired } = started({ selfRepairIntervalMs });
    // A restart empties the page cache.
    a.crash("kill");
    a.start();
    until(() => isSound(cluster));
    cluster.run(2500);
    const [bytes] = copyOf(a, 0);
    for (let at = 0; (at = bytes.indexOf(VALUE, at + 1)) > 0;)
      a.machine.disk.flip(pathOf(a, 0), at, 1);
    if (finder === "a read") {
      const all = { ...createRangeRequest(), key: Buffer.from("k"), rangeEnd: Buffer.from("l") };
      a.machine.member!.call("Range", encodeRangeRequestToBytes(all), ({ ok }) => assert.ok(!ok));
    }
    untilRepaired(a);
    for (const host of [a, b]) expectValues(host);
  });
}

const UNDECIDED: Record<string, (a: RepairHost, b: RepairHost) => bigint> = {
  "three different replicas": (_a, b) => {
    diverge(b, "third-value");
    return 0n;
  },
  "a replica with another history": (a) => {
    const { file } = raftOf(a).stateMachine(0)!;
    file.origin.update({ history: 1 });
    file.flush(() => {});
    return a.id;
  },
};
for (const [name, prepare] of Object.entries(UNDECIDED)) {
  test(`${name}: the alarm is raised, and nothing is replaced`, () => {
    const { cluster, a, b, c, until } = started();
    const suspect = prepare(a, b);
    cluster.run(100);
    diverge(a);
    until(() => alarms(c).length > 0);
    assert.deepEqual(alarms(c), [suspect]);
    assert.ok(cluster.machines.every(({ disk }) => !disk.existsSync(ASIDE)));
  });
}

test("a wrong replica and its copy do not outvote the last right one", () => {
  const { cluster, a, b, c, until, untilRepaired, expectValues } = started();
  c.crash("kill");
  lose(b);
  diverge(a);
  b.start();
  until(() => b.isServing && metric(b, "skein_shard_repairs_total") === 1);
  c.start();
  untilRepaired(b);
  until(() => alarms(c).length > 0);
  cluster.run(2000);
  expectValues(c);
});

test("replicas agree although they have compacted differently", () => {
  const { cluster, a, write } = started();
  write(a, "second");
  const { store } = raftOf(a).stateMachine(0)!.state.keys;
  store.compact(store.currentRevision);
  write(a, "third");
  cluster.run(3000);
  assert.ok(store.removedChanges > 0);
  const text = a.machine.member!.platform.metrics.expose();
  assert.deepEqual(text.match(/(?<=skein_shard_hash_comparisons_total\{result=")\w+/gu), [
    "agreed",
  ]);
});

test("a write that only the log of a damaged replica has is not lost", () => {
  const { world, a, b, c, until } = started();
  const { routing } = shardingOf(a.machine.member!.host).ledger;
  const key = KEYS.find((each) => routing.groupOf(Buffer.from(each)) === 0)!;
  c.crash("kill");
  world.newLeader(c.machine);
  assert.ok(world.put(a.machine, key, "last").ok);
  a.crash("kill");
  lose(b);
  for (const host of [b, c]) host.start();
  until(() => b.isServing && c.isServing && metric(b, "skein_shard_repairs_total") === 1);
  for (const { machine } of [b, c]) assert.equal(world.get(machine, key), "last");
});

test("without an intact replica, members report that and stop, until one returns", () => {
  const { cluster, a, b, c, until, untilRepaired, expectValues } = started();
  c.crash("kill");
  for (const host of [a, b]) {
    lose(host);
    host.mayStop = true;
    host.start();
  }
  cluster.run(6000);
  assert.equal(metric(a, "skein_shard_repairs_in_progress"), 1);
  assert.match(replicaOf(a)!.keySpace.refusals()[0]!.message, /^1 of 2 shards have no leader/u);
  until(() => a.exit !== null);
  assert.match(a.exit!.message, /group 0 is damaged, and no intact replica is reachable/u);
  c.start();
  untilRepaired(a);
  expectValues(a);
});

test("without self-repair, a member with a foreign file stops and keeps it", () => {
  const { a, b, until } = started({ selfRepair: "off" });
  for (const foreign of [copyOf(a, 1), copyOf(b, 0)]) {
    a.crash("kill");
    a.exit = null;
    replaceFile(a, 0, foreign);
    a.start();
    until(() => a.exit !== null);
    assert.match(String(a.exit), /self-repair is off: .* belongs to another group, member/u);
    assert.ok(copyOf(a, 0)[0].equals(foreign[0]));
  }
});

/** Gives a stopped member a file for group 7, of which it has no replica. Returns the path. */
function addStrayFile({ disk }: RepairHost, database: Buffer): string {
  const path = groupFilePath(GROUPS, 7, 99);
  writeFile(disk, path, database);
  disk.syncDirSync(GROUPS);
  return path;
}

test("a foreign or unreadable file of a group that is not in the log is only set aside", () => {
  for (const kind of ["of another member", "of another group", "unreadable"] as const) {
    const { cluster, a, b, until, expectValues } = started();
    a.crash("kill");
    const [database] = copyOf(kind === "of another member" ? b : a, 0);
    const path = addStrayFile(a, kind === "unreadable" ? database.fill(1) : database);
    a.start();
    until(() => isSound(cluster));
    expectValues(a);
    assert.ok(contentOf(a.disk, path.replace(GROUPS, ASIDE)).equals(database), kind);
  }
});

test("files prove that the log is lost if it is empty, or if it lacks a group of its own", () => {
  for (const kind of ["empty", "lacks a group"] as const) {
    const { a, until } = started();
    if (kind === "lacks a group") {
      const { file } = raftOf(a).stateMachine(0)!;
      file.origin.update({ group: 7 });
      let isFlushed = false;
      file.flush(() => (isFlushed = true));
      until(() => isFlushed);
    }
    a.crash("kill");
    if (kind === "empty") a.disk.removeTreeSync("data/shards/log");
    else addStrayFile(a, copyOf(a, 0)[0]);
    let isRepaired = false;
    a.onRepair = () => (isRepaired = true);
    a.start();
    until(() => isRepaired);
  }
});

/** Copies the directories. Returns a function that restarts `hosts` with the copies' groups. */
function rollingBack(cluster: RepairCluster, hosts: readonly RepairHost[]): () => void {
  const operator = new Operator(cluster);
  const older = hosts.map((host) => operator.copy(host));
  return () => {
    for (const [at, host] of hosts.entries()) {
      // The control group keeps its history, as if the intact member had won its election.
      const { path } = operator.mount(host, older[at]);
      host.disk.removeTreeSync("data/shards/control");
      host.disk.renameSync(`${path}/shards/control`, "data/shards/control");
    }
    for (const host of hosts) host.start();
  };
}

test("a majority whose groups were rolled back does not overwrite the intact replica", () => {
  const { cluster, a, b, c, until, write, expectValues } = started();
  const rollBack = rollingBack(cluster, [b, c]);
  write(a, "newer");
  cluster.run(1000);
  a.crash("kill");
  rollBack();
  until(() => alarms(b).length === 2);
  assert.deepEqual(new Set(alarms(b)), new Set([b.id, c.id]));
  a.start();
  until(() => alarms(b).includes(a.id));
  expectValues(a, "newer");
});

test("a majority that has lost only terms takes writes again", () => {
  const { cluster, a, b, c, write } = started();
  const rollBack = rollingBack(cluster, [b, c]);
  for (const [from, to] of [
    [a, b],
    [b, c],
    [c, a],
  ] as const) {
    raftOf(from).transferLeader(0, to.id, () => {});
    cluster.run(300);
  }
  a.crash("kill");
  rollBack();
  cluster.run(8000);
  write(b, "newer");
});
