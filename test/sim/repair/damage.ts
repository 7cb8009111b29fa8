// Damages the files of a simulated member.

import assert from "node:assert/strict";
import type { Prng } from "../../../src/base/prng.ts";
import type { VirtualDisk } from "../../../src/sim/world/disk.ts";
import { listMember } from "../../../src/storage/encryption/directory.ts";
import { HEADER_BYTES } from "../../../src/storage/encryption/header.ts";
import { listSegments } from "../../../src/storage/wal/segments.ts";
import { contentOf, DATABASE, DIRECTORIES, WAL } from "./files.ts";
import type { RepairHost } from "./host.ts";
import {
  branchChild,
  branchKeyStart,
  elementAt,
  pageCount,
  PageFlag,
  pageFlags,
} from "../../../src/storage/bolt/pages/format.ts";

const PAGE_BYTES = 4096;
/** The two meta pages. Their damage is the subject of the suite `bit-flip-sim`. */
const META_BYTES = 2 * PAGE_BYTES;

/** A key that no client reads, so that its value can be made wrong on one member. */
export const CANARY = { key: "z", value: "canary-0123456789" } as const;

/** Flips a bit in one of the bytes from `start` on that are not zero; false if there is none. */
export function flipIn(disk: VirtualDisk, path: string, start: number, prng: Prng): boolean {
  const bytes = contentOf(disk, path);
  const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
  if (end <= start) return false;
  let offset = start + prng.below(end - start);
  while (bytes[offset] === 0) offset += 1;
  disk.flip(path, offset, 1 << prng.below(8));
  return true;
}

/** Flips a few bits of the database, some of them in free pages. */
export function flipDatabase(host: RepairHost, prng: Prng, path = DATABASE): void {
  const { disk } = host.machine;
  const start = META_BYTES + (host.disk === disk ? 0 : HEADER_BYTES);
  for (let left = prng.between(1, 6); left > 0; left -= 1) flipIn(disk, path, start, prng);
}

/** Flips a bit in each copy of `text` in the database. All but one are in free pages. */
export function flipValue({ machine: { disk } }: RepairHost, text: string): void {
  const bytes = contentOf(disk, DATABASE);
  assert.ok(bytes.includes(text), "the value is in the file");
  for (let at = bytes.indexOf(text); at >= 0; at = bytes.indexOf(text, at + 1)) {
    disk.flip(DATABASE, at, 1);
  }
}

/** Flips a bit in each branch page that has a child with `text` in its first page. */
export function flipBranch({ machine: { disk } }: RepairHost, text: string): void {
  const bytes = contentOf(disk, DATABASE);
  for (let start = META_BYTES; start < bytes.length; start += PAGE_BYTES) {
    if (pageFlags(bytes, start) !== PageFlag.branch) continue;
    for (let index = 0; index < pageCount(bytes, start); index++) {
      const child = branchChild(bytes, elementAt(start, index)) * PAGE_BYTES;
      if (!bytes.subarray(child, child + PAGE_BYTES).includes(text)) continue;
      disk.flip(DATABASE, branchKeyStart(bytes, elementAt(start, index)), 1);
    }
  }
}

/** Flips a bit of a WAL segment. `isComplete` leaves out the segment that is being written. */
export function flipLog({ machine: { disk } }: RepairHost, prng: Prng, isComplete: boolean): void {
  const names = listSegments(disk, WAL).slice(-3, isComplete ? -1 : undefined);
  if (names.length > 0) flipIn(disk, `${WAL}/${names[prng.below(names.length)]!.name}`, 0, prng);
}

export function deleteDatabase({ machine: { disk } }: RepairHost): void {
  disk.unlinkSync(DATABASE);
  disk.syncDirSync("data/member/snap");
}

/** Deletes the WAL of a stopped member, or all its files. */
export function deleteLog(host: RepairHost, isAll: boolean): void {
  const { disk } = host.machine;
  host.lostIds.add(host.id);
  host.setAside.clear();
  if (isAll) host.flags = { ...host.flags, rejoin: true };
  disk.removeTreeSync(isAll ? "data/member" : WAL);
  disk.syncDirSync(isAll ? "data" : "data/member");
}

/**
 * Changes the canary's value in the database of a stopped member, as a bug or a tool would: no
 * checksum shows it.
 */
export function diverge({ disk }: RepairHost): void {
  const bytes = contentOf(disk, DATABASE);
  const find = (from: number): number => bytes.indexOf(CANARY.value, from);
  const file = disk.openSync(DATABASE, { write: true });
  for (let at = find(0); at >= 0; at = find(at + 1)) {
    disk.writeSync(file, Uint8Array.of(bytes[at + 10]! ^ 1), at + 10);
  }
  disk.syncSync(file);
  disk.closeSync(file);
  for (const name of ["db.sums", "db.index"]) {
    if (disk.existsSync(`data/member/${name}`)) disk.unlinkSync(`data/member/${name}`);
  }
  disk.syncDirSync("data/member");
}

/** Erases what shows that Skein has written the database of a stopped member, as etcd does. */
export function leaveAsEtcd({ disk }: RepairHost): void {
  const bytes = contentOf(disk, DATABASE);
  const file = disk.openSync(DATABASE, { write: true });
  for (const page of [0, PAGE_BYTES]) {
    const at = bytes.subarray(0, page + PAGE_BYTES).indexOf("skps", page);
    if (at >= 0) disk.writeSync(file, new Uint8Array(8), at);
  }
  disk.syncSync(file);
  disk.closeSync(file);
}

/** The files in which someone without a key can read the canary, or a member's URL. */
export function readableFiles({ machine: { disk } }: RepairHost): string[] {
  return listMember(disk, DIRECTORIES).files.filter((path) => {
    const bytes = contentOf(disk, path);
    return bytes.includes(CANARY.value) || bytes.includes("http://");
  });
}
