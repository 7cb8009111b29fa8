import assert from "node:assert/strict";
import { appendFileSync, chmodSync, readFileSync, writeFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { Prng } from "../../../base/prng.ts";
import { FULL_TIER } from "../../../base/testing/tier.ts";
import { testMember } from "../../../embed/testing.ts";
import { json, secret } from "../../../kubernetes/testing/objects.ts";
import { SnapshotFile } from "../../../offline/snapshot-reader.ts";
import { machineWith, PATH, snapshotBytes } from "../../../offline/testing/machine.ts";
import { ctl } from "../testing/ctl.ts";
import { changeText, checkDamage, randomValue } from "../testing/damage.ts";
import { snapshotFile } from "../testing/snapshot-file.ts";
import { damagedObjectTest, isDamagedObject } from "./damaged-value.ts";

const PAGE_BYTES = 4096;
const WARNING = /keys may be missing, outdated or wrongly present\.\n$/;
/** Each fills a leaf. */
const VALUES = ["a", "b", "c"].map((key): [string, string] => [key, key.repeat(3000)]);

function loseLeafOf(path: string, value: string): void {
  const bytes = readFileSync(path);
  for (let at = bytes.indexOf(value); at >= 0; at = bytes.indexOf(value)) {
    const start = at - (at % PAGE_BYTES);
    bytes.fill(0, start, start + PAGE_BYTES);
  }
  chmodSync(path, 0o600);
  writeFileSync(path, bytes);
}

function damagedFile(t: TestContext): string {
  const path = snapshotFile(t, ...VALUES);
  loseLeafOf(path, "b".repeat(3000));
  return path;
}

async function keysOf(bytes: Uint8Array): Promise<string> {
  using file = await SnapshotFile.open(machineWith(bytes).world, PATH, { allowsDamage: true });
  return Array.from(file.changes(), ({ kv }) => Buffer.from(kv.key).toString()).join();
}

for (const [count, hasObjects] of [
  [2, false],
  [150, false],
  [150, true],
] as const) {
  const what = `${count} ${hasObjects ? "objects" : "values"}`;
  test(
    `random damage to ${what} loses nothing intact, and invents nothing`,
    FULL_TIER,
    async () => {
      const prng = new Prng(count);
      const changes = Array.from({ length: count }, () => ({
        key: `key ${prng.below(40)}`,
        value: prng.chance(0.15) ? null : randomValue(prng, hasObjects),
      }));
      const written = new Set(changes.map(({ key, value }, at) => changeText(at + 2, key, value)));
      await checkDamage({ bytes: snapshotBytes(changes), written, hasObjects }, 1, 60);
    },
  );
}

test("no flipped bit in a branch page loses or repeats a change", FULL_TIER, async () => {
  const original = snapshotBytes(VALUES.map(([key, value]) => ({ key, value })));
  const pages = Array.from({ length: original.length / PAGE_BYTES }, (_, id) => id * PAGE_BYTES);
  const branch = pages.find((at) => original[at + 8] === 1 && original[at + 10] === 3)!;
  for (let at = branch; at < branch + 16 + 3 * 33; at++) {
    const bytes = Uint8Array.from(original).with(at, original[at]! ^ (1 << (at % 3)));
    assert.equal(await keysOf(bytes), "a,b,c", `byte ${at - branch}`);
  }
});

test("zeros that a client has stored are no damage", async () => {
  const bytes = snapshotBytes([{ key: "zeros", value: "\0".repeat(20_000) }]);
  assert.equal(await keysOf(bytes.with(-1, bytes.at(-1)! ^ 1)), "zeros");
});

test("a leaf that the device cannot read is skipped", async () => {
  const bytes = snapshotBytes(VALUES.map(([key, value]) => ({ key, value })));
  const bad = bytes.indexOf("b".repeat(3000));
  const { world, disk } = machineWith(bytes);
  const read = disk.readSync.bind(disk);
  disk.readSync = (file, target, offset, ...part) => {
    const end = offset + target.subarray(...part).length;
    const isBad = disk.sizeSync(file) === bytes.length && offset <= bad && bad < end;
    if (isBad) disk.faults.add({ op: "read", code: "EIO" });
    return read(file, target, offset, ...part);
  };
  await assert.rejects(SnapshotFile.open(world, PATH), /input\/output error.*--allow-damaged/);
  using file = await SnapshotFile.open(world, PATH, { allowsDamage: true });
  assert.equal(file.changeCount, 2);
});

test(
  "each reader names the flag, and with it warns and does not claim success",
  FULL_TIER,
  async (t) => {
    const path = damagedFile(t);
    const cases: [string, number, RegExp][] = [
      ["get a z --keys-only", 7, /^a\n\nc\n\n$/],
      ["tree", 7, / 2 .*\(all keys\)/],
      ["history c", 7, /^4 PUT c/],
      ["changes --keys-only", 7, /^2 PUT a\n4 PUT c\n$/],
      ["diff --rev=2 --keys-only", 6, /^\+ c\n$/],
      ["doctor", 2, /CRITICAL +The file is damaged/],
    ];
    for (const [line, exitCode, expected] of cases) {
      const words = ["--snapshot", path, ...line.split(" ")];
      const refused = await ctl(words);
      assert.match(refused.err, /is damaged.*add --allow-damaged/, line);
      assert.equal(refused.out, "", line);
      const { code, out, err } = await ctl(["--allow-damaged", ...words]);
      assert.match(out, expected, line);
      assert.match(err, WARNING, line);
      assert.equal(code, exitCode, line);
    }
  },
);

test("the flag changes nothing for an intact file, and needs a file", async (t) => {
  const intact = await ctl([
    "--snapshot",
    snapshotFile(t, ["a", "1"]),
    "get",
    "a",
    "--allow-damaged",
  ]);
  assert.deepEqual(intact, { code: 0, out: "a\n1\n", err: "" });
  assert.match((await ctl(["get", "a", "--allow-damaged"])).err, /needs --snapshot FILE/);
  const restore = ["snapshot", "restore", damagedFile(t), "--allow-damaged"];
  assert.match((await ctl(restore)).err, /unknown flag: --allow-damaged/);
});

/** A value of this size shares its leaf with no other. */
const LONE_BYTES = 70_000;

test("an undo from a damaged file never deletes or changes a key", async (t) => {
  const { client, endpoints } = await testMember(t);
  const large = (key: string): string => key.repeat(LONE_BYTES);
  for (const key of ["a", "b", "c"]) await client.kv.put(key, large(key));
  const path = `${snapshotFile(t)}.saved`;
  for await (const { blob } of client.maintenance.snapshot()) appendFileSync(path, blob);
  loseLeafOf(path, "b".repeat(100));
  await client.kv.delete("a");
  await client.kv.put("c", "newer");
  const undo = ["undo", "a", "z", `--from=${path}`, `--endpoints=${endpoints[0]}`, "--yes"];
  assert.match((await ctl(undo)).err, /add --allow-damaged/);
  const refused = await ctl([...undo, "--allow-damaged"]);
  assert.match(refused.err, /Add --only-create/);
  assert.equal(refused.code, 128);
  const done = await ctl([...undo, "--allow-damaged", "--only-create", "--command-timeout=60s"]);
  assert.match(done.err, WARNING);
  assert.equal(done.code, 7);
  assert.deepEqual(await client.kv.getAllText(""), { a: large("a"), b: large("b"), c: "newer" });
});

test("an undo of a namespace keeps the objects that the file has lost", async (t) => {
  const { client, endpoints } = await testMember(t);
  const keyOf = (name: string): string => `/registry/configmaps/shop/${name}`;
  await client.kv.put("/registry/namespaces/shop", json("shop"));
  for (const name of ["a", "b", "c"]) {
    await client.kv.put(keyOf(name), json(name, {}, { data: name.repeat(LONE_BYTES) }));
  }
  const before = await client.kv.getAllText("");
  const path = `${snapshotFile(t)}.saved`;
  for await (const { blob } of client.maintenance.snapshot()) appendFileSync(path, blob);
  loseLeafOf(path, "b".repeat(100));
  await client.kv.delete(keyOf("c"));
  const flags = [`--from=${path}`, `--endpoints=${endpoints[0]}`, "--command-timeout=60s"];
  const done = await ctl(["undo", "--namespace=shop", "--allow-damaged", "--yes", ...flags]);
  assert.equal(done.code, 7, done.out + done.err);
  assert.deepEqual(await client.kv.getAllText(""), before);
});

test("a Kubernetes object that cannot be decoded is damaged", () => {
  const isDamaged = (value: string): boolean => isDamagedObject(Buffer.from(value, "latin1"));
  const custom = '{"apiVersion":"example.com/v1","kind":"Widget","spec":"text"}';
  assert.ok(!isDamaged(custom));
  assert.ok(!isDamaged(secret("password")));
  assert.ok(!isDamaged("k8s:enc:aescbc:v1:key:\xff"));
  assert.ok(!isDamaged("{ any other value"));
  assert.ok(isDamaged(custom.slice(0, -1)));
  assert.ok(isDamaged(custom.replace("text", "t\xffxt")));
  assert.ok(isDamaged(secret("password").slice(0, -8)));
});

/** Judges `value` after the intact value `first` of the key `/registry/things/first`. */
function isLeftOut(first: string, key: string, value: string): boolean {
  const isDamaged = damagedObjectTest();
  isDamaged({ key: Buffer.from("/registry/things/first"), value: Buffer.from(first, "latin1") });
  return isDamaged({ key: Buffer.from(key), value: Buffer.from(value, "latin1") });
}

test("an object is left out also if the damage begins in the bytes that identify it", () => {
  const custom = '{"apiVersion":"example.com/v1","kind":"Widget","metadata":{"uid":"1"}}';
  const objects = [
    ["/registry/example.com/widgets/shop/w", custom],
    ["/registry/things/t", custom],
    ["/registry/secrets/shop/s", secret("password")],
  ] as const;
  for (const [key, value] of objects) {
    assert.ok(!isLeftOut(secret("first"), key, value), key);
    for (let at = 0; at < 20; at++) {
      // These three bytes and any other may be an encoding of a later release.
      if (value.slice(0, at) === "k8s") continue;
      const garbage = value.slice(0, at).padEnd(value.length, "\xff");
      assert.ok(isLeftOut(secret("first"), key, garbage), `${key} from byte ${at}`);
    }
    for (let bit = 0; bit < 8 * (value === custom ? 14 : 4); bit++) {
      const flipped = Buffer.from(value, "latin1");
      flipped[bit >> 3]! ^= 1 << (bit & 7);
      assert.ok(isLeftOut(secret("first"), key, flipped.toString("latin1")), `${key}, bit ${bit}`);
    }
  }
});

test("the key of an object condemns no deletion, ciphertext or value of another program", () => {
  const key = "/registry/secrets/shop/s";
  for (const value of ["", "k8s:enc:aescbc:v1:key:\xff", "\xd9\xd9\xf7\xa0", "a note"]) {
    assert.ok(!isLeftOut(secret("first"), key, value), value);
  }
  assert.ok(!isLeftOut(secret("first"), "/app/blob", "\xff"));
  assert.ok(!isLeftOut(secret("first"), "/registry/app/blob", "\xff"));
  assert.ok(!isLeftOut("of another program", key, "\xff"));
});
