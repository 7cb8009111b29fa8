import assert from "node:assert/strict";
import { closeSync, openSync, writeFileSync } from "node:fs";
import path from "node:path";
import { test } from "node:test";
import { Prng } from "../../../src/base/prng.ts";
import { withTempDir } from "../../integration/program.ts";
import { VolatileDisk } from "./volatile-disk.ts";

const SECTOR = 512;
const sectors = (...fills: number[]) => Buffer.concat(fills.map((n) => Buffer.alloc(SECTOR, n)));

function withDisk(use: (disk: VolatileDisk) => void): Promise<void> {
  return withTempDir((dir) => {
    const file = path.join(dir, "image");
    writeFileSync(file, sectors(0, 0, 0));
    const image = openSync(file, "r+");
    use(new VolatileDisk(image));
    closeSync(image);
    return Promise.resolve();
  });
}

test("a read sees the newest write of each sector, flushed or not", () =>
  withDisk((disk) => {
    disk.write(0, sectors(1, 1));
    disk.flush();
    disk.write(SECTOR, sectors(2, 2));
    disk.write(2 * SECTOR, sectors(3));
    assert.deepEqual(disk.read(0, 3 * SECTOR), sectors(1, 2, 3));
  }));

test("a cut keeps what was flushed, and leaves any version of each other sector", () =>
  withDisk((disk) => {
    const random = new Prng(1);
    const outcomes = new Set<string>();
    for (let cut = 0; cut < 200; cut += 1) {
      disk.write(0, sectors(1, 1, 1));
      disk.flush();
      disk.write(SECTOR, sectors(2, 2));
      disk.write(2 * SECTOR, sectors(3));
      disk.cutPower(random);
      const data = disk.read(0, 3 * SECTOR);
      outcomes.add(`${data[0]}${data[SECTOR]}${data[2 * SECTOR]}`);
    }
    assert.deepEqual([...outcomes].sort(), ["111", "112", "113", "121", "122", "123"]);
  }));

const UUID = Buffer.from("0123456789abcdef");
const BLOCK = 8 * SECTOR;

/** A block of `fill`, with the file system's UUID at `uuidAt` if that is given. */
function block(fill: number, uuidAt?: number): Buffer {
  const data = Buffer.alloc(BLOCK, fill);
  if (uuidAt !== undefined) UUID.copy(data, uuidAt);
  return data;
}

function writeSuperblock(disk: VolatileDisk, magic: string): void {
  const superblock = block(0, 32);
  superblock.write(magic);
  disk.write(0, superblock);
}

/** What cuts leave of `writes` over a block of ones. Each digit is the fill of one sector. */
function outcomesOf(disk: VolatileDisk, ...writes: Buffer[]): string[] {
  const random = new Prng(1);
  const outcomes = new Set<string>();
  for (let cut = 0; cut < 200; cut += 1) {
    disk.write(BLOCK, block(1));
    disk.flush();
    for (const data of writes) disk.write(BLOCK, data);
    disk.cutPower(random);
    const fills = disk.read(BLOCK, BLOCK).filter((_, at) => at % SECTOR === 0);
    outcomes.add(fills.join(""));
  }
  return [...outcomes].sort();
}

test("a cut leaves any version of a metadata block of xfs, but never a mixture", () =>
  withDisk((disk) => {
    writeSuperblock(disk, "XFSB");
    for (const uuidAt of [16, 24, 32, 40]) {
      const outcomes = outcomesOf(disk, block(2, uuidAt), block(3, uuidAt));
      assert.deepEqual(outcomes, ["11111111", "22222222", "33333333"]);
    }
  }));

test("a cut tears every other block", () =>
  withDisk((disk) => {
    const tears = (...writes: Buffer[]) =>
      outcomesOf(disk, ...writes).some((fills) => new Set(fills).size > 1);
    writeSuperblock(disk, "XFSB");
    assert.ok(tears(block(2)), "file data");
    assert.ok(tears(block(2, 32), block(3)), "file data in a block that was metadata");
    assert.ok(tears(block(2, 160)), "inodes");
    assert.ok(tears(block(2, 304)), "the journal");
    assert.ok(tears(block(2, 32).subarray(0, 2 * SECTOR)), "a part of a block");
    writeSuperblock(disk, "none");
    assert.ok(tears(block(2, 32)), "another file system");
  }));
