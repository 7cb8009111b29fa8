import { Exit, ToolError } from "../../base/terminal/exit.ts";
import type { Disk } from "../../platform/disk.ts";
import { databasePathOf } from "../../storage/encryption/directory.ts";
import { type MemberDirs, replicaDirsOf } from "../../storage/member-dirs.ts";
import { CountedPages } from "../../storage/restore/counted-pages.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { readMembers, readRemovedMembers } from "../../storage/schema/members.ts";
import { walOwnerOf } from "../../storage/wal-owner.ts";
import { readWalMemberId, walExists } from "../../storage/wal/wal.ts";

/** The ids of the present and former members in the database at `path`. */
function knownMembers(disk: Disk, path: string): bigint[] {
  const file = disk.openSync(path, {});
  try {
    const backend = new ReadOnlyBackend(new CountedPages(disk, file, path));
    return [...readMembers(backend).map(({ id }) => id), ...readRemovedMembers(backend)];
  } finally {
    disk.closeSync(file);
  }
}

/**
 * Refuses a `--wal-dir` of another member. A database names all members of its cluster, so only
 * a directory on which Skein has run tells them apart. @throws ToolError, and errors of storage.
 */
export function refuseOtherWal(disk: Disk, member: MemberDirs): void {
  const { dataDir, walDir } = replicaDirsOf(disk, member);
  const usualDir = `${dataDir}/member/wal`;
  if (walDir === usualDir || !walExists({ disk, dir: walDir })) return;
  const found = readWalMemberId({ disk, dir: walDir });
  const usual = { disk, dir: usualDir };
  const owner = walOwnerOf(disk, dataDir) ?? (walExists(usual) ? readWalMemberId(usual) : null);
  const known = owner === null ? knownMembers(disk, databasePathOf(disk, member)) : [owner];
  if (known.length === 0 || known.includes(found)) return;
  throw new ToolError(
    Exit.error,
    `${walDir} is the WAL of member ${found.toString(16)}, to which ${member.dataDir} does not ` +
      "belong. Give the --wal-dir that the member runs with, if it has one.",
  );
}
