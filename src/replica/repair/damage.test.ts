import assert from "node:assert/strict";
import { test } from "node:test";
import { readTextFile, writeTextFile } from "../../platform/text-file.ts";
import { DamagedStoreError } from "../../state/mvcc/store/restore.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { WalError } from "../../storage/wal/wal.ts";
import { DamageError, MissingDataError, RecheckError, StartError } from "../start-error.ts";
import {
  damagedPart,
  markForRepair,
  noteWalPlace,
  pendingDamage,
  setDatabaseAside,
  unlessMisplaced,
} from "./damage.ts";
import { member, RepairRig } from "./testing/rig.ts";

const ABOUT = { message: "bad", file: "f", page: 1, offset: 1, remedy: "Restore." };
const DAMAGE = new DamageError("database", "bad page Restore.", "Restore.");

test("only an error that proves damage names a part to repair", () => {
  for (const code of ["damaged", "invalid", "truncated"] as const)
    assert.equal(damagedPart(new BoltError({ ...ABOUT, code })), "database");
  for (const code of [
    "corrupt",
    "torn",
    "entry-gap",
    "file-gap",
    "unexpected-type",
    "snapshot-mismatch",
  ] as const)
    assert.equal(damagedPart(new WalError({ ...ABOUT, code })), "log");
  const cause = new DamagedStoreError();
  assert.equal(damagedPart(new StartError("", "", cause)), "database");
  const locked = { ...ABOUT, code: "locked" } as const;
  for (const error of [
    new BoltError(locked),
    new WalError(locked),
    new MissingDataError(""),
    new Error("", { cause }),
  ])
    assert.equal(damagedPart(error), null);
});

test("damage is left to the next start only if that start may repair it", () => {
  const few = [member(1), member(2), member(3, { isLearner: true })];
  for (const [rig, error, restarts, part] of [
    [new RepairRig(), DAMAGE, true, "database"],
    [new RepairRig(), new DamageError("log", "bad page", ""), true, "log"],
    [new RepairRig(), new RecheckError(""), true, undefined],
    [new RepairRig(), new Error("bug"), false, undefined],
    [new RepairRig({ selfRepair: "off" }), DAMAGE, false, undefined],
    [new RepairRig({ dataDir: "missing" }), DAMAGE, false, undefined],
    [new RepairRig({}, few), DAMAGE, false, undefined],
  ] as const) {
    const { disk, config, membership } = rig;
    assert.equal(
      markForRepair(disk, config, { membership, start: { memberId: 1n } }, error),
      restarts,
    );
    const pending = pendingDamage(disk, config);
    assert.equal(pending?.part, part);
    if (pending !== null) assert.match(pending.message, /: bad page$/u);
  }
});

test("a mark that names no part counts as damage of the log, whose repair trusts no file", () => {
  const { disk, config, marks } = new RepairRig();
  marks.set("needs-repair", "garbage");
  assert.equal(pendingDamage(disk, config)?.part, "log");
});

test("a forced start, or one without self-repair, discards a pending repair", () => {
  for (const flags of [{ selfRepair: "off" }, { forceNewCluster: true }] as const) {
    const { disk, config, marks } = new RepairRig();
    marks.set("needs-repair", "database\n");
    marks.set("rejoining");
    assert.equal(pendingDamage(disk, config)?.part, "log");
    assert.equal(pendingDamage(disk, { ...config, ...flags }), null);
    assert.equal(pendingDamage(disk, config), null);
  }
});

test("a missing log is damage only if it has been beside this database", () => {
  for (const [files, flags, part] of [
    ["snap/db history", {}, "log"],
    ["snap/db history", { walDir: "other" }, undefined],
    ["snap/db history wal", {}, undefined],
    ["snap/db history separate-wal", {}, undefined],
    ["snap/db", {}, undefined],
    ["history", {}, undefined],
  ] as const) {
    const { disk, config } = new RepairRig(flags);
    for (const file of files.split(" ")) writeTextFile(disk, `data/member/${file}`, "");
    assert.equal(pendingDamage(disk, config)?.part, part, files);
  }
});

test("files that do not match after a change of --wal-dir are not damaged", () => {
  const { disk, config } = new RepairRig();
  const separate = { ...config, walDir: "other" };
  const other = new Error("other");
  for (const [before, changed] of [
    [separate, config],
    [config, separate],
  ] as const) {
    noteWalPlace(disk, before, 1n);
    assert.equal(unlessMisplaced(disk, before, DAMAGE), DAMAGE);
    assert.ok(unlessMisplaced(disk, changed, DAMAGE) instanceof MissingDataError);
    assert.equal(unlessMisplaced(disk, changed, other), other);
  }
});

test("files that are set aside are durable, and are never overwritten", () => {
  const { disk } = new RepairRig();
  const folders = ["damaged", "damaged/2", "damaged/3"];
  setDatabaseAside(disk, "data");
  for (const folder of folders) {
    for (const name of ["snap/db", "db.sums", "db.index", "more"]) {
      const file = disk.openSync(`data/member/${name}`, { write: true, create: true });
      disk.writeSync(file, Buffer.from(folder), 0);
      disk.closeSync(file);
    }
    setDatabaseAside(disk, "data", ["more", "absent"]);
  }
  const after = disk.crash("power");
  assert.deepEqual(after.listSync("data/member").toSorted(), ["damaged", "snap"]);
  for (const name of ["db", "db.sums", "db.index", "more"]) {
    assert.deepEqual(
      folders.map((each) => readTextFile(after, `data/member/${each}/${name}`)),
      folders,
    );
  }
});
