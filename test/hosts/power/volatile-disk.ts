/**
 * A disk with a write cache that a power cut loses, and an NBD server for it.
 *
 * Killing a virtual machine loses only the guest's page cache, because the host keeps what the
 * guest has written but not flushed. A disk without a battery loses that too, and in any order.
 * The NetworkBlockDevice project publishes the protocol.
 *
 * A cut tears writes between any two sectors, except in a metadata block of xfs. xfs may refuse to
 * mount after such a block was torn; see "Power cuts" in test/hosts/README.md.
 */
import assert from "node:assert/strict";
import { fstatSync, readSync, writeSync } from "node:fs";
import type { Socket } from "node:net";
import type { Prng } from "../../../src/base/prng.ts";

const SECTOR_BYTES = 512;
/** A cut keeps each unflushed sector with one of these probabilities. */
const SURVIVAL_CHANCES = [0, 0.2, 0.5, 0.9];

const XFS_MAGIC = "XFSB";
const XFS_BLOCK_BYTES = 4096;
/** Where the superblock has the UUID of the file system. */
const XFS_UUID = { start: 32, end: 48 };
/** A block of a directory or a B-tree repeats that UUID within this many bytes of its start. */
const XFS_HEADER_BYTES = 56;

/** The sectors of an image file, and those that are only in the cache. */
export class VolatileDisk {
  readonly #image: number;
  /** The unflushed versions of each sector, oldest first, by the sector's offset. */
  readonly #cache = new Map<number, Buffer[]>();

  /** @param image The descriptor of a file whose size is a multiple of a sector. */
  constructor(image: number) {
    this.#image = image;
  }

  get bytes(): number {
    return fstatSync(this.#image).size;
  }

  read(offset: number, length: number): Buffer {
    const data = Buffer.alloc(length);
    readSync(this.#image, data, 0, length, offset);
    for (const at of sectorsOf(offset, length)) {
      this.#cache
        .get(offset + at)
        ?.at(-1)!
        .copy(data, at);
    }
    return data;
  }

  write(offset: number, data: Buffer): void {
    for (const at of sectorsOf(offset, data.length)) {
      const versions = this.#cache.get(offset + at) ?? [];
      this.#cache.set(offset + at, [...versions, data.subarray(at, at + SECTOR_BYTES)]);
    }
  }

  flush(): void {
    for (const [offset, versions] of this.#cache) this.#store(offset, versions.at(-1)!);
    this.#cache.clear();
  }

  /** Empties the cache. Some sectors reach the image, each in any of its unflushed versions. */
  cutPower(random: Prng): { readonly kept: number; readonly unflushed: number } {
    const chance = random.pick(SURVIVAL_CHANCES);
    const unflushed = this.#cache.size;
    const survivors = this.#atomicUnits().filter(() => random.chance(chance));
    for (const unit of survivors) {
      const version = random.below(this.#cache.get(unit[0]!)!.length);
      for (const offset of unit) this.#store(offset, this.#cache.get(offset)![version]!);
    }
    this.#cache.clear();
    return { kept: survivors.flat().length, unflushed };
  }

  /** The offsets of the unflushed sectors, in groups that a cut keeps or loses together. */
  #atomicUnits(): number[][] {
    const uuid = xfsUuidOf(this.read(0, SECTOR_BYTES));
    const units = Map.groupBy(this.#cache.keys(), (offset) => {
      const block = offset - (offset % XFS_BLOCK_BYTES);
      return uuid !== undefined && this.#isXfsMetadata(block, uuid) ? block : offset;
    });
    return [...units.values()];
  }

  /** Whether every unflushed write to the block at this offset was a whole metadata block. */
  #isXfsMetadata(block: number, uuid: Buffer): boolean {
    const headers = this.#cache.get(block);
    if (headers === undefined) return false;
    if (!headers.every((data) => data.subarray(0, XFS_HEADER_BYTES).includes(uuid))) return false;
    return [...sectorsOf(block, XFS_BLOCK_BYTES)].every(
      (at) => this.#cache.get(block + at)?.length === headers.length,
    );
  }

  #store(offset: number, sector: Buffer): void {
    writeSync(this.#image, sector, 0, SECTOR_BYTES, offset);
  }
}

/** The UUID of the file system on a disk, if that file system is xfs. */
function xfsUuidOf(firstSector: Buffer): Buffer | undefined {
  if (firstSector.toString("latin1", 0, XFS_MAGIC.length) !== XFS_MAGIC) return undefined;
  return firstSector.subarray(XFS_UUID.start, XFS_UUID.end);
}

/** The offsets of the sectors of a request, from the request's start. */
function* sectorsOf(offset: number, length: number): Generator<number> {
  assert.equal(offset % SECTOR_BYTES, 0, "a request begins inside a sector");
  assert.equal(length % SECTOR_BYTES, 0, "a request ends inside a sector");
  for (let at = 0; at < length; at += SECTOR_BYTES) yield at;
}

/** The greeting, with the flags "fixed newstyle" and "no zeroes". */
const GREETING = Buffer.from("NBDMAGICIHAVEOPT\0\x03", "latin1");
const CLIENT_FLAGS_BYTES = 4;
const OPTION_HEADER_BYTES = 16;
const OPTION_EXPORT_NAME = 1;
const OPTION_REPLY_MAGIC = 0x3e889045565a9n;
const OPTION_UNSUPPORTED = 0x80000001;
/** The flags "has flags" and "accepts FLUSH". */
const EXPORT_FLAGS = 0b101;
const REQUEST_BYTES = 28;
const REPLY_MAGIC = 0x67446698;
const Command = { read: 0, write: 1, flush: 3 } as const;

/**
 * Serves one client, until the socket is destroyed. No request is executed after that.
 * @param beforeFlush Called when a flush is requested. It may destroy the socket.
 */
export function serveNbd(disk: VolatileDisk, socket: Socket, beforeFlush: () => void): void {
  const conversation = converse(disk, socket, beforeFlush);
  let wanted = conversation.next().value;
  socket.on("readable", () => {
    while (!socket.destroyed) {
      const data = wanted === 0 ? Buffer.alloc(0) : (socket.read(wanted) as Buffer | null);
      if (data === null || data.length < wanted) return;
      wanted = conversation.next(data).value;
    }
  });
}

/** Yields the number of bytes that it needs next, and is resumed with those bytes. */
function* converse(
  disk: VolatileDisk,
  socket: Socket,
  beforeFlush: () => void,
): Generator<number, never, Buffer> {
  socket.write(GREETING);
  yield CLIENT_FLAGS_BYTES;
  for (;;) {
    const header = yield OPTION_HEADER_BYTES;
    const option = header.readUInt32BE(8);
    yield header.readUInt32BE(12);
    if (option === OPTION_EXPORT_NAME) break;
    const refusal = Buffer.alloc(20);
    refusal.writeBigUInt64BE(OPTION_REPLY_MAGIC, 0);
    refusal.writeUInt32BE(option, 8);
    refusal.writeUInt32BE(OPTION_UNSUPPORTED, 12);
    socket.write(refusal);
  }
  const description = Buffer.alloc(10);
  description.writeBigUInt64BE(BigInt(disk.bytes), 0);
  description.writeUInt16BE(EXPORT_FLAGS, 8);
  socket.write(description);

  for (;;) {
    const request = yield REQUEST_BYTES;
    const command = request.readUInt16BE(6);
    const offset = Number(request.readBigUInt64BE(16));
    const length = request.readUInt32BE(24);
    const reply = Buffer.alloc(16);
    reply.writeUInt32BE(REPLY_MAGIC, 0);
    request.copy(reply, 8, 8, 16);
    if (command === Command.write) disk.write(offset, yield length);
    if (command === Command.flush) beforeFlush();
    if (socket.destroyed) continue;
    if (command === Command.flush) disk.flush();
    socket.write(reply);
    if (command === Command.read) socket.write(disk.read(offset, length));
  }
}
