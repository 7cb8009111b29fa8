// Decides which files a conversion or a key rotation may change.
//
// An operator may link each of the member's folders to another volume, which can hold other files
// too. So behind a link, and in the WAL directory, only the names that Skein or etcd makes count as
// the member's. Elsewhere every file counts, so that no copy of the data stays in plain text.

import { type Disk, DiskError } from "../../platform/disk.ts";
import { dataFolderOf, dataNamesOf, replicaDirsOf, WAL_NAMES } from "../member-dirs.ts";
import type { FolderNames, MemberDirs } from "../member-dirs.ts";

/** A member's directories, with the means to find links in them. */
export interface LinkedDirs extends MemberDirs {
  /** True if the last name of a path is a symbolic link. A simulated disk has none. */
  readonly isLink?: (path: string) => boolean;
}

/** The paths in and below a member's data folder and its WAL directory. */
export interface OwnFiles {
  readonly files: string[];
  readonly dirs: string[];
  /** The files and folders that the member has not made. Their contents are not listed. */
  readonly foreign: string[];
}

/** The files that can be in any folder: the test for write access, and a conversion's copy. */
const ANYWHERE = /^\.(touch|touch-skein|converting)$/u;

const UNKNOWN: FolderNames = { files: [] };

/** Lists a member's files, and sets apart those that it has not made. @throws DiskError. */
export function listOwnFiles(disk: Disk, member: LinkedDirs): OwnFiles {
  const { isLink = () => false } = member;
  const files = new Set<string>();
  const dirs = new Set<string>();
  const foreign = new Set<string>();
  const visit = (
    dir: string,
    names: string[],
    folder: FolderNames,
    isBehindLink: boolean,
  ): void => {
    dirs.add(dir);
    for (const name of names.filter((each) => each !== "lost+found")) {
      const path = `${dir}/${name}`;
      const leadsOut = isBehindLink || isLink(path);
      const mayBeUnknown = !leadsOut && folder !== WAL_NAMES;
      const isKnownFile = [ANYWHERE, ...folder.files].some((pattern) => pattern.test(name));
      const known = folder.folders?.find(([pattern]) => pattern.test(name))?.[1];
      // A foreign folder is not even listed, because it may be unreadable.
      if (!mayBeUnknown && !isKnownFile && known === undefined) {
        foreign.add(path);
        continue;
      }
      const found = entriesOf(disk, path);
      if (found === "missing") continue;
      if (found === "file") (mayBeUnknown || isKnownFile ? files : foreign).add(path);
      else if (mayBeUnknown || known !== undefined) visit(path, found, known ?? UNKNOWN, leadsOut);
      else foreign.add(path);
    }
  };
  for (const [root, folder] of [
    [dataFolderOf(disk, member), dataNamesOf(disk, member)],
    [replicaDirsOf(disk, member).walDir, WAL_NAMES],
  ] as const) {
    const found = entriesOf(disk, root);
    if (Array.isArray(found) && !dirs.has(root)) visit(root, found, folder, isLink(root));
  }
  // The WAL directory may be inside the data folder, under any name, or may contain it.
  for (const dir of dirs) foreign.delete(dir);
  return { files: [...files], dirs: [...dirs], foreign: [...foreign] };
}

function entriesOf(disk: Disk, path: string): string[] | "file" | "missing" {
  try {
    return disk.listSync(path);
  } catch (error) {
    if (error instanceof DiskError && error.code === "ENOTDIR") return "file";
    if (error instanceof DiskError && error.code === "ENOENT") return "missing";
    throw error;
  }
}
