import { afterSubmitted, type Disk, DiskError, type DiskOp } from "../../platform/disk.ts";
import type { EncryptedDisk } from "./encrypted-disk.ts";
import { type MasterKeys, readHeader } from "./header.ts";
import { type LinkedDirs, listOwnFiles } from "./own-files.ts";

/**
 * Wraps the data key of each file with the first of `disk.keys`, while the member runs. If `done`
 * gets no error, none of the member's files needs one of the other keys. `done` also gets the paths
 * that were skipped because the member has not made them. Only one rotation may run at a time.
 *
 * Each copy of a header lies in one sector, so after a crash it opens with the old or the new key.
 * Headers that look finished are written too, because an earlier attempt may not have synced them.
 */
export function rotateKeys(
  disk: EncryptedDisk,
  member: LinkedDirs,
  done: (error: DiskError | null, skipped: readonly string[]) => void,
): void {
  const { inner, keys } = disk;
  if (disk.isRenaming) {
    afterSubmitted(inner, () => rotateKeys(disk, member, done));
    return;
  }
  let failure: DiskError | null = null;
  let skipped: readonly string[] = [];
  const note = (error: DiskError | null): void => void (failure ??= error);
  try {
    const { files, dirs, foreign } = listOwnFiles(inner, member);
    skipped = foreign;
    for (const path of files) rewrap(inner, path, keys, note);
    // Otherwise a power loss could bring back a removed file that needs an old key.
    inner.submit(
      dirs.map((path): DiskOp => ({ op: "syncDir", path })),
      note,
    );
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    note(error);
  }
  inner.submit([], () => done(failure, skipped));
}

function rewrap(
  disk: Disk,
  path: string,
  keys: MasterKeys,
  done: (error: DiskError | null) => void,
): void {
  let file: number;
  try {
    file = disk.openSync(path, { write: true });
  } catch (error) {
    // The disk thread has purged it since the listing.
    if (error instanceof DiskError && error.code === "ENOENT") return;
    throw error;
  }
  try {
    const header = readHeader(disk, file, keys);
    if (header.kind !== "open") return;
    const bytes = keys.encodeHeader(header.dataKey);
    const write = { op: "write", file, bytes, start: 0, end: bytes.length, offset: 0 } as const;
    disk.submit([write, { op: "sync", file }], done);
  } finally {
    disk.submit([{ op: "close", file }], () => {});
  }
}
