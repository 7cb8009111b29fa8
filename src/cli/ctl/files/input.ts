// An import reads its file twice: to check it, and to write it. A pipe can be read only once, so it
// is copied to a temporary file.

import { type FileHandle, open, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { byteBuffer } from "../../../base/text.ts";
import type { Io } from "../io.ts";

/** Lines are copied in pieces of about this size, to save system calls. */
const PIECE_BYTES = 64 * 1024;

async function* standardInput(io: Io): AsyncGenerator<Buffer> {
  let piece = "";
  for (let line = await io.readLine(); line !== null; line = await io.readLine()) {
    piece += line;
    if (piece.length < PIECE_BYTES) continue;
    yield byteBuffer(piece);
    piece = "";
  }
  yield byteBuffer(piece + (await io.readAll()));
}

/** The copy has no name, so it disappears however the process ends. */
async function copyOf(pieces: AsyncIterable<Uint8Array>): Promise<FileHandle> {
  const path = join(tmpdir(), `skeinctl-${crypto.randomUUID()}`);
  const copy = await open(path, "wx+", 0o600);
  try {
    await rm(path);
    await writeFile(copy, pieces);
    return copy;
  } catch (error) {
    await copy.close();
    throw error;
  }
}

/** Opens a file, or standard input for `-`, for reads at any offset. @throws Node's errors. */
export async function openInput(path: string, io: Io): Promise<FileHandle> {
  if (path === "-") return copyOf(standardInput(io));
  if ((await stat(path)).isFile()) return open(path);
  await using pipe = await open(path);
  return await copyOf(pipe.createReadStream());
}
