import { afterSubmitted, type Disk, DiskError, type DiskOp } from "../../platform/disk.ts";
import type { EncryptedDisk } from "./encrypted-disk.ts";
import { type MasterKeys, readHeader } from "./header.ts";
import { type LinkedDirs, listOwnFiles } from "./own-files.ts";

/** What a rotation has found. */
export interface Rotation {
  /** The paths that were skipped because the member has not made them. */
  readonly skipped: readonly string[];
  /** The ids of the keys that the first key has replaced in a header. Empty if nothing changed. */
  readonly replacedKeyIds: readonly string[];
}

/**
 * Wraps the data key of each file with the first of `disk.keys`, while the member runs. If `done`
 * gets no error, none of the member's files needs one of the other keys. Only one rotation may run
 * at a time.
 *
 * Each copy of a header lies in one sector, so after a crash it opens with the old or the new key.
 * Headers that look finished are written too, because an earlier attempt may not have synced them.
 */
export function rotateKeys(
  disk: EncryptedDisk,
  member: LinkedDirs,
  done: (error: DiskError | null, rotation: Rotation) => void,
): void {
  const { inner, keys } = disk;
  if (disk.isRenaming) {
    afterSubmitted(inner, () => rotateKeys(disk, member, done));
    return;
  }
  let failure: DiskError | null = null;
  let skipped: readonly string[] = [];
  const replaced = new Set<string>();
  const note = (error: DiskError | null): void => void (failure ??= error);
  try {
    const { files, dirs, foreign } = listOwnFiles(inner, member);
    skipped = foreign;
    for (const path of files) {
      const keyId = rewrap(inner, path, keys, note);
      if (keyId !== null && keyId !== keys.ids[0]) replaced.add(keyId);
    }
    // Otherwise a power loss could bring back a removed file that needs an old key.
    inner.submit(
      dirs.map((path): DiskOp => ({ op: "syncDir", path })),
      note,
    );
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    note(error);
  }
  inner.submit([], () => done(failure, { skipped, replacedKeyIds: [...replaced] }));
}

/** Returns the id of the key that the header named before; null if the file has no header. */
function rewrap(
  disk: Disk,
  path: string,
  keys: MasterKeys,
  done: (error: DiskError | null) => void,
): string | null {
  let file: number;
  try {
    file = disk.openSync(path, { write: true });
  } catch (error) {
    // The disk thread has purged it since the listing.
    if (error instanceof DiskError && error.code === "ENOENT") return null;
    throw error;
  }
  try {
    const header = readHeader(disk, file, keys);
    if (header.kind !== "open") return null;
    const withoutKeys = readHeader(disk, file, null);
    const bytes = keys.encodeHeader(header.dataKey);
    const write = { op: "write", file, bytes, start: 0, end: bytes.length, offset: 0 } as const;
    disk.submit([write, { op: "sync", file }], done);
    return withoutKeys.kind === "locked" ? withoutKeys.keyId : null;
  } finally {
    disk.submit([{ op: "close", file }], () => {});
  }
}
