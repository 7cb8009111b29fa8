/** A data directory in memory, as blocks that its copies from different times share. */
import fs from "node:fs";
import path from "node:path";

/** The unit that a disk's cache writes or loses. It is also the size of a database's page. */
export const BLOCK_BYTES = 4096;
export const DATABASE = "member/snap/db";
export const CHECKSUMS = "member/db.sums";
/** No value of a record is this long, so only the unused end of a file has as many zeros. */
const CHUNK_BYTES = 1024 * 1024;
const ZEROS = Buffer.alloc(CHUNK_BYTES);
export const ZERO_BLOCK: Buffer = Buffer.alloc(BLOCK_BYTES);

/** One file at one time. */
export interface FileImage {
  /** Tells a file from another one that has replaced it under the same name. */
  readonly inode: number;
  readonly sizeBytes: number;
  /** Never modified. The file has zeros after the last block. */
  readonly blocks: readonly Buffer[];
}

/** The files of a data directory, by their paths in it. */
export type Files = ReadonlyMap<string, FileImage>;

/** The paths of the WAL's segments, oldest first. */
export function segmentsOf(files: Files): string[] {
  return [...files.keys()].filter((name) => name.endsWith(".wal")).sort();
}

/** A copy of a file's contents, without the zeros after its last block. */
export function bytesOf({ blocks, sizeBytes }: FileImage): Buffer {
  return Buffer.concat(blocks).subarray(0, sizeBytes);
}

/** Returns `files` with other contents in one file. */
export function withBytes(files: Files, name: string, bytes: Buffer, sizeBytes?: number): Files {
  const file = files.get(name)!;
  const blocks: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += BLOCK_BYTES) {
    blocks.push(bytes.subarray(at, at + BLOCK_BYTES));
  }
  return new Map(files).set(name, { ...file, blocks, sizeBytes: sizeBytes ?? file.sizeBytes });
}

/** Reads a directory, except the file `skipped`. Blocks that equal those in `before` are shared. */
export function readFiles(dir: string, before?: Files, skipped?: string): Files {
  const files = new Map<string, FileImage>();
  for (const name of fs.readdirSync(dir, { recursive: true, encoding: "utf8" }).sort()) {
    const file = path.join(dir, name);
    const stat = fs.statSync(file);
    if (!stat.isFile() || name === skipped) continue;
    const blocks = readBlocks(file, before?.get(name)?.blocks ?? []);
    files.set(name, { inode: stat.ino, sizeBytes: stat.size, blocks });
  }
  return files;
}

function readBlocks(file: string, before: readonly Buffer[]): Buffer[] {
  const blocks: Buffer[] = [];
  const chunk = Buffer.alloc(CHUNK_BYTES);
  const descriptor = fs.openSync(file, "r");
  try {
    while (fs.readSync(descriptor, chunk.fill(0)) > 0) {
      if (!file.endsWith(DATABASE) && chunk.equals(ZEROS)) break;
      for (let at = 0; at < CHUNK_BYTES; at += BLOCK_BYTES) {
        const block = chunk.subarray(at, at + BLOCK_BYTES);
        const known = [ZERO_BLOCK, before[blocks.length]].find((each) => each?.equals(block));
        blocks.push(known ?? Buffer.from(block));
      }
    }
  } finally {
    fs.closeSync(descriptor);
  }
  while (blocks.at(-1) === ZERO_BLOCK) blocks.pop();
  return blocks;
}

/** Makes `dir` a directory with exactly these files. Their unused ends take no space. */
export function writeFiles(files: Files, dir: string): void {
  fs.rmSync(dir, { recursive: true, force: true });
  for (const [name, image] of files) {
    const file = path.join(dir, name);
    fs.mkdirSync(path.dirname(file), { recursive: true, mode: 0o700 });
    fs.writeFileSync(file, bytesOf(image));
    fs.truncateSync(file, image.sizeBytes);
  }
}

/** The paths of the files that were changed, added or removed since `files` were put into `dir`. */
export function changedFiles(files: Files, dir: string): string[] {
  const found = readFiles(dir, files);
  const names = new Set([...files.keys(), ...found.keys()]);
  return [...names].filter((name) => !isSame(files.get(name), found.get(name)));
}

function isSame(a: FileImage | undefined, b: FileImage | undefined): boolean {
  if (a === undefined || a.sizeBytes !== b?.sizeBytes) return false;
  const length = Math.min(a.sizeBytes, Math.max(a.blocks.length, b.blocks.length) * BLOCK_BYTES);
  // Buffer.concat does not pad an empty list.
  const padded = ({ blocks }: FileImage): Buffer => Buffer.concat([...blocks, ZERO_BLOCK], length);
  return padded(a).equals(padded(b));
}
