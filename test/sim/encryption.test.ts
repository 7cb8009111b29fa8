import assert from "node:assert/strict";
import { test } from "node:test";
import { Prng } from "../../src/base/prng.ts";
import { FULL_TIER } from "../../src/base/testing/tier.ts";
import { runAll } from "../../src/platform/disk.contract.ts";
import type { Disk, DiskOp } from "../../src/platform/disk.ts";
import { nodeCiphers } from "../../src/platform/node/ciphers.ts";
import { VirtualClock } from "../../src/sim/world/clock.ts";
import { VirtualDisk } from "../../src/sim/world/disk.ts";
import { entryOf, RIG_METADATA } from "../../src/sim/world/log-rig.ts";
import { convertMember } from "../../src/storage/encryption/convert.ts";
import { checkMember, listMember } from "../../src/storage/encryption/directory.ts";
import { EncryptedDisk } from "../../src/storage/encryption/encrypted-disk.ts";
import { headerAt } from "../../src/storage/encryption/header.ts";
import { rotateKeys } from "../../src/storage/encryption/rotation.ts";
import { bytesOf, writeFile } from "../../src/storage/restore/testing/rig.ts";
import { createWal, openWal, type WalOptions } from "../../src/storage/wal/wal.ts";
import { Ledger } from "./crash/ledger.ts";
import { crashNow, Life, newWorld, type World } from "./crash/life.ts";
import { memberDisk, testKeys } from "./encryption.ts";

const DIRS = { dataDir: "data", walDir: "data/member/wal" };
const SHAPE = { snapshotCount: 20, walSegmentBytes: 8192, filesMax: 2, clients: 4 };

runAll(async () => {
  const clock = new VirtualClock();
  const disk = memberDisk(
    new VirtualDisk({ clock, seed: 1, latencyMs: { min: 0.1, max: 2 } }),
    true,
  );
  disk.mkdirSync("/dir");
  const until = async (condition: () => boolean) => assert.ok(clock.runUntil(condition));
  return { disk, dir: "/dir", until, close: async () => {} };
});

test("the ciphers match the vectors of IEEE 1619 and RFC 3394", () => {
  const hex = (text: string): Buffer => Buffer.from(text, "hex");
  const key = hex(
    "2718281828459045235360287471352662497757247093699959574966967627" +
      "3141592653589793238462643383279502884197169399375105820974944592",
  );
  const block = nodeCiphers.xts(key).encrypt(0xff, hex("000102030405060708090a0b0c0d0e0f"));
  assert.deepEqual(block, hex("1c3b3a102f770386e4836c99e370cf9b"));
  const master = Uint8Array.from({ length: 32 }, (_, at) => at);
  const wrapped = nodeCiphers.wrap(master, hex("00112233445566778899aabbccddeeff"));
  assert.deepEqual(wrapped, hex("64e8c3f9ce0f5ba263e9777905818a2a93c8191e7d6e8ae7"));
});

function randomChange(prng: Prng, file: number, size: number): DiskOp {
  const near = Math.max(0, size + prng.below(60) - 40);
  const offset = [size, size, near, prng.below(size + 700)][prng.below(4)];
  if (prng.chance(0.25)) return { op: "truncate", file, lengthBytes: offset };
  if (prng.chance(0.1)) return { op: "allocate", file, lengthBytes: offset + prng.below(600) };
  const length = 1 + prng.below(prng.chance(0.7) ? 40 : 1500);
  const bytes = Uint8Array.from({ length }, () => 1 + prng.below(255));
  return { op: "write", file, bytes, start: 0, end: length, offset };
}

function applied(old: Uint8Array, op: DiskOp): Uint8Array {
  const wanted = op.op === "write" ? op.offset + op.end : "lengthBytes" in op ? op.lengthBytes : 0;
  const bytes = new Uint8Array(op.op === "truncate" ? wanted : Math.max(old.length, wanted));
  bytes.set(old.subarray(0, bytes.length));
  if (op.op === "write") bytes.set(op.bytes, op.offset);
  return bytes;
}

test("after a crash, each byte has a value that it had since the last sync", FULL_TIER, () => {
  for (let seed = 0; seed < 50; seed++) {
    const prng = new Prng(seed);
    const clock = new VirtualClock();
    let raw = new VirtualDisk({ clock, seed, latencyMs: { min: 0.1, max: 1 } });
    writeFile(raw, "/f", new Uint8Array(0));
    let versions: Uint8Array[] = [new Uint8Array(0)];
    for (let life = 0; life < 15; life++) {
      const disk = memberDisk(raw, true, seed);
      const file = disk.openSync("/f", { write: true });
      let pending = 0;
      for (let step = prng.below(8); step >= 0; step--) {
        const op = randomChange(prng, file, versions.at(-1)!.length);
        versions.push(applied(versions.at(-1)!, op));
        pending += 1;
        disk.submit([op], () => (pending -= 1));
        if (prng.chance(0.7)) continue;
        clock.runUntil(() => pending === 0);
        disk.syncSync(file);
        versions = versions.slice(-1);
        assert.deepEqual(new Uint8Array(bytesOf(disk, "/f")), versions[0], `seed ${seed}`);
      }
      for (let step = prng.below(12); step > 0; step--) clock.step();
      raw = raw.crash("power");
      const found = new Uint8Array(bytesOf(memberDisk(raw, true), "/f"));
      assert.ok(found.length >= Math.min(...versions.map(({ length }) => length)), `seed ${seed}`);
      const wrong = found.findIndex((byte, at) => !versions.some((old) => (old[at] ?? 0) === byte));
      assert.equal(wrong, -1, `seed ${seed}, life ${life}`);
      versions = [found];
    }
  }
});

test(
  "a WAL that grows by large appends keeps what it has acknowledged through power cuts",
  FULL_TIER,
  () => {
    const seed = 89;
    const prng = new Prng(seed);
    const clock = new VirtualClock();
    let raw = new VirtualDisk({ clock, seed, latencyMs: { min: 0.1, max: 1 } });
    const options = (): WalOptions => ({
      disk: memberDisk(raw, true, seed),
      clock,
      dir: "/wal",
      segmentBytes: 250_000,
      onDurable: () => {},
      onFailure: assert.ifError,
    });
    let wal = createWal(options(), RIG_METADATA);
    let last = 0;
    let repairs = 0;
    for (let life = 0; life < 30; life++) {
      const ticket = wal.save(null, [entryOf(last + 1, 1, 40_000 + life)]);
      wal.flush();
      clock.runUntil(() => wal.durableTicket() >= ticket);
      wal.save(null, [entryOf(last + 2, 1, 40_000)]);
      wal.flush();
      for (let step = prng.below(4); step > 0; step--) clock.step();
      raw = raw.crash("power");
      const opened = openWal(options(), { index: 0, term: 0 });
      assert.deepEqual(opened.entries[last], entryOf(last + 1, 1, 40_000 + life), `life ${life}`);
      wal = opened.wal;
      last = opened.lastEntryIndex;
      if (opened.repaired) repairs += 1;
    }
    assert.ok(repairs > 0, `seed ${seed} tears an append`);
  },
);

test("equal contents differ on the disk, and one copy of the header is enough", () => {
  const raw = new VirtualDisk({ clock: new VirtualClock(), seed: 1 });
  const disk = memberDisk(raw, true);
  const contents = new Uint8Array(8192).fill(7);
  const blocks = new Set<string>();
  for (const path of ["/a", "/b"]) {
    writeFile(disk, path, contents);
    const stored = Buffer.from(bytesOf(raw, path));
    for (let at = 8192; at < 16_384; at += 16) blocks.add(stored.toString("hex", at, at + 16));
  }
  assert.equal(blocks.size, 1024);
  raw.flip("/a", 50, 1);
  assert.deepEqual(new Uint8Array(bytesOf(disk, "/a")), contents);
  raw.flip("/a", 4096 + 50, 1);
  assert.throws(() => bytesOf(disk, "/a"), { code: "ENOKEY" });
  writeFile(raw, "/plain", contents.subarray(0, 9));
  assert.throws(() => bytesOf(disk, "/plain"), { code: "ENOKEY" });
});

function verify(world: World, ledger: Ledger, wrapDisk: (disk: Disk) => Disk): void {
  const life = new Life(world, ledger.clone(), 1, { shape: SHAPE, wrapDisk });
  life.verify();
  life.member.die();
  assert.deepEqual(life.problems, []);
}

function keyed(...fills: number[]): (disk: Disk) => EncryptedDisk {
  return (disk) => new EncryptedDisk(disk, testKeys(9, ...fills));
}

test(
  "a rotation under load survives a crash at each step, and retires the old key",
  FULL_TIER,
  () => {
    const crashes: { world: World; ledger: Ledger }[] = [];
    let isRotating = false;
    const ledger = new Ledger();
    const crash = () => {
      const plan = { mode: "power", seed: crashes.length } as const;
      return { world: crashNow(world.disk, plan), ledger: ledger.clone() };
    };
    const world: World = newWorld(3, () => {
      if (isRotating) crashes.push(crash());
    });
    const disk = keyed(1)(world.disk);
    const life = new Life(world, ledger, 1, { shape: SHAPE, wrapDisk: () => disk });
    life.verify();
    life.load(new Prng(1), 80);
    disk.keys = testKeys(2, 2, 1);
    isRotating = true;
    rotateKeys(disk, DIRS, (error) => {
      isRotating = false;
      assert.equal(error, null);
    });
    life.load(new Prng(2), 1000, { isOver: () => !isRotating });
    assert.ok(!isRotating && crashes.length > 10);
    for (const each of crashes) verify(each.world, each.ledger, keyed(2, 1));
    const last = crash();
    for (const path of listMember(last.world.disk, DIRS).files) {
      assert.notEqual(headerAt(last.world.disk, path, testKeys(0, 2)).kind, "locked", path);
    }
    verify(last.world, last.ledger, keyed(2));
  },
);

test(
  "an interrupted conversion is refused, and can be finished in either direction",
  FULL_TIER,
  () => {
    const keys = testKeys(1, 1);
    const convert = ({ disk }: World, direction: "encrypt" | "decrypt") =>
      convertMember({ ...DIRS, disk, keys, direction, onProgress: () => {} });
    const crashes: World[] = [];
    let isConverting = false;
    const world: World = newWorld(3, () => {
      const mode = crashes.length % 3 === 0 ? "kill" : "power";
      if (isConverting) crashes.push(crashNow(world.disk, { mode, seed: crashes.length }));
    });
    const life = new Life(world, new Ledger(), 1, { shape: { ...SHAPE, filesMax: 1 } });
    life.verify();
    life.load(new Prng(1), 30);
    life.close();
    isConverting = true;
    convert(world, "encrypt");
    convert(world, "decrypt");
    let refusals = 0;
    for (const [at, crashed] of crashes.entries()) {
      const { disk } = crashed;
      const kinds = listMember(disk, DIRS).files.map((path) => headerAt(disk, path, keys).kind);
      if (kinds.includes("plain") && kinds.includes("open")) {
        for (const each of [keys, null]) assert.throws(() => checkMember(disk, DIRS, each));
        refusals += 1;
      }
      const isEncrypted = at % 2 === 0;
      convert(crashed, isEncrypted ? "encrypt" : "decrypt");
      const after = crashNow(disk, { mode: "power", seed: at });
      checkMember(after.disk, DIRS, isEncrypted ? keys : null);
      verify(after, life.ledger, (raw) => memberDisk(raw, isEncrypted));
    }
    assert.ok(refusals > 10);
  },
);
