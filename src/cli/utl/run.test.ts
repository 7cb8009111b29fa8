import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { needs } from "../../base/testing/needs.ts";
import { FULL_TIER } from "../../base/testing/tier.ts";
import type { World } from "../../offline/world.ts";
import { nodeCrypto } from "../../platform/node/crypto.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { VirtualDisk } from "../../sim/world/disk.ts";
import type { Change } from "../../storage/restore/testing/make-database.ts";
import { makeDatabase } from "../../storage/restore/testing/make-database.ts";
import {
  bytesOf,
  newDigest,
  someChanges,
  writeFile,
  writeSnapshot,
} from "../../storage/restore/testing/rig.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { ADVISED_BUMP, restoredRevision } from "../../storage/restore/restored-revisions.ts";
import { runUtl } from "./run.ts";

const CHANGES = someChanges(400);

/** A machine in memory with a snapshot in `/snap`. */
class Machine {
  readonly clock = new VirtualClock();
  disk = new VirtualDisk({ clock: this.clock, seed: 1 });
  isTerminal = false;
  out = "";
  err = "";

  constructor(changes: readonly Change[] = CHANGES) {
    writeSnapshot(this.disk, "/snap", changes);
  }

  async run(...argv: string[]): Promise<{ code: number; out: string; err: string }> {
    const { clock, disk, isTerminal } = this;
    this.out = "";
    this.err = "";
    const world: World = {
      clock,
      disk,
      isTerminal,
      newDigest,
      crypto: nodeCrypto,
      hashSeed: 7,
      env: {},
      out: (text) => void (this.out += text),
      err: (text) => void (this.err += text),
      sleep: (delayMs) => {
        clock.runFor(delayMs);
        return Promise.resolve();
      },
    };
    const code = await runUtl(argv, world, "9.9.9");
    return { code, out: this.out, err: this.err };
  }
}

test("wrong usage: etcdutl's words and exit codes", async () => {
  const machine = new Machine();
  const restore = ["snapshot", "restore", "/snap", "--data-dir=/data"];
  const local = "http://localhost:2380";
  const differ = '(resolved urls: "http://localhost:2380" != "http://a:1")';
  const cases: [string[], number, string][] = [
    [["snapshot", "status"], 128, "snapshot status requires exactly one argument"],
    [["snapshot", "status", "/no"], 1, "stat /no: no such file or directory"],
    [["snapshot", "status", "/snap", "-w", "xml"], 4, "unsupported output format"],
    [
      ["snapshot", "status", "/snap", "-w", "protobuf"],
      4,
      "protobuf not supported as output format",
    ],
    [["snapshot", "restore"], 128, "snapshot restore requires exactly one argument"],
    [[...restore, "--bump-revision=1"], 128, "--mark-compacted required if --revision-bump > 0"],
    [[...restore, "--mark-compacted"], 128, "--mark-compacted required if --revision-bump > 0"],
    [["snapshot", "restore", "/no"], 1, "open /no: no such file or directory"],
    [
      [...restore, "--name=x"],
      1,
      `couldn't find local name "x" in the initial cluster configuration`,
    ],
    [
      [...restore, "--initial-cluster=default=http://a:1"],
      1,
      `--initial-cluster has default=http://a:1 but missing from ` +
        `--initial-advertise-peer-urls=${local} ${differ}`,
    ],
    [
      [...restore, `--initial-cluster=default=${local},b=${local}`],
      1,
      `initial cluster b=${local},default=${local} has duplicate url`,
    ],
    [[...restore, "--wal-dir=/"], 1, 'wal-dir "/" exists'],
    [["hashkv", "/no"], 1, "stat /no: no such file or directory"],
    [["hashkv", "/snap", "--rev=9999"], 1, "mvcc: required revision is a future revision"],
    [
      ["defrag", "--data-dir=/no"],
      1,
      "Failed to defragment etcd data[/no] " +
        "(stat /no/member/snap/db: no such file or directory)",
    ],
  ];
  for (const [argv, code, message] of cases) {
    const got = await machine.run(...argv);
    const lines = got.err.split("\n").filter((line) => !line.includes("\tinfo\t"));
    assert.equal(got.code, code, argv.join(" "));
    assert.equal(lines.join("\n"), `Error: ${message}\n`, argv.join(" "));
    assert.equal(got.out, "", argv.join(" "));
  }
});

test("command lines that cannot be read: the error, the usage, the error again", async () => {
  const machine = new Machine();
  const cases: [string[], string][] = [
    [["hashkv"], "accepts 1 arg(s), received 0"],
    [["hashkv", "/snap", "--nope"], "unknown flag: --nope"],
    [["defrag"], 'required flag(s) "data-dir" not set'],
    [["nope"], 'unknown command "nope" for "skeinutl"'],
    [
      ["snapshot", "restore", "/snap", "--bump-revision=-1"],
      'invalid argument "-1" for "--bump-revision" flag: ' +
        'strconv.ParseUint: parsing "-1": invalid syntax',
    ],
  ];
  for (const [argv, message] of cases) {
    const { code, err } = await machine.run(...argv);
    assert.equal(code, 1);
    assert.ok(err.startsWith(`Error: ${message}\n`), err);
    assert.ok(err.endsWith(`\nError: ${message}\n`), err);
  }
});

test("status in all formats", async () => {
  const machine = new Machine();
  const status = (format: string) => machine.run("snapshot", "status", "/snap", "-w", format);
  const { out } = await status("json");
  const { hash, totalSize } = JSON.parse(out) as { hash: number; totalSize: number };
  assert.equal(
    out,
    `{"hash":${hash},"revision":401,"totalKey":34,"totalSize":${totalSize},"version":"3.7.0"}\n`,
  );
  const hex = hash.toString(16);
  assert.match((await status("simple")).out, new RegExp(`^${hex}, 401, 34, \\d+ kB, 3\\.7\\.0\n$`));
  assert.equal(
    (await status("fields")).out,
    `"Hash" : ${hash}\n"Revision" : 401\n"Keys" : 34\n"Size" : ${totalSize}\n"Version" : 3.7.0\n`,
  );
  assert.match(
    (await status("table")).out,
    /^┌─+┬.*\n│ +HASH +│ REVISION │ TOTAL KEYS │ TOTAL SIZE │ VERSION │\n/,
  );
});

test("hashes of revisions; a negative one hashes nothing but the name", async () => {
  const changes = ["a", "b", "a", "a"].map((key, at) => ({
    key,
    value: at === 2 ? null : `${at}`,
  }));
  const machine = new Machine(changes);
  const hash = async (rev: number) =>
    (await machine.run("hashkv", "/snap", `--rev=${rev}`, "-w", "json")).out;
  assert.equal(await hash(-7), '{"hash":1084519789,"hashRevision":-7,"compactRevision":-1}\n');
  assert.match(await hash(0), /"hashRevision":5,"compactRevision":-1\}/);
  assert.equal(await hash(0), await hash(5));
  assert.notEqual(await hash(3), await hash(4));
});

/** `check` makes a member's path absolute, and the virtual disk has no drive letters. */
const POSIX = needs("POSIX paths");

test("restore makes a directory, then refused; a failed one leaves nothing", POSIX, async () => {
  const machine = new Machine();
  const flags = ["--data-dir=/data", "--initial-cluster-token=t"];
  const bad = bytesOf(machine.disk, "/snap");
  bad[5000]! ^= 1;
  writeFile(machine.disk, "/bad", bad);
  const failed = await machine.run("snapshot", "restore", "/bad", ...flags);
  assert.match(failed.err, /^Error: expected sha256 \[/m);
  assert.equal(machine.disk.existsSync("/data"), false);
  const done = await machine.run("snapshot", "restore", "/snap", ...flags);
  assert.equal(done.code, 0);
  assert.equal(done.out, "");
  assert.match(done.err, /\tinfo\tskeinutl\trestored snapshot\t\{"path":"\/snap",/);
  assert.deepEqual(machine.disk.listSync("/data"), ["member"]);
  const again = await machine.run("snapshot", "restore", "/snap", ...flags);
  assert.equal(again.err, 'Error: data-dir "/data" not empty or could not be read\n');
  assert.equal((await machine.run("check", "/data/member/snap/db")).code, 0);
});

for (const folder of ["member", "shards/control/member"]) {
  test(`a restore replaces ${folder}/data-missing, unless it fails`, async () => {
    const machine = new Machine();
    const { disk } = machine;
    const mark = `/data/${folder}/data-missing`;
    disk.mkdirSync(`/data/${folder}/snap`);
    writeFile(disk, mark, Buffer.from("http://b:2380\n"));
    const restore = (source: string) =>
      machine.run("snapshot", "restore", source, "--data-dir=/data");
    const corrupt = Buffer.from(bytesOf(disk, "/snap"));
    corrupt[corrupt.length - 1]! ^= 1;
    writeFile(disk, "/corrupt", corrupt);
    assert.match((await restore("/corrupt")).err, /sha256/u);
    assert.ok(disk.existsSync(mark));

    writeFile(disk, `/data/${folder}/rival`, Buffer.from("2"));
    assert.match((await restore("/snap")).err, /not empty/u);
    disk.unlinkSync(`/data/${folder}/rival`);
    assert.equal((await restore("/snap")).code, 0);
    assert.deepEqual(disk.listSync("/data"), ["member"]);
    assert.equal(disk.existsSync(mark), false);
  });
}

test("the ids are etcd's: SHA-1 of URLs and token", async () => {
  const machine = new Machine();
  const { err } = await machine.run("snapshot", "restore", "/snap");
  const text = "http://localhost:2380etcd-cluster";
  const id = createHash("sha1").update(text).digest().subarray(0, 8).toString("hex");
  assert.match(err, new RegExp(`"added-peer-id":"${id.replace(/^0+/, "")}"`));
  assert.ok(machine.disk.existsSync("default.etcd/member/snap/db"));
});

const NOW = "2026-05-01T12:00:00Z";
const NOW_MS = Date.parse(NOW);
const SEVERAL = "--initial-cluster=default=http://localhost:2380,b=http://b:2380";

const restoreOf = (changes: readonly Change[], ...flags: string[]) =>
  restoreAt(NOW_MS, changes, ...flags);

/** Restores `changes` on a machine of its own, and returns what the result has. */
async function restoreAt(wallMs: number, changes: readonly Change[], ...flags: string[]) {
  const machine = new Machine(changes);
  machine.clock.wallMs = () => wallMs;
  const { code, err } = await machine.run(
    "snapshot",
    "restore",
    "/snap",
    "--data-dir=/d",
    ...flags,
  );
  assert.equal(code, 0, err);
  const [, clusterId, memberId] = /"cluster-id":"(\w+)","added-peer-id":"(\w+)"/.exec(err)!;
  const status = await machine.run("snapshot", "status", "/d/member/snap/db", "-w=json");
  const { revision } = JSON.parse(status.out) as { revision: number };
  return { clusterId: clusterId!, memberId, revision, err };
}

test("a second restore of one member from the same snapshot reuses no revision", async () => {
  const first = await restoreAt(NOW_MS, CHANGES);
  const second = await restoreAt(NOW_MS + 1000, CHANGES);
  assert.equal(first.revision, restoredRevision(1, NOW_MS));
  assert.equal(second.revision, first.revision + 100_000);
  assert.notEqual(second.clusterId, first.clusterId);
  assert.doesNotMatch(first.err, /Warning/);
  assert.match((await restoreAt(0, CHANGES)).err, /Warning: .* ahead of the clock/);
});

test("the hosts of several members restore the same cluster, whatever their clocks", async () => {
  const kept = await restoreOf(CHANGES, "--no-bump");
  for (const [flags, revision] of [
    [[SEVERAL], kept.revision + ADVISED_BUMP],
    [[SEVERAL, `--bump-time=${NOW}`], restoredRevision(1, NOW_MS)],
  ] as const) {
    const first = await restoreAt(NOW_MS, CHANGES, ...flags);
    const second = await restoreAt(NOW_MS + 5000, CHANGES, ...flags);
    assert.equal(first.revision, revision);
    assert.equal(second.revision, revision);
    assert.equal(second.clusterId, first.clusterId);
    assert.equal(/Warning: .* same --bump-time/.test(first.err), flags.length === 1);
  }
});

test("a restore refuses flags that name no single bump, and creates nothing", async () => {
  const time = `--bump-time=${NOW}`;
  for (const [flags, message] of [
    [["--no-bump", "--bump-revision=7"], /--bump-revision or --no-bump, not both/],
    [["--no-bump", time], /--bump-time or --no-bump, not both/],
    [["--bump-revision=7", "--mark-compacted", time], /--bump-revision or --bump-time, not both/],
    [[SEVERAL, "--bump-time=03:12"], /for several members, --bump-time must be a time with a zone/],
    [["--bump-time=soon"], /--bump-time must be/],
    [["--bump-time=2600-01-01T00:00:00Z"], /too high\. Check the clock/],
  ] as const) {
    const machine = new Machine();
    const { code, err } = await machine.run("snapshot", "restore", "/snap", ...flags);
    assert.notEqual(code, 0);
    assert.match(err, message);
    assert.equal(machine.disk.existsSync("default.etcd"), false);
  }
});

test("the cluster id depends on the bump, and only --no-bump keeps etcdutl's", async () => {
  const kept = await restoreOf(CHANGES, "--no-bump");
  const ids = new Set([kept.clusterId]);
  for (const [amount, ...flags] of [
    [0],
    [7, "--mark-compacted"],
    [8, "--mark-compacted"],
  ] as const) {
    const explicit = await restoreOf(CHANGES, `--bump-revision=${amount}`, ...flags);
    assert.equal(explicit.revision, kept.revision + amount);
    ids.add(explicit.clusterId);
  }
  assert.equal(ids.size, 4);
});

test("a restore keeps the member ids, and the cluster id depends on the content", async () => {
  const before = await restoreOf([{ key: "k", value: "1" }], "--no-bump");
  for (const flags of [
    [],
    ["--skip-hash-check"],
    ["--bump-revision=2000000000", "--mark-compacted"],
  ]) {
    const first = await restoreOf([{ key: "k", value: "1" }], ...flags);
    const other = await restoreOf([{ key: "k", value: "2" }], ...flags);
    assert.equal(first.memberId, before.memberId);
    assert.equal(new Set([before, first, other].map(({ clusterId }) => clusterId)).size, 3);
    assert.ok(isRelatedCluster(first.clusterId, BigInt(`0x${before.clusterId}`)));
    assert.equal(
      (await restoreOf([{ key: "k", value: "1" }], ...flags)).clusterId,
      first.clusterId,
    );
  }
});

test("check lists problems and fails; as JSON too", async () => {
  const machine = new Machine();
  const sound = await machine.run("check", "/snap");
  assert.match(sound.out, /^\/snap: sound: \d+ pages \(\d+ free\), 40\d pairs, 400 changes up to /);
  machine.disk.flip("/snap", bytesOf(machine.disk, "/snap").length - 1, 1);
  const bad = await machine.run("check", "/snap");
  assert.equal(bad.code, 1);
  assert.match(bad.out, /^digest at byte \d+: expected sha256 [\da-f]{64}, got [\da-f]{64}\n/);
  assert.equal(
    bad.err,
    "Error: /snap has 1 problem: use another snapshot, or another member. " +
      "To read what is intact, add --allow-damaged to skeinctl --snapshot FILE " +
      "or to undo --from FILE.\n",
  );
  const json = JSON.parse((await machine.run("check", "/snap", "-w", "json")).out) as {
    problems: string[];
    digest: string;
  };
  assert.equal(json.problems.length, 1);
  assert.equal(json.digest, "wrong");
  assert.equal((await machine.run("check", "/snap", "-w", "table")).code, 4);
});

test("a file that a server has locked: given up after the timeout", async () => {
  const machine = new Machine();
  const file = machine.disk.openSync("/snap", {});
  assert.ok(machine.disk.tryLockSync(file));
  for (const command of [["snapshot", "status"], ["hashkv"], ["check"]]) {
    const startMs = machine.clock.monotonicMs();
    const { code, err } = await machine.run(...command, "/snap", "--timeout=2s");
    assert.equal(code, 1);
    assert.equal(err.slice(0, 38), "Error: timeout: /snap is locked by a s");
    assert.ok(machine.clock.monotonicMs() - startMs >= 2000);
  }
  machine.disk.closeSync(file);
  assert.equal((await machine.run("check", "/snap")).code, 0);
});

test("hashkv shows the progress of each of its passes", async () => {
  const machine = new Machine();
  machine.isTerminal = true;
  makeDatabase(machine.disk, "/db", someChanges(3000), 5);
  let nowMs = 0;
  machine.clock.monotonicMs = () => (nowMs += 200);
  const { err } = await machine.run("hashkv", "/db");
  assert.match(err, /checking pages \S+ \d\d%.*\r.*reading keys \S+ \d\d%.*\r.*hashing \S+ \d\d%/s);
});

test("defrag says what it gained; progress only on a terminal", async () => {
  const machine = new Machine();
  const { disk } = machine;
  disk.mkdirSync("/data/member/snap");
  makeDatabase(disk, "/data/member/snap/db", someChanges(3000), 5);
  const hash = (await machine.run("hashkv", "/data/member/snap/db")).out;
  const { code, err } = await machine.run("defrag", "--data-dir", "/data/");
  assert.equal(code, 0);
  assert.match(err, /^[^\r]*\tfinished defragmenting directory\t\{.*"current-db-size-bytes":\d+,/);
  assert.equal((await machine.run("hashkv", "/data/member/snap/db")).out, hash);
});

const MEMBER_DB = "/data/member/snap/db";

/** A machine with a restored data directory in `/data`. */
async function restoredMachine(): Promise<Machine> {
  const machine = new Machine([...CHANGES, { key: "last", value: "a value that is precious" }]);
  assert.equal((await machine.run("snapshot", "restore", "/snap", "--data-dir=/data")).code, 0);
  return machine;
}

/** Changes a bit of a value, which only a checksum can tell. */
function flipValue({ disk }: Machine): void {
  disk.flip(MEMBER_DB, Buffer.from(bytesOf(disk, MEMBER_DB)).indexOf("precious"), 1);
}

test("no command takes a changed value from a directory that Skein wrote last", POSIX, async () => {
  for (const isDefragmented of [false, true]) {
    const machine = await restoredMachine();
    if (isDefragmented) assert.equal((await machine.run("defrag", "--data-dir=/data")).code, 0);
    machine.disk = machine.disk.crash("power");
    assert.equal((await machine.run("check", MEMBER_DB)).code, 0);
    flipValue(machine);
    const before = bytesOf(machine.disk, MEMBER_DB);
    for (const command of [
      ["check", MEMBER_DB],
      ["hashkv", MEMBER_DB],
      ["snapshot", "status", MEMBER_DB],
      ["snapshot", "restore", MEMBER_DB, "--skip-hash-check", "--data-dir=/again"],
      ["defrag", "--data-dir=/data"],
    ]) {
      const { code, out, err } = await machine.run(...command);
      assert.equal(code, 1, command.join(" "));
      assert.match(out + err, /page \d+ at byte \d+: page does not match its checksum/);
    }
    assert.deepEqual(bytesOf(machine.disk, MEMBER_DB), before);
  }
});

test("checksums that cannot be used are warned of", POSIX, async () => {
  const machine = await restoredMachine();
  machine.disk.flip("/data/member/db.sums", 100, 1);
  const restoring = ["snapshot", "restore", "--skip-hash-check", "--data-dir=/again"];
  for (const command of [["check"], restoring]) {
    const { code, err } = await machine.run(...command, MEMBER_DB);
    assert.equal(code, 0);
    assert.match(err, /Warning: \/data\/member\/db.sums is of no use \(the file is damaged/);
  }
});

test("defrag vouches for no database that it could not check", async () => {
  const machine = await restoredMachine();
  machine.disk.unlinkSync("/data/member/db.sums");
  flipValue(machine);
  assert.equal((await machine.run("defrag", "--data-dir=/data")).code, 0);
  assert.ok(!machine.disk.existsSync("/data/member/db.sums"));
});

test("restore and defrag show the progress of each of their passes", FULL_TIER, async () => {
  const machine = new Machine(someChanges(30_000));
  machine.isTerminal = true;
  let nowMs = 0;
  machine.clock.monotonicMs = () => (nowMs += 200);
  const restored = await machine.run("snapshot", "restore", "/snap", "--data-dir=/data");
  assert.match(restored.err, /copying \S+ \d\d%.*checking \S+ \d\d%/s);
  const { err } = await machine.run("defrag", "--data-dir=/data");
  assert.match(err, /checking pages \S+ \d\d%.*copying \S+ \d\d%.*checking the copy \S+ \d\d%/s);
});
