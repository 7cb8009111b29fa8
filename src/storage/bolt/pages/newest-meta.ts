import type { Disk, FileId } from "../../../platform/disk.ts";
import { BoltError } from "./error.ts";
import { type Meta, META_PAGE_BYTES, type MetaProblem, readMark, readMeta } from "./meta.ts";

/**
 * The second meta page's offset is the page size, which is stored in the first. If the first is
 * corrupt, we try the powers of two from 1 KiB to 16 MiB.
 */
const SECOND_META_FIRST = 1024;
const SECOND_META_TRIES = 15;

interface MarkedMeta {
  readonly meta: Meta;
  readonly mark: number;
  /** Offset of the meta page in the file. */
  readonly offset: number;
}

/** The newest valid meta page of an open file. @throws BoltError if there is none. */
export function newestMeta(disk: Disk, file: FileId, path: string): MarkedMeta {
  const first = metaAt(disk, file, 0);
  const found: MarkedMeta[] = [];
  let problem: MetaProblem = "invalid database";
  if (typeof first === "string") problem = first;
  else found.push(first);
  const second =
    typeof first === "string" ? searchSecond(disk, file) : metaAt(disk, file, first.meta.pageBytes);
  if (typeof second !== "string") found.push(second);
  found.sort((a, b) => b.meta.txid - a.meta.txid);
  const newest = found[0];
  if (newest !== undefined) return newest;
  throw new BoltError({
    code: problem === "version mismatch" ? "version" : "invalid",
    message: problem,
    file: path,
  });
}

function searchSecond(disk: Disk, file: FileId): MarkedMeta | MetaProblem {
  for (let i = 0; i < SECOND_META_TRIES; i++) {
    const at = SECOND_META_FIRST * 2 ** i;
    const found = metaAt(disk, file, at);
    if (typeof found !== "string" && found.meta.pageBytes === at) return found;
  }
  return "invalid database";
}

function metaAt(disk: Disk, file: FileId, offset: number): MarkedMeta | MetaProblem {
  const bytes = new Uint8Array(META_PAGE_BYTES);
  if (offset + META_PAGE_BYTES > disk.sizeSync(file)) return "invalid database";
  disk.readSync(file, bytes, offset);
  const meta = readMeta(bytes, 0);
  return typeof meta === "string" ? meta : { meta, mark: readMark(bytes, 0), offset };
}
