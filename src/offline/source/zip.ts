// Finds the one file in a zip archive (PKWARE's APPNOTE.TXT, section 4.3). Zip libraries begin at
// the directory at the archive's end, so they cannot read an archive that was cut short.

import { bufferText } from "../../base/text.ts";
import { maskControls } from "../../base/terminal/escape.ts";

/** Returns up to `count` bytes of the archive. */
export type ReadAt = (offset: number, count: number) => Buffer;

/** The signature of each record, and the length of its fixed part. */
const LOCAL = { signature: "PK\x03\x04", bytes: 30 };
const CENTRAL = { signature: "PK\x01\x02", bytes: 46 };
const END = { signature: "PK\x05\x06", bytes: 22 };
const END_64 = { signature: "PK\x06\x06", bytes: 56 };
const LOCATOR_64 = { signature: "PK\x06\x07", bytes: 20 };
const COMMENT_BYTES_MAX = 0xffff;
/** A size or an offset with this value is in the extra field `ZIP64_FIELD` instead. */
const IN_ZIP64_FIELD = 0xffff_ffff;
const ZIP64_FIELD = 1;
const ENCRYPTED_FLAG = 1;
const METHODS = { stored: 0, deflated: 8 } as const;
/** An archive with more entries is not that of one snapshot, so the rest is not read. */
const ENTRIES_MAX = 1000;
/** The names that an error shows. */
const SHOWN_NAMES = 3;

/** The archive is not that of one file which we can read. The message follows the file's name. */
export class ZipError extends Error {
  override readonly name = "ZipError";
}

/** Where the packed bytes of a file are. */
export interface ZipEntry {
  readonly start: number;
  readonly end: number;
  readonly isDeflated: boolean;
  /** What the directory says about the unpacked file; null if the archive is cut short. */
  readonly stated: { readonly sizeBytes: number; readonly crc: number } | null;
}

interface Listed {
  readonly name: string;
  readonly crc: number;
  readonly sizeBytes: number;
  readonly packedBytes: number;
  readonly offset: number;
}

function recordAt(read: ReadAt, offset: number, type: typeof END): Buffer | null {
  const bytes = Number.isSafeInteger(offset) && offset >= 0 ? read(offset, type.bytes) : null;
  const isWhole = bytes?.length === type.bytes;
  return isWhole && bufferText(bytes, 0, 4) === type.signature ? bytes : null;
}

function malformed(): never {
  throw new ZipError("has a damaged zip directory. Repair it with zip -FF, or use another copy");
}

/** The offset of the directory and the number of its entries; null if its end is missing. */
function findDirectory(read: ReadAt, sizeBytes: number): { offset: number; count: number } | null {
  const tailStart = Math.max(0, sizeBytes - END.bytes - COMMENT_BYTES_MAX);
  const tail = read(tailStart, sizeBytes - tailStart);
  const at = tail.lastIndexOf(END.signature);
  const end = at < 0 ? null : recordAt(read, tailStart + at, END);
  if (end === null) return null;
  const locator = recordAt(read, tailStart + at - LOCATOR_64.bytes, LOCATOR_64);
  if (locator === null) return { offset: end.readUInt32LE(16), count: end.readUInt16LE(10) };
  const end64 = recordAt(read, Number(locator.readBigUInt64LE(8)), END_64) ?? malformed();
  return { offset: Number(end64.readBigUInt64LE(48)), count: Number(end64.readBigUInt64LE(32)) };
}

/** The numbers in the zip64 field among the extra fields of an entry. */
function wideNumbers(extra: Buffer): number[] {
  for (let at = 0; at + 4 <= extra.length; at += 4 + extra.readUInt16LE(at + 2)) {
    if (extra.readUInt16LE(at) !== ZIP64_FIELD) continue;
    const field = extra.subarray(at + 4, at + 4 + extra.readUInt16LE(at + 2));
    const length = Math.floor(field.length / 8);
    return Array.from({ length }, (_, index) => Number(field.readBigUInt64LE(index * 8)));
  }
  return [];
}

function* listed(read: ReadAt, start: number, count: number): Generator<Listed> {
  for (let index = 0, at = start; index < Math.min(count, ENTRIES_MAX); index++) {
    const header = recordAt(read, at, CENTRAL) ?? malformed();
    const nameBytes = header.readUInt16LE(28);
    const extraBytes = header.readUInt16LE(30);
    const rest = read(at + CENTRAL.bytes, nameBytes + extraBytes);
    const wide = wideNumbers(rest.subarray(nameBytes));
    const numberAt = (offset: number): number => {
      const narrow = header.readUInt32LE(offset);
      return narrow === IN_ZIP64_FIELD ? (wide.shift() ?? malformed()) : narrow;
    };
    // The zip64 field has its numbers in this order.
    const sizeBytes = numberAt(24);
    const packedBytes = numberAt(20);
    const offset = numberAt(42);
    const name = rest.toString("utf8", 0, nameBytes);
    yield { name, crc: header.readUInt32LE(16), sizeBytes, packedBytes, offset };
    at += CENTRAL.bytes + nameBytes + extraBytes + header.readUInt16LE(32);
  }
}

/** Directories, and the attributes that the Finder of macOS adds, are not files. */
function isFile({ name }: Listed): boolean {
  return !name.endsWith("/") && !name.startsWith("__MACOSX/");
}

function onlyFile(entries: readonly Listed[]): Listed {
  const files = entries.filter(isFile);
  if (files.length === 1) return files[0]!;
  if (files.length === 0) throw new ZipError("is a zip archive without a file. Use another one");
  const names = files.slice(0, SHOWN_NAMES).map(({ name }) => maskControls(name));
  if (files.length > SHOWN_NAMES) names.push("and more");
  throw new ZipError(
    `is a zip archive of several files (${names.join(", ")}). ` +
      "Unpack the snapshot with unzip, and name that file",
  );
}

function dataStartOf(header: Buffer, offset: number): number {
  return offset + LOCAL.bytes + header.readUInt16LE(26) + header.readUInt16LE(28);
}

/** Without a directory: the offset of the first entry that is not a folder. */
function firstFileOffset(read: ReadAt): number {
  for (let offset = 0; ;) {
    const header = recordAt(read, offset, LOCAL);
    const name = header && read(offset + LOCAL.bytes, header.readUInt16LE(26)).toString();
    if (header === null || !name?.endsWith("/")) return offset;
    offset = dataStartOf(header, offset);
  }
}

/** The archive's only file, or the first one if the archive is cut short. @throws ZipError */
export function findZipEntry(read: ReadAt, sizeBytes: number): ZipEntry {
  const directory = findDirectory(read, sizeBytes);
  const file = directory && onlyFile([...listed(read, directory.offset, directory.count)]);
  const offset = file?.offset ?? firstFileOffset(read);
  const header = recordAt(read, offset, LOCAL);
  if (header === null && file !== null) malformed();
  if (header === null) return { start: 0, end: 0, isDeflated: false, stated: null };
  const method = header.readUInt16LE(8);
  if ((header.readUInt16LE(6) & ENCRYPTED_FLAG) !== 0) {
    throw new ZipError("is a zip archive with a password. Unpack it first, and name that file");
  }
  if (method !== METHODS.stored && method !== METHODS.deflated) {
    throw new ZipError(`uses zip's method ${method}. Unpack it first, and name that file`);
  }
  const start = dataStartOf(header, offset);
  const end = Math.min(start + (file?.packedBytes ?? Infinity), sizeBytes);
  return { start, end, isDeflated: method === METHODS.deflated, stated: file };
}
