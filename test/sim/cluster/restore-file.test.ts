// `skeinutl restore prepare` and `apply` on simulated disks, judged by the members that start.

import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { after, test } from "node:test";
import { runUtl } from "../../../src/cli/utl/run.ts";
import { machineWith } from "../../../src/offline/testing/machine.ts";
import type { World } from "../../../src/offline/world.ts";
import { encodeAlarmRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { AlarmType } from "../../../src/state/membership/alarms.ts";
import { PageFile } from "../../../src/storage/bolt/pages/page-file.ts";
import { bytesOf, writeFile } from "../../../src/storage/restore/testing/rig.ts";
import { ClusterWorld, type Machine, peerUrl } from "./world.ts";

const FILE = "/prod.restore";
const DATABASE = "data/member/snap/db";
const DEACTIVATE = 2;
const DAY_MS = 86_400_000;

const keyDir = mkdtempSync(`${tmpdir()}/skein-keys-`);
after(() => rmSync(keyDir, { recursive: true }));

function keyFile(name: string, key: Buffer): string {
  writeFileSync(`${keyDir}/${name}`, key.toString("base64"));
  return `${keyDir}/${name}`;
}

/** Runs skeinutl, and returns its exit code with all that it has printed. */
async function utl(
  cluster: ClusterWorld,
  disk: VirtualDisk,
  argv: string[],
  more?: Partial<World>,
) {
  let text = "";
  const print = (part: string): void => void (text += part);
  const base = machineWith(new Uint8Array(1)).world;
  const world = { ...base, clock: cluster.clock, disk, out: print, err: print, ...more };
  return { code: await runUtl(argv, world, "9.9.9"), text };
}

/** The arguments that apply FILE with the configuration of `name`. */
function applying(name: string, ...flags: string[]): string[] {
  const url = `--initial-advertise-peer-urls=${peerUrl(name)}`;
  return ["restore", "apply", FILE, "--", `--name=${name}`, "--data-dir=/data", url, ...flags];
}

async function apply(cluster: ClusterWorld, { disk, name }: Machine, ...flags: string[]) {
  const { code, text } = await utl(cluster, disk, applying(name, ...flags));
  assert.equal(code, 0, text);
}

/** Starts the machines, and returns why any of them has exited. */
function boot(cluster: ClusterWorld, machines = cluster.machines, runMs = 5000): string[] {
  const exits: string[] = [];
  const onExit = ({ message }: Error): void => void exits.push(message);
  for (const machine of machines) cluster.boot(machine, { onExit });
  const isSettled = ({ run }: Machine): boolean => run === null || run.host.isServing;
  cluster.clock.runUntil(() => machines.every(isSettled), runMs);
  return exits;
}

function serves(cluster: ClusterWorld, machine: Machine): boolean {
  return machine.run?.host.isServing === true && cluster.put(machine, "probe", "1").ok;
}

/** A stopped cluster whose key `color` is red, and a snapshot from when it was blue. */
function stoppedCluster(size: number, options: { walDir?: string; token?: string } = {}) {
  const { walDir = "data/member/wal", token = "etcd-cluster" } = options;
  const cluster = new ClusterWorld(7, size, { config: { walDir, initialClusterToken: token } });
  const write = (color: string): void => {
    assert.deepEqual(boot(cluster), []);
    assert.ok(cluster.put(cluster.newLeader(), "color", color).ok);
    cluster.clock.runFor(200);
    for (const machine of cluster.machines) cluster.stop(machine);
  };
  write("blue");
  const { disk } = cluster.machines[0]!;
  const file = disk.openSync(DATABASE, {});
  const { endPage, pageBytes } = new PageFile(disk, file, DATABASE);
  disk.closeSync(file);
  const pages = bytesOf(disk, DATABASE).subarray(0, endPage * pageBytes);
  const snapshot = Buffer.concat([pages, createHash("sha256").update(pages).digest()]);
  write("red");
  return { cluster, snapshot };
}

/** Prepares FILE on another machine, and copies it to all members. */
async function prepare(cluster: ClusterWorld, snapshot: Buffer, ...flags: string[]) {
  const { disk } = machineWith(snapshot);
  const argv = ["restore", "prepare", FILE, "--snapshot=/snap", ...flags];
  const { code, text } = await utl(cluster, disk, argv);
  assert.equal(code, 0, text);
  assert.deepEqual(disk.listSync("/"), ["prod.restore", "snap"]);
  const bytes = Buffer.from(bytesOf(disk, FILE));
  for (const machine of cluster.machines) writeFile(machine.disk, FILE, bytes);
  return bytes;
}

/** All that a small member writes to a file. The rest is preallocated. */
function headOf(disk: VirtualDisk, path: string): Uint8Array {
  const file = disk.openSync(path, {});
  const bytes = new Uint8Array(Math.min(disk.sizeSync(file), 128 * 1024));
  disk.readSync(file, bytes, 0);
  disk.closeSync(file);
  return bytes;
}

/** The digest of each file below `path`, by its name; a folder has an empty one. */
function filesOf(disk: VirtualDisk, path = ""): [path: string, digest: string][] {
  try {
    return [
      [
        path,
        createHash("sha1")
          .update(headOf(disk, path || "/"))
          .digest("hex"),
      ],
    ];
  } catch {
    const names = disk.listSync(path || "/");
    return [[path, ""], ...names.flatMap((name) => filesOf(disk, `${path}/${name}`))];
  }
}

async function refuses(cluster: ClusterWorld, disk: VirtualDisk, argv: string[], reason: RegExp) {
  const before = filesOf(disk);
  const { code, text } = await utl(cluster, disk, argv);
  assert.notEqual(code, 0, text);
  assert.match(text, reason);
  assert.deepEqual(filesOf(disk), before);
}

test("one file restores three members, whether their disks are lost or not", async () => {
  const { cluster, snapshot } = stoppedCluster(3);
  cluster.loseDisk(cluster.machines[1]!);
  await prepare(cluster, snapshot);
  for (const machine of cluster.machines) await apply(cluster, machine);
  assert.deepEqual(boot(cluster), []);
  for (const machine of cluster.machines) {
    assert.equal(cluster.get(machine, "color"), "blue");
    assert.ok(
      machine.member!.replica.store.currentRevision > 1e12,
      "the revision is from the clock",
    );
  }
  assert.deepEqual(cluster.fatal, []);
});

test("a member that has rejoined under a new id starts after the others", async () => {
  const { cluster } = stoppedCluster(3);
  const [first, second, rejoined] = cluster.machines as [Machine, Machine, Machine];
  boot(cluster, [first, second]);
  cluster.loseDisk(rejoined);
  cluster.boot(rejoined, {}, { rejoin: true });
  cluster.clock.runFor(20_000);
  assert.equal(first.member!.replica.membership.confState().voters.length, 3);
  for (const machine of cluster.machines) cluster.stop(machine);
  await prepare(cluster, Buffer.from(bytesOf(first.disk, DATABASE)), "--skip-hash-check");
  for (const machine of cluster.machines) await apply(cluster, machine);
  assert.deepEqual(boot(cluster, [first, second]), []);
  assert.deepEqual(boot(cluster, [rejoined]), []);
  assert.equal(cluster.get(rejoined, "color"), "red");
});

for (const [title, walDir, isLost] of [
  ["its old data", "data/member/wal", false],
  ["a separate WAL", "wal", false],
  ["a lost disk", "data/member/wal", true],
] as const) {
  test(`a crash in apply leaves the old data, the new or a refusal: ${title}`, async () => {
    const { cluster, snapshot } = stoppedCluster(1, { walDir });
    const machine = cluster.machines[0]!;
    const { clock } = cluster;
    const flag = `--wal-dir=/${walDir}`;
    if (isLost) cluster.loseDisk(machine);
    await prepare(cluster, snapshot);
    const isData = ([path]: [string, string]): boolean => /\.wal$|\/db$/u.test(path);
    const oldFiles = filesOf(machine.disk).filter(isData);
    const crashes: { disk: VirtualDisk; step: string }[] = [];
    let steps = 0;
    const beforeChange = (op: string, path: string): void => {
      steps += 1;
      // A repeated run deletes what was being built, so a sample of those steps is enough.
      const isBuilding = op !== "rename" && /unfinished-restore(-log|\/member)./u.test(path);
      if (isBuilding && steps % 16 !== 0) return;
      for (const mode of ["kill", "power"] as const) {
        const disk = observed.fork(mode, { clock, seed: crashes.length });
        crashes.push({ disk, step: `${mode} at step ${steps}, ${op} ${path}` });
      }
    };
    const observed: VirtualDisk = machine.disk.fork("kill", { clock, seed: 1, beforeChange });
    machine.disk = observed;
    await apply(cluster, machine, flag);
    const outcomeOn = (disk: VirtualDisk): string => {
      machine.disk = disk.fork("power", { clock, seed: 2 });
      const [exit] = boot(cluster);
      const outcome = exit ?? cluster.get(machine, "color") ?? "empty";
      cluster.kill(machine, "kill");
      return outcome.includes("is running, or was interrupted") ? "refused" : outcome;
    };
    assert.equal(outcomeOn(observed), "blue");
    const order = [isLost ? "empty" : "red", "refused", "blue"];
    const seen = new Set<string>();
    let hasBegun = false;
    for (const { disk, step } of crashes) {
      const outcome = outcomeOn(disk);
      assert.ok(order.includes(outcome), `${step}: ${outcome}`);
      hasBegun ||= step.includes("unfinished-restore/lock");
      if (hasBegun) assert.notEqual(outcome, order[0], step);
      seen.add(outcome);
      machine.disk = disk;
      await apply(cluster, machine, flag);
      assert.equal(outcomeOn(disk), "blue", `repeated after ${step}`);
      const digests = new Set(filesOf(disk).map(([, digest]) => digest));
      for (const [path, digest] of oldFiles) assert.ok(digests.has(digest), `${step}: ${path}`);
    }
    assert.ok(seen.has(order[0]!));
    assert.ok(seen.has("refused"));
  });
}

test("the member of a forgotten host never joins or serves", async () => {
  const { cluster, snapshot } = stoppedCluster(3);
  const [first, second, forgotten] = cluster.machines as [Machine, Machine, Machine];
  await prepare(cluster, snapshot);
  await apply(cluster, first);
  await apply(cluster, second);
  assert.deepEqual(boot(cluster, [first, second]), []);
  boot(cluster, [forgotten], 20_000);
  assert.equal(serves(cluster, forgotten), false);
  // Its disk may have the only copy of some writes, so the others wait for the operator.
  assert.match(JSON.stringify(cluster.put(first, "probe", "1")), /corrupt cluster/u);
  assert.equal(cluster.get(second, "color", true), "blue");
  cluster.kill(forgotten, "kill");
  await apply(cluster, forgotten);
  assert.deepEqual(boot(cluster, [forgotten]), []);
  for (const { memberId: memberID, type: alarm } of first.member!.replica.alarms.list(
    AlarmType.corrupt,
  )) {
    const request = encodeAlarmRequestToBytes({ action: DEACTIVATE, memberID, alarm });
    assert.ok(cluster.call(first, "etcdserverpb.Maintenance/Alarm", request).ok);
  }
  assert.equal(serves(cluster, forgotten), true);
  assert.equal(cluster.get(forgotten, "color"), "blue");
});

for (const [title, flags] of [
  ["as one of three", []],
  ["alone", [`--members=m0=${peerUrl("m0")}`]],
] as const) {
  for (const isOldFirst of [true, false]) {
    const order = isOldFirst ? "after" : "before";
    test(`a member restored ${title} gives way, ${order} two forgotten ones start`, async () => {
      const { cluster, snapshot } = stoppedCluster(3);
      const [restored, ...forgotten] = cluster.machines as [Machine, Machine, Machine];
      await prepare(cluster, snapshot, ...flags);
      await apply(cluster, restored);
      for (const side of isOldFirst ? [forgotten, [restored]] : [[restored], forgotten]) {
        boot(cluster, side);
      }
      cluster.clock.runFor(10_000);
      assert.equal(serves(cluster, restored), false);
      assert.equal(cluster.get(forgotten[0], "color"), "red");
    });
  }
}

test("a file that does not fit is refused, and nothing changes", async () => {
  const { cluster, snapshot } = stoppedCluster(3);
  const machine = cluster.machines[0]!;
  const refused = (argv: string[], reason: RegExp) => refuses(cluster, machine.disk, argv, reason);
  await prepare(cluster, stoppedCluster(3, { token: "other" }).snapshot);
  await refused(applying("m0"), /has the data of another cluster/u);
  const bytes = await prepare(cluster, snapshot);
  await refused(applying("m7"), /lists m0=http:\/\/m0:2380,m1=.* has the initial-adv/u);
  await refused(applying("m1"), /belongs to m0=.*, but the configuration is for m1=/u);
  await refused(applying("m0", "--force-new-cluster"), /would leave the restored cluster/u);
  await refused(applying("m0", "--wal-dri=x"), /configuration is wrong: .*wal-dri/u);
  await refused(["restore", "apply", FILE], /would be the default \.\/default\.etcd/u);
  const altered = (at: number): Buffer => Buffer.from(bytes.with(at, bytes.at(at)! ^ 1));
  const planBytes = 4 + bytes.readUInt32LE();
  const cut = [20, planBytes, planBytes + 2, -1].map((end) => bytes.subarray(0, end));
  const longer = Buffer.concat([bytes, Buffer.from("\n")]);
  for (const content of [...cut, ...[0, 3, 40, planBytes, -50].map(altered), longer]) {
    writeFile(machine.disk, FILE, content);
    await refused(applying("m0"), /is truncated or altered/u);
  }
  writeFile(machine.disk, FILE, snapshot);
  await refused(applying("m0"), /is not a restore file/u);
  writeFile(machine.disk, FILE, bytes);
  for (const op of ["write", "allocate"] as const) {
    machine.disk.faults.add({ op, code: "ENOSPC", times: Infinity });
    await refused(applying("m0"), /no space left on device/u);
    machine.disk.faults.clear();
  }
  const small = new VirtualDisk({ clock: cluster.clock, seed: 1, capacityBytes: 16_384 });
  writeFile(small, FILE, bytes);
  await refuses(cluster, small, applying("m0"), /needs .* next to the old data, but \/data has/u);
  const isPortTaken = async (): Promise<boolean> => true;
  const listening = await utl(cluster, machine.disk, applying("m0"), { isPortTaken });
  assert.match(listening.text, /the member is running: a process listens/u);
  boot(cluster);
  await refused(applying("m0"), /the member is running: .*db is locked/u);
  cluster.stop(machine);
  cluster.clock.jumpWall(DAY_MS);
  await refused(applying("m0"), /more than a day ago/u);
});

test("a file is refused once the member has run on it, or on a later one", async () => {
  const { cluster, snapshot } = stoppedCluster(1);
  const machine = cluster.machines[0]!;
  const first = await prepare(cluster, snapshot);
  await apply(cluster, machine);
  cluster.clock.runFor(1000);
  for (const file of [first, await prepare(cluster, snapshot)]) {
    writeFile(machine.disk, FILE, file);
    await apply(cluster, machine);
    assert.deepEqual(boot(cluster), []);
    cluster.kill(machine, "kill");
    writeFile(machine.disk, FILE, first);
    await refuses(cluster, machine.disk, applying("m0"), /already run on this .* --rejoin/u);
  }
});

test("the file and the member each have a key of their own", async () => {
  const { cluster, snapshot } = stoppedCluster(1);
  const machine = cluster.machines[0]!;
  const backupKey = `--backup-key-file=${keyFile("backup", randomBytes(32))}`;
  const memberKey = `--encryption-key-file=${keyFile("member", Buffer.alloc(32, 1))}`;
  const withKey = (argv: string[]): string[] => argv.toSpliced(2, 0, backupKey);
  await prepare(cluster, snapshot, backupKey);
  await refuses(cluster, machine.disk, applying("m0"), /encrypted .* --backup-key-file/u);
  assert.equal((await utl(cluster, machine.disk, withKey(applying("m0", memberKey)))).code, 0);
  assert.equal(Buffer.from(bytesOf(machine.disk, DATABASE)).includes("blue"), false);
  await refuses(cluster, machine.disk, withKey(applying("m0")), /and no key was given/u);
  const fromMember = ["restore", "prepare", "/new", `--snapshot=${DATABASE}`, memberKey];
  await refuses(cluster, machine.disk, fromMember, /is encrypted\. Add --backup-key-file/u);
  cluster.isEncrypted = true;
  machine.disk = machine.disk.crash("power");
  assert.deepEqual(boot(cluster), []);
  assert.equal(cluster.get(machine, "color"), "blue");
});

test("prepare refuses input that it would not use, and leaves no file", async () => {
  const { cluster, snapshot } = stoppedCluster(1);
  const { disk } = machineWith(snapshot);
  const refused = (flags: string[], reason: RegExp, path = FILE) =>
    refuses(cluster, disk, ["restore", "prepare", path, ...flags], reason);
  await refused([], /give either --from/u);
  await refused(["--snapshot=/snap", "--to-time=10m"], /--to-time needs --from/u);
  await refused(["--snapshot=/snap", "--members=m0"], /--members must look like/u);
  await refused(["--snapshot=/snap", "--members=a=http://x:1,b=http://x:1"], /a URL twice/u);
  await refused(["--snapshot=/snap"], /exists already/u, "/snap");
  writeFile(disk, "/snap", snapshot.with(-1, snapshot.at(-1)! ^ 1));
  await refused(["--snapshot=/snap"], /expected sha256/u);
});
