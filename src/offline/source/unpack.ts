// Unpacks a gzip or zip archive piece by piece, so its memory does not grow with the file.

import { PassThrough, type Transform } from "node:stream";
import { finished } from "node:stream/promises";
import { crc32, createGunzip, createInflateRaw } from "node:zlib";
import type { FileId } from "../../platform/disk.ts";
import { META_PAGE_BYTES, readMeta } from "../../storage/bolt/pages/meta.ts";
import { ENCRYPTED_MAGIC } from "../../storage/encryption/header.ts";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { DAMAGE_REMEDY } from "../failure.ts";
import { newProgress, type World } from "../world.ts";
import { type Format, formatOf } from "./formats.ts";
import type { PrivateFile } from "./private-file.ts";
import { findZipEntry, type ReadAt, ZipError, type ZipEntry } from "./zip.ts";

/** Bytes per read and per write: enough to amortize system calls with little memory. */
const PIECE_BYTES = 256 * 1024;

/** An open archive, and where its content goes. */
export interface Unpacking {
  readonly world: World;
  readonly path: string;
  readonly archive: FileId;
  /** gzip or zip. */
  readonly format: Format;
  readonly target: PrivateFile;
  /** Goes on although the content does not begin as a database. */
  readonly allowsDamage: boolean;
}

function refuse({ path }: Unpacking, problem: string): never {
  throw new ToolError(Exit.error, `${path} ${problem}.`);
}

/** One wrong bit changes many later bytes, and nothing tells which. So no flag reads past this. */
function refuseAltered(work: Unpacking, problem: string): never {
  const { name } = work.format;
  const command = name === "zip" ? "unzip -p" : "gzip -dc";
  return refuse(
    work,
    `is a ${name} archive whose bytes have changed (${problem}). Use another copy. ` +
      `If there is none, unpack it with ${command}, and read the result with ` +
      "skeinctl --snapshot FILE --allow-damaged. Many of its values may be wrong",
  );
}

/** Takes the unpacked bytes in their order. */
class Content {
  sizeBytes = 0;
  crc = 0;
  readonly #work: Unpacking;
  readonly #stated: ZipEntry["stated"];

  constructor(work: Unpacking, stated: ZipEntry["stated"]) {
    this.#work = work;
    this.#stated = stated;
  }

  /** @throws ToolError, DiskError */
  add(bytes: Buffer): void {
    const { world, path, target } = this.#work;
    if (this.sizeBytes === 0) this.#checkHead(bytes);
    if (this.sizeBytes + bytes.length > (this.#stated?.sizeBytes ?? Infinity)) {
      refuseAltered(this.#work, "its file is longer than it says");
    }
    // Every stated size may be wrong, and other programs use the disk too.
    target.requireSpace(bytes.length, path);
    world.disk.writeSync(target.file, bytes, this.sizeBytes);
    this.sizeBytes += bytes.length;
    if (this.#stated !== null) this.crc = crc32(bytes, this.crc);
  }

  #checkHead(head: Buffer): void {
    const { path, format, target, allowsDamage } = this.#work;
    const refuseContent = (what: string, command: string): never =>
      refuse(
        this.#work,
        `is a ${format.name} archive of ${what}. Unpack it with ${command}, and name the snapshot`,
      );
    const inner = formatOf(head);
    if (inner !== undefined) {
      const isTarGz = inner.name === "tar" && format.name === "gzip";
      const commands = isTarGz ? "tar -xzf" : `${format.command} and ${inner.command}`;
      refuseContent(`a ${inner.name} archive`, commands);
    }
    if (head.subarray(0, ENCRYPTED_MAGIC.length).equals(ENCRYPTED_MAGIC)) {
      refuseContent("an encrypted database", format.command);
    }
    const meta = readMeta(head, 0);
    if (typeof meta === "string" && head.length >= META_PAGE_BYTES && !allowsDamage) {
      const finding = `${path} is a ${format.name} archive of a damaged file, or not of a snapshot`;
      throw new ToolError(Exit.error, `${finding}: ${meta}. ${DAMAGE_REMEDY}`);
    }
    // gzip states the size only modulo 4 GiB, and an archive that is cut short states none.
    const databaseBytes = typeof meta === "string" ? 0 : meta.endPage * meta.pageBytes;
    target.requireSpace(this.#stated?.sizeBytes ?? databaseBytes, path);
  }
}

function entryOf(work: Unpacking, read: ReadAt): ZipEntry {
  const sizeBytes = work.world.disk.sizeSync(work.archive);
  if (work.format.name === "gzip") {
    return { start: 0, end: sizeBytes, isDeflated: true, stated: null };
  }
  try {
    return findZipEntry(read, sizeBytes);
  } catch (error) {
    if (!(error instanceof ZipError)) throw error;
    return refuse(work, error.message);
  }
}

function decoderOf({ name }: Format, { isDeflated }: ZipEntry): Transform {
  const options = { chunkSize: PIECE_BYTES };
  if (name === "gzip") return createGunzip(options);
  return isDeflated ? createInflateRaw(options) : new PassThrough();
}

/** Not `pipeline`, which drops the output that is still buffered when the input ends too early. */
async function decode(decoder: Transform, pieces: Iterable<Buffer>, content: Content) {
  decoder.on("data", (bytes: Buffer) => {
    try {
      content.add(bytes);
    } catch (error) {
      decoder.destroy(error as Error);
    }
  });
  // zlib does not call back after an error.
  let resume = (): void => {};
  const outcome = finished(decoder).then(
    () => null,
    (error: Error) => error,
  );
  void outcome.then(() => resume());
  for (const piece of pieces) {
    if (decoder.destroyed || decoder.readableEnded) break;
    await new Promise<void>((resolve) => {
      resume = resolve;
      decoder.write(piece, () => resolve());
    });
  }
  decoder.end();
  const error = await outcome;
  if (error !== null) throw error;
}

/**
 * Writes the archive's file to `target`. If the archive is cut short, it writes what there is.
 * @throws ToolError, DiskError
 */
export async function unpack(work: Unpacking): Promise<"complete" | "cut"> {
  const { world, archive, format } = work;
  const read: ReadAt = (offset, count) => {
    const bytes = Buffer.alloc(count);
    return bytes.subarray(0, world.disk.readSync(archive, bytes, offset));
  };
  const entry = entryOf(work, read);
  const content = new Content(work, entry.stated);
  const progress = newProgress(world);
  function* pieces(): Generator<Buffer> {
    for (let at = entry.start; at < entry.end; at += PIECE_BYTES) {
      progress.show("unpacking", at, entry.end);
      yield read(at, Math.min(PIECE_BYTES, entry.end - at));
    }
  }
  try {
    await decode(decoderOf(format, entry), pieces(), content);
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException;
    if (code === "Z_BUF_ERROR" && entry.stated === null) return "cut";
    if (code !== "Z_BUF_ERROR" && code !== "Z_DATA_ERROR") throw error;
    refuseAltered(work, message === "incorrect data check" ? "the CRC is wrong" : message);
  } finally {
    progress.end();
  }
  if (format.name === "gzip") return "complete";
  if (entry.stated === null) return "cut";
  if (content.crc !== entry.stated.crc) refuseAltered(work, "the CRC is wrong");
  return "complete";
}
