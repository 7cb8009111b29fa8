// Archives of the real zip, gzip and tar, and damage, on a snapshot of the real etcd.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import { zstdCompressSync } from "node:zlib";
import { Prng } from "../../../src/base/prng.ts";
import { ToolError } from "../../../src/base/terminal/exit.ts";
import { ctl } from "../../../src/cli/ctl/testing/ctl.ts";
import { checkDamage } from "../../../src/cli/ctl/testing/damage.ts";
import { openSource } from "../../../src/offline/source/open-source.ts";
import { machineWith, PATH } from "../../../src/offline/testing/machine.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { skeinutl } from "../utl/tools.ts";
import { etcdSnapshot } from "./damaged-etcd.ts";

const lacks = (program: string): boolean => spawnSync(program, ["-h"]).error !== undefined;
const skip = oraclePath("etcd", "3.7") === undefined && "etcd 3.7 is missing: npm run oracles";
const withZip = { skip: skip || (lacks("zip") && "zip is missing") };
const dir = mkdtempSync(path.join(tmpdir(), "skein-test-"));
after(() => rmSync(dir, { recursive: true }));
const original = skip ? undefined : await etcdSnapshot("3.7", 1, 200);
const plain = path.join(dir, "plain/snap.db");
mkdirSync(path.dirname(plain));
writeFileSync(plain, original?.bytes ?? "");
let archives = 0;

/** Runs a shell command that writes the file `$A`, whose name does not tell its format. */
function pack(command: string): string {
  const archive = path.join(dir, `${++archives}.db`);
  execFileSync("sh", ["-ec", command], {
    cwd: path.dirname(plain),
    env: { ...process.env, A: archive },
  });
  return archive;
}

function changed(archive: string, change: (bytes: Buffer) => Uint8Array): string {
  writeFileSync(`${archive}.changed`, change(readFileSync(archive)));
  return `${archive}.changed`;
}

/** What each reader makes of a file. */
async function readings(file: string): Promise<unknown[]> {
  const lines = ["get / --prefix", "tree", "changes --keys-only", "diff --rev=190 --keys-only"];
  const results: unknown[] = [];
  for (const line of lines) results.push(await ctl(["--snapshot", file, ...line.split(" ")]));
  results.push((await ctl(["--snapshot", file, "doctor"])).code);
  results.push((await skeinutl()(["check", file])).exitCode);
  for (const line of ["snapshot status", "hashkv"]) {
    results.push(await skeinutl()([...line.split(" "), file]));
  }
  for (const flags of [[], ["--shards=2"]]) {
    const dataDir = mkdtempSync(path.join(dir, "data-"));
    const restored = await skeinutl()([
      "snapshot",
      "restore",
      file,
      "--data-dir",
      dataDir,
      "--bump-time=2027-01-01T00:00:00Z",
      ...flags,
    ]);
    assert.equal(restored.exitCode, 0, restored.error);
    if (flags.length === 0) results.push(await skeinutl()(["hashkv", `${dataDir}/member/snap/db`]));
  }
  return results;
}

async function assertRefused(file: string, expected: RegExp): Promise<void> {
  const { code, err } = await ctl(["--snapshot", file, "tree"]);
  assert.match(err, expected);
  assert.equal(code, 1);
  const dataDir = path.join(dir, "refused");
  const restore = ["snapshot", "restore", file, "--data-dir", dataDir, "--skip-hash-check"];
  assert.match((await skeinutl()(restore)).error, expected);
  assert.ok(!existsSync(dataDir));
}

test("every reader takes gzip and zip as it takes the plain file", withZip, async () => {
  const expected = await readings(plain);
  assert.deepEqual(await readings(pack("gzip -c snap.db > $A")), expected);
  assert.deepEqual(await readings(pack("zip -q $A snap.db")), expected);
  assert.deepEqual(readdirSync(path.dirname(plain)), ["snap.db"]);
});

test("each kind of zip archive gives the file", withZip, async () => {
  const expected = await ctl(["--snapshot", plain, "tree"]);
  for (const command of [
    "zip -q0 $A snap.db",
    "zip -q -fz $A snap.db",
    "zip -q - snap.db | cat > $A",
    "cat snap.db | zip -q > $A",
    "cd .. && zip -qr $A plain",
    "echo a comment | zip -qz $A snap.db",
  ]) {
    assert.deepEqual(await ctl(["--snapshot", pack(command), "tree"]), expected, command);
  }
});

test("an archive that cannot be read gets its own error, with a remedy", withZip, async () => {
  const flipped = (at: (bytes: Buffer) => number) => (bytes: Buffer) =>
    bytes.with(at(bytes), bytes[at(bytes)]! ^ 1);
  const gzip = pack("gzip -c snap.db > $A");
  const zip = pack("zip -q $A snap.db");
  const stored = pack("zip -q0 $A snap.db");
  const wrongCrc = /the CRC is wrong\)\. Use another copy/;
  await assertRefused(
    changed(
      gzip,
      flipped(({ length }) => length - 6),
    ),
    wrongCrc,
  );
  await assertRefused(
    changed(
      stored,
      flipped(() => 30_000),
    ),
    wrongCrc,
  );
  const statedSize = (bytes: Buffer): number => bytes.lastIndexOf("PK\x01\x02") + 24;
  const shrunk = (bytes: Buffer): Buffer =>
    bytes.fill(0, statedSize(bytes) + 1, statedSize(bytes) + 4);
  await assertRefused(changed(zip, shrunk), /longer than it says/);
  for (const archive of [gzip, zip, stored]) {
    const cut = changed(archive, (bytes) => bytes.subarray(0, bytes.length / 2));
    await assertRefused(cut, /cut short\. Copy or download it again\..*--allow-damaged/);
    const { code, out } = await ctl(["--snapshot", cut, "--allow-damaged", "tree"]);
    assert.match(out, /registry/);
    assert.equal(code, 7);
  }
  await assertRefused(
    pack("zip -qj $A snap.db ../1.db"),
    /several files \(snap.db, 1.db\)\. Unpack/,
  );
  await assertRefused(pack("zip -q $A snap.db; zip -qd $A snap.db >&-"), /without a file/);
  await assertRefused(pack("zip -q -P secret $A snap.db"), /with a password/);
  await assertRefused(pack("tar -czf $A snap.db"), /of a tar archive\. Unpack it with tar -xzf/);
  await assertRefused(pack("tar -cf $A snap.db"), /Unpack it with tar -xf/);
  await assertRefused(pack("gzip -c snap.db | gzip > $A"), /gzip archive of a gzip archive/);
  await assertRefused(changed(gzip, zstdCompressSync), /packed with zstd.*zstd -d/);
  if (!lacks("xz")) await assertRefused(pack("xz -0c snap.db > $A"), /packed with xz.*xz -dk/);
});

test("an archive that has lost only its end is proven by the digest", withZip, async () => {
  const cut = changed(pack("zip -q $A snap.db"), (bytes) => bytes.subarray(0, -10));
  const expected = await ctl(["--snapshot", plain, "tree"]);
  assert.deepEqual(await ctl(["--snapshot", cut, "--allow-damaged", "tree"]), expected);
});

test("a changed byte in an archive gives the right content, or an error", withZip, async () => {
  const prng = new Prng(1);
  for (const command of ["gzip -c snap.db > $A", "zip -q $A snap.db", "zip -q -fz $A snap.db"]) {
    const archive = readFileSync(pack(command));
    for (let round = 0; round < 60; round++) {
      const { length } = archive;
      const at = prng.pick([
        prng.between(4, 90),
        prng.between(4, length - 1),
        length - prng.between(1, 190),
      ]);
      const { world, disk } = machineWith(archive.with(at, archive[at]! ^ prng.between(1, 255)));
      using source = await openSource(world, { path: PATH }).catch((error: unknown) => {
        if (error instanceof ToolError) return null;
        throw error;
      });
      if (source === null) continue;
      const content = Buffer.alloc(disk.sizeSync(source.file));
      disk.readSync(source.file, content, 0);
      assert.ok(content.equals(original!.bytes), `${command}, byte ${at}`);
    }
  }
});

test("random damage loses nothing intact, and invents nothing", { skip }, () =>
  checkDamage(original!, 1, 80),
);
