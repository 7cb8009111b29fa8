// `skeinutl shard export` on the disks that a crash leaves, against what the shards have executed.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { runUtl } from "../../../src/cli/utl/run.ts";
import { nodeCrypto } from "../../../src/platform/node/crypto.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { decodeKeyValue } from "../../../src/proto/gen/mvccpb.ts";
import { Routing } from "../../../src/scale/shard/protocol/routing.ts";
import { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { listMember } from "../../../src/storage/encryption/directory.ts";
import { Calls } from "../cluster/simulation/calls.ts";
import { Chronicle } from "../cluster/simulation/chronicle.ts";
import { Clients } from "../cluster/simulation/clients.ts";
import { text } from "../cluster/simulation/keys.ts";
import { LeaseBook } from "../cluster/simulation/lease-book.ts";
import { type ClusterWorld, type Machine, putBytes } from "../cluster/world.ts";
import { Tally } from "../seeds/tally.ts";
import { Bank } from "./bank.ts";
import { Executions } from "./executions.ts";
import { LeaseRaces } from "./lease-races.ts";
import { readSnapshot } from "./snapshots.ts";
import { shardedWorld } from "./world.ts";

const SEED = Number(process.env["SEED"] ?? 1);
const SHARDS = 5;
/** Without faults, every replica's log has a write this long after its acknowledgement. */
const REPLICATION_MS = 20;

/** The contents of files, by path. */
type Files = Map<string, Buffer>;

function read(disk: VirtualDisk, path: string): Buffer {
  const file = disk.openSync(path, {});
  const bytes = Buffer.alloc(disk.sizeSync(file));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  return bytes;
}

/** What `kill -9` would leave of each machine's data now, in a directory with its name. */
function crashed(machines: readonly Machine[]): Files {
  const files: Files = new Map();
  for (const { name, disk } of machines) {
    const copy = disk.fork("kill", { clock: new VirtualClock(), seed: 1 });
    for (const path of listMember(copy, { dataDir: "data", walDir: "data/member/wal" }).files) {
      files.set(path.replace("data", name), read(copy, path));
    }
  }
  return files;
}

/** Runs the command on these directories, and checks that it changes no other file. */
async function exportFrom(files: Files, dirs: readonly string[], ...flags: string[]) {
  const clock = new VirtualClock();
  const disk = new VirtualDisk({ clock, seed: 1 });
  const given = new Map([...files].filter(([path]) => dirs.includes(path.split("/")[0]!)));
  for (const [path, bytes] of given) {
    disk.mkdirSync(path.slice(0, path.lastIndexOf("/")));
    const file = disk.openSync(path, { write: true, create: true });
    if (bytes.length > 0) disk.writeSync(file, bytes, 0);
    disk.closeSync(file);
  }
  let said = "";
  const say = (line: string): void => void (said += line);
  const world = {
    ...{ clock, disk, crypto: nodeCrypto, newDigest: () => nodeCrypto.newSha256(), hashSeed: 7 },
    ...{ isTerminal: false, env: {}, out: say, err: say, sleep: () => Promise.resolve() },
  };
  const args = [...dirs.map((dir) => `--data-dir=${dir}`), ...flags, "/out"];
  const code = await runUtl(["shard", "export", ...args], world, "9.9.9");
  for (const [path, bytes] of given) assert.ok(read(disk, path).equals(bytes), path);
  assert.ok(!disk.existsSync("/out.part"));
  assert.equal(disk.existsSync("/out"), code === 0, said);
  if (code !== 0) return { said, snapshot: null };
  const file = read(disk, "/out");
  const snapshot = { ...readSnapshot(file), file };
  assert.match(said, new RegExp(`^Exported revision ${snapshot.currentRevision} `, "u"));
  return { said, snapshot };
}

type Snapshot = ReturnType<typeof readSnapshot>;

/** The snapshot must be the history up to its revision, and have the leases of its keys. */
function assertCut({ history }: Executions, snapshot: Snapshot, said: string): void {
  const { currentRevision, compactRevision, changes, leases } = snapshot;
  const all = [...history].flatMap(([revision, list]) => list.map((it) => ({ revision, ...it })));
  const valuesAt = (last: number) => {
    const upTo = all.filter(({ revision }) => revision <= last);
    const newest = new Map(upTo.map((each) => [text(each.key), each]));
    return new Set([...newest.values()].filter(({ kind }) => kind === "put"));
  };
  const kept = valuesAt(compactRevision);
  const wanted = all.filter((each) => {
    return each.revision <= currentRevision && (each.revision >= compactRevision || kept.has(each));
  });
  const shown = (list: typeof changes): string[] =>
    list.map(({ revision, bytes }) => `${revision} ${Buffer.from(bytes).toString("latin1")}`);
  assert.deepEqual(shown(changes), shown(wanted), said);
  for (const { bytes } of valuesAt(currentRevision)) {
    const { lease } = decodeKeyValue(bytes, 0, bytes.length);
    assert.ok(lease === 0n || leases.has(lease), `the lease ${lease} is missing. ${said}`);
  }
}

/** Runs `play` under puts, deletions, compactions, transfers between shards and revocations. */
function underLoad(members: number, play: (world: ClusterWorld, chronicle: Chronicle) => void) {
  const shardLogTuning = { logBytes: 64 * 1024, segmentBytes: 64 * 1024 };
  const config = { shards: SHARDS, snapshotCount: 200, snapshotCatchupEntries: 50 };
  const world = shardedWorld(SEED, { members, config, shardLogTuning });
  const [prng, chronicle, { clock }] = [new Prng(SEED), new Chronicle(new LeaseBook()), world];
  const shared = { calls: new Calls(world, prng.fork()), chronicle, tally: new Tally(), clock };
  const around = () => ({ ...shared, prng: prng.fork() });
  const loads = [new Clients(around()), new Bank(around()), new LeaseRaces(around())];
  const executions = new Executions(chronicle, new Routing(SHARDS));
  executions.during(
    () => clock.monotonicMs(),
    () => {
      world.start();
      world.newLeader();
      for (const load of loads) load.start(3);
      play(world, chronicle);
      for (const load of loads) load.stop();
      clock.runFor(8000);
      executions.publish(world.newLeader().member!.replica.store.currentRevision);
    },
  );
  assert.deepEqual([...chronicle.problems, ...world.fatal], []);
  return executions;
}

for (const [members, survivors] of [
  [3, 1],
  [5, 3],
] as const) {
  test(`${survivors} of ${members} killed members give the acknowledged history (SEED=${SEED})`, async () => {
    const crashes: { files: Files; earlier: number; acknowledged: number }[] = [];
    const executions = underLoad(members, ({ clock, machines }, chronicle) => {
      while (crashes.length < members) {
        clock.runFor(500);
        const earlier = chronicle.shown;
        clock.runFor(REPLICATION_MS);
        const { shown } = chronicle;
        clock.runUntil(() => chronicle.shown > shown, 5000);
        crashes.push({ files: crashed(machines), earlier, acknowledged: chronicle.shown });
      }
    });
    for (const [at, { files, earlier, acknowledged }] of crashes.entries()) {
      const names = Array.from({ length: members }, (_, next) => `m${(at + next) % members}`);
      for (const dirs of [names.slice(0, survivors), names]) {
        const { said, snapshot } = await exportFrom(files, dirs);
        assert.ok(snapshot !== null, said);
        assertCut(executions, snapshot, said);
        assert.ok(snapshot.currentRevision >= (dirs === names ? acknowledged : earlier), said);
        assert.equal(said.includes("May be missing"), dirs !== names, said);
      }
    }
  });
}

test(`members that lag, catch up or were cut off give one cut or none (SEED=${SEED})`, async () => {
  const crashes: Files[] = [];
  const executions = underLoad(4, (world) => {
    const { clock, machines, network } = world;
    const prng = new Prng(SEED);
    clock.runFor(1000);
    const lagging = prng.chance(0.5) ? world.newLeader() : machines[0]!;
    const others = machines.filter((each) => each !== lagging).map(({ name }) => name);
    network.partition([lagging.name], others);
    for (const ms of [300, 2500, 2500]) {
      clock.runFor(ms);
      crashes.push(crashed(machines));
    }
    network.heal();
    const { ledger } = world.newLeader(lagging).member!.host.sharding!;
    clock.runUntil(() => lagging.member!.replica.group.leader !== 0n && ledger.revision > 0, 5000);
    for (let count = 0; count < 3; count += 1) {
      clock.runFor(prng.below(60));
      crashes.push(crashed(machines));
    }
  });
  for (const files of crashes) {
    for (const dirs of ["m0 m1", "m1 m2", "m2 m3", "m3 m0"].map((each) => each.split(" "))) {
      const { said, snapshot } = await exportFrom(files, dirs);
      if (snapshot !== null) assertCut(executions, snapshot, said);
      else assert.match(said, /ends before the history of other shards begins/u);
    }
  }
});

/** A cluster that has put 20 keys, of which the last are only in its logs. */
function smallWorld(members: number, shards: number, seed = 1): ClusterWorld {
  const world = shardedWorld(seed, { members, config: { shards } });
  world.start();
  world.newLeader();
  for (const machine of world.machines) world.publish(machine);
  for (let at = 0; at < 20; at += 1) assert.ok(world.put(world.newLeader(), `k${at}`, "v").ok);
  return world;
}

function keysOf({ changes }: Snapshot): string[] {
  return changes.map(({ bytes }) => text(decodeKeyValue(bytes, 0, bytes.length).key));
}

test("missing shards are named, and left out only on request; clusters are not mixed", async () => {
  const files = crashed(smallWorld(4, 4).machines);
  const refused = await exportFrom(files, ["m0"]);
  const [, shard] = /^  shard (\d), held by (m[123],? ?){3}: no replica$/mu.exec(refused.said)!;
  assert.equal(refused.snapshot, null);
  const { said, snapshot } = await exportFrom(files, ["m0"], "--allow-missing-shards");
  assert.match(said, new RegExp(`Missing: .*\n  shard ${shard},`, "u"));
  const written = Array.from({ length: snapshot!.currentRevision - 1 }, (_, at) => `k${at}`);
  const isKept = (key: string) => new Routing(4).shardOf(Buffer.from(key)) !== Number(shard);
  assert.ok(written.length >= 19);
  assert.deepEqual(keysOf(snapshot!), written.filter(isKept));
  const mixed = new Map([...files].filter(([path]) => path.startsWith("m1/")));
  for (const [path, bytes] of crashed(smallWorld(1, 4).machines)) mixed.set(path, bytes);
  assert.match((await exportFrom(mixed, ["m0", "m1"])).said, /belong to different clusters/u);
});

test("the end of a deposed shard leader's log does not take the place of later writes", async () => {
  const world = smallWorld(3, 1);
  const { clock, machines, network } = world;
  clock.runFor(1000);
  const deposed = machines.find(({ member }) => {
    return member!.host.sharding!.node.raft.status(0)!.leader === member!.replica.start.memberId;
  })!;
  const others = machines.filter((each) => each !== deposed);
  network.partition([deposed.name], [others[0]!.name, others[1]!.name]);
  deposed.member!.call("Put", putBytes("stale", "v"), () => {});
  clock.runFor(5000);
  assert.ok(world.put(others[0]!, "acknowledged", "v").ok);
  clock.runFor(2000);
  // The other directory has only the control group, as on a member without this shard.
  const files = new Map(
    [...crashed(machines)].filter(([path]) => {
      return path.startsWith(deposed.name) || !path.includes("/shards/log/");
    }),
  );
  const { said, snapshot } = await exportFrom(files, [deposed.name, others[0]!.name]);
  assert.equal(keysOf(snapshot!).at(-1), "k19");
  assert.match(said, /Missing: the revisions up to 22, .* These shards end there: 0\./u);
});

test("of the requests that never got a quorum, those that give rights are left out", async () => {
  const world = smallWorld(3, 1);
  const leader = world.newLeader();
  const addUser = (name: string): Uint8Array => {
    const options = { noPassword: true };
    return pb.encodeAuthUserAddRequestToBytes({ ...pb.createAuthUserAddRequest(), name, options });
  };
  for (const name of ["user-kept", "user-fired"]) {
    assert.ok(world.call(leader, "Auth/UserAdd", addUser(name)).ok);
  }
  world.clock.runFor(500);
  for (const other of world.machines) if (other !== leader) world.kill(other, "power");
  leader.member!.call("Auth/UserAdd", addUser("user-in-doubt"), () => {});
  const deletion = pb.encodeAuthUserDeleteRequestToBytes({ name: "user-fired" });
  leader.member!.call("Auth/UserDelete", deletion, () => {});
  world.clock.runFor(200);
  const { said, snapshot } = await exportFrom(crashed([leader]), [leader.name]);
  const users = ["user-kept", "user-fired", "user-in-doubt"];
  assert.deepEqual(
    users.filter((name) => snapshot!.file.includes(name)),
    ["user-kept"],
  );
  assert.match(said, /Missing: 1 last changes that give rights/u);
});
