import { parentOf } from "../../base/parent-of.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import { checkDatabase, type CheckReport } from "../bolt/pages/check.ts";
import { NO_PAGE } from "../bolt/pages/format.ts";
import { type Meta, writeMark, writeMeta } from "../bolt/pages/meta.ts";
import { PageChecksums } from "../bolt/checksums/page-checksums.ts";
import { encodeChecksumFile } from "../bolt/checksums/checksum-records.ts";
import { checksumsPathOf } from "../member-dirs.ts";
import { DEFRAGMENTATION_PREFIX } from "../snap/names.ts";
import { CountedPages } from "./counted-pages.ts";
import { copyTree, PageOutput } from "./tree-copy.ts";

/** The result of a defragmentation. */
export interface Defragmented {
  readonly bytesBefore: number;
  readonly bytesAfter: number;
}

/** Thrown for a damaged database; nothing was changed. */
export class DamagedDatabaseError extends Error {
  override readonly name = "DamagedDatabaseError";
}

/** The passes of a defragmentation, in this order. */
export type DefragmentationStage = "original" | "copying" | "copy";

/** Which file to defragment, and how. */
export interface Defragmentation {
  readonly disk: Disk;
  /** The open database file; the caller has its lock and closes it. */
  readonly file: FileId;
  /** `<data>/member/snap/db`. */
  readonly path: string;
  readonly onProgress: (stage: DefragmentationStage, done: number, total: number) => void;
}

/**
 * Defragments offline: checks the database, copies it without free pages, checks the copy, and
 * renames it over the original. Content, revisions and hashes do not change.
 *
 * A crash leaves either the old or the new file, and perhaps a `db.tmp*` that the next start
 * deletes. The copy gets page checksums only if the original has them, because they also indicate
 * that Skein wrote the WAL last.
 * @throws DamagedDatabaseError, BoltError, DiskError; the content is then unchanged.
 */
export function defragment(work: Defragmentation): Defragmented {
  const { disk, file, path } = work;
  const dir = parentOf(path);
  const temporary = `${dir}/${DEFRAGMENTATION_PREFIX}.offline`;
  const checksumsPath = checksumsPathOf(path);
  const bytesBefore = disk.sizeSync(file);
  const original = pagesOf(work, "original");
  const { pairs } = requireIntact(original);
  if (disk.existsSync(temporary)) disk.unlinkSync(temporary);
  const target = disk.openSync(temporary, { write: true, create: true, exclusive: true });
  const copy = { ...work, file: target, path: temporary };
  let meta: Meta;
  try {
    meta = writeCopy(pagesOf(work, "copying"), copy);
    const checksums = requireComplete(copy, pairs);
    if (original.hasChecksums)
      writeMetaPage(copy, meta, writeChecksums(disk, checksumsPath, meta, checksums));
    // One sync is enough, because the file is not used until it is renamed.
    disk.syncSync(target);
    // Otherwise a process that waits could take the new file before it has its checksums.
    disk.tryLockSync(target);
  } catch (error) {
    disk.closeSync(target);
    disk.unlinkSync(temporary);
    throw error;
  }
  using files = new DisposableStack();
  files.defer(() => disk.closeSync(target));
  if (original.hasChecksums) {
    // Beside the copy, the old checksums would look as if the disk had lost their last record.
    disk.unlinkSync(checksumsPath);
    disk.syncDirSync(parentOf(checksumsPath));
  }
  disk.renameSync(temporary, path);
  disk.syncDirSync(dir);
  if (original.hasChecksums) {
    // A crash before this rename leaves no checksums, and the next start rebuilds them.
    disk.renameSync(`${checksumsPath}.new`, checksumsPath);
    disk.syncDirSync(parentOf(checksumsPath));
  }
  return { bytesBefore, bytesAfter: meta.endPage * meta.pageBytes };
}

function pagesOf(work: Defragmentation, stage: DefragmentationStage): CountedPages {
  const { disk, file, path, onProgress } = work;
  return new CountedPages(disk, file, path, (done, total) => onProgress(stage, done, total));
}

/** Returns the newer meta page of the copy. */
function writeCopy(source: CountedPages, copy: Defragmentation): Meta {
  const { pageBytes } = source;
  const { txid } = source.meta;
  const output = new PageOutput(copy.disk, copy.file, pageBytes);
  const rootPage = copyTree(source, { page: source.meta.rootPage }, output);
  output.flush();
  const older = { pageBytes, rootPage, freeListPage: NO_PAGE, endPage: output.endPage, txid };
  const newer = { ...older, txid: txid + 1 };
  // Write two valid meta pages, as in a new database, so that one survives a torn write.
  for (const meta of [older, newer]) writeMetaPage(copy, meta, 0);
  return newer;
}

function writeMetaPage({ disk, file }: Defragmentation, meta: Meta, mark: number): void {
  const page = new Uint8Array(meta.pageBytes);
  const id = meta.txid % 2;
  writeMeta(page, id, meta);
  writeMark(page, mark);
  disk.writeSync(file, page, id * meta.pageBytes);
}

/** Writes `<path>.new` durably; returns the mark for the meta page. */
function writeChecksums(disk: Disk, path: string, meta: Meta, checksums: PageChecksums): number {
  const { bytes, mark } = encodeChecksumFile(meta, checksums);
  const temporary = `${path}.new`;
  // The directory's owner may have put a link there, which root must not follow.
  if (disk.existsSync(temporary)) disk.unlinkSync(temporary);
  const file = disk.openSync(temporary, { write: true, create: true, exclusive: true });
  try {
    disk.writeSync(file, bytes, 0);
    disk.syncSync(file);
  } finally {
    disk.closeSync(file);
  }
  return mark;
}

/** Checks that the copy is sound and has `pairs` pairs; returns the checksums of its pages. */
function requireComplete(copy: Defragmentation, pairs: number): PageChecksums {
  const pages = pagesOf(copy, "copy");
  const checksums = new PageChecksums();
  pages.verifyWith(checksums);
  const found = requireIntact(pages);
  if (found.pairs === pairs && found.freePages === 0) return checksums;
  throw new DamagedDatabaseError(
    `the copy has ${found.pairs} pairs and ${found.freePages} free pages, ` +
      `the database ${pairs} pairs`,
  );
}

function requireIntact(pages: CountedPages): CheckReport {
  const report = checkDatabase(pages);
  const [problem] = report.problems;
  if (problem !== undefined) throw new DamagedDatabaseError(`the database is damaged: ${problem}`);
  return report;
}
