import { statSync } from "node:fs";
import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { ownerOf } from "../../platform/node/disk/file-status.ts";

/**
 * New files belong to the user that writes them, so the service could not read root's. Another
 * owner could also swap a folder for a link during the run, and so lead root to any file.
 * @throws ToolError if this process is root, and one of `paths` belongs to another user.
 */
export function refuseRootForOtherOwner(paths: () => readonly string[]): void {
  if (process.geteuid?.() !== 0) return;
  for (const path of paths()) {
    const owner = ownerOf(path);
    if (owner === null || owner === 0) continue;
    throw new ToolError(
      Exit.error,
      `${path} belongs to the user ${owner}, so root must not change it. ` +
        `Run this command as that user, for example with sudo -u '#${owner}'. ` +
        "If the service runs as root, make root the owner instead.",
    );
  }
}

/**
 * If this process is root, it becomes the first other user that owns one of `paths`, for good. That
 * avoids both dangers of `refuseRootForOtherOwner`.
 */
export function becomeOwnerOf(paths: readonly string[]): void {
  if (process.geteuid?.() !== 0) return;
  const path = paths.find((each) => (ownerOf(each) ?? 0) !== 0);
  if (path === undefined) return;
  const { uid, gid } = statSync(path);
  // Node has this function wherever it has `geteuid`, but its types lack it.
  const { initgroups } = process as unknown as { initgroups(uid: number, gid: number): void };
  try {
    initgroups(uid, gid);
  } catch {
    // The user of a container often has no name, and so no further groups.
    process.setgroups!([gid]);
  }
  process.setgid!(gid);
  process.setuid!(uid);
}
