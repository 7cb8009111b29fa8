// The files of a member as a whole. `disk` is always the disk that holds the ciphertext.

import { DAMAGED_FILE_REMEDY } from "../damage-remedy.ts";
import { type Disk, DiskError } from "../../platform/disk.ts";
import { dataFolderOf, type MemberDirs, replicaDirsOf } from "../member-dirs.ts";
import { listSegments } from "../wal/segments.ts";
import { headerAt, type MasterKeys } from "./header.ts";

/** The copy that a conversion is writing, in the directory of the original. */
export const CONVERSION_TEMPORARY = ".converting";

/** The keys do not fit the files. Nothing was changed. */
export class EncryptionError extends Error {
  override readonly name = "EncryptionError";
  /** What the operator can do. */
  readonly remedy: string;

  constructor(message: string, remedy: string) {
    super(message);
    this.remedy = remedy;
  }
}

/** The path of a member's database, which a running member locks. */
export function databasePathOf(disk: Disk, member: MemberDirs): string {
  return `${replicaDirsOf(disk, member).dataDir}/member/snap/db`;
}

/** The paths of a member's WAL segments. @throws DiskError. */
export function segmentPaths(disk: Disk, member: MemberDirs): string[] {
  const { walDir } = replicaDirsOf(disk, member);
  return listSegments(disk, walDir).map(({ name }) => `${walDir}/${name}`);
}

/** Everything in and below `member/` or `shards/`, and the WAL directory. @throws DiskError. */
export function listMember(disk: Disk, member: MemberDirs): { files: string[]; dirs: string[] } {
  const files = new Set<string>();
  const dirs = new Set<string>();
  const visit = (path: string): void => {
    let names: string[];
    try {
      names = disk.listSync(path);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.code === "ENOTDIR") files.add(path);
      else if (error.code !== "ENOENT") throw error;
      return;
    }
    dirs.add(path);
    for (const name of names) if (name !== "lost+found") visit(`${path}/${name}`);
  };
  visit(dataFolderOf(disk, member));
  visit(replicaDirsOf(disk, member).walDir);
  return { files: [...files], dirs: [...dirs] };
}

/**
 * Checks that the database and the WAL are encrypted with `keys`, or are plain if `keys` is null.
 * It only reads. Call it before a start: self-repair would take unreadable files for damaged ones.
 * @throws EncryptionError, DiskError.
 */
export function checkMember(disk: Disk, member: MemberDirs, keys: MasterKeys | null): void {
  // The first temporary file of a conversion is here. Later, the kinds of the files differ.
  if (disk.existsSync(`${replicaDirsOf(disk, member).walDir}/${CONVERSION_TEMPORARY}`)) {
    throw new EncryptionError(
      `the conversion of ${member.dataDir} was interrupted`,
      "Run skeinutl encrypt or skeinutl decrypt again.",
    );
  }
  const kindOf = (path: string): ReturnType<typeof checkFile> => {
    try {
      return checkFile(disk, path, keys);
    } catch (error) {
      if (error instanceof DiskError && error.code === "ENOENT") return "blank";
      throw error;
    }
  };
  let isProven = false;
  for (const path of [databasePathOf(disk, member), ...segmentPaths(disk, member)]) {
    const kind = kindOf(path);
    if (kind === "plain" && keys !== null) throw notEncrypted(path);
    isProven ||= kind !== "blank";
  }
  // Both are lost, or a repair has set them aside. Without its key, the member would rejoin and
  // store the cluster's data in plain text.
  if (!isProven) for (const path of listMember(disk, member).files) kindOf(path);
}

/** Returns the kind of a file that can be read with `keys`. @throws EncryptionError, DiskError. */
export function checkFile(
  disk: Disk,
  path: string,
  keys: MasterKeys | null,
): "blank" | "plain" | "open" {
  const header = headerAt(disk, path, keys);
  if (header.kind !== "locked") return header.kind;
  const message = `${path} is encrypted with the key ${header.keyId}`;
  if (keys === null) {
    throw new EncryptionError(
      `${message}, and no key was given`,
      "Give --encryption-key-file or --encryption-key-command.",
    );
  }
  if (keys.ids.includes(header.keyId)) {
    throw new EncryptionError(`${message}, but its header is damaged`, DAMAGED_FILE_REMEDY);
  }
  throw new EncryptionError(
    `${message}, which is not among the given keys (${keys.ids.join(", ")})`,
    "Add that key on a line of its own. A rotation needs the new key and the old one.",
  );
}

/** The error for a plain file where an encrypted one is required. */
export function notEncrypted(path: string): EncryptionError {
  return new EncryptionError(
    `${path} is not encrypted, but a key was given`,
    "Run skeinutl encrypt on the stopped member's directory, or give no key.",
  );
}
