// Replaces the data of a stopped member with that of a restore file (docs/design/restore.md).
//
// Invariant: the staging folder exists from before the first change until the last one is
// durable, and no member starts while it does. So a repeated run needs no record of how far the
// last one got: it builds the data again, and sets aside whatever it finds.

import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { humanBytes } from "../../base/units.ts";
import { type Disk, syncParentIfAllowed } from "../../platform/disk.ts";
import { type MemberDirs, WAL_NAMES } from "../../storage/member-dirs.ts";
import { stagingDirOf } from "../../storage/restore/half-restored.ts";
import { adoptRestored } from "../../storage/restore/restore.ts";
import { saveRestoreSource } from "../../storage/restore/restore-source.ts";
import { BEFORE_RESTORE_DIRECTORY } from "../../storage/wal/open.ts";
import { Creations } from "../creations.ts";
import type { World } from "../world.ts";
import type { RestoreFile } from "./format.ts";
import { listedMember, refuseLocked, refuseOldFile, refuseOtherData } from "./refusals.ts";

/** The member to restore. Its directories must be `resolved`. */
export interface RestoredMember extends MemberDirs {
  readonly peerUrls: readonly string[];
}

/**
 * Builds the new data next to the old, and swaps them. `world.disk` has the member's keys, and
 * `plainDisk` has none. Resolves with the folders in which the old data is kept.
 * @throws ToolError, and the errors of storage. Before the swap, they leave everything as it was.
 */
export async function applyRestoreFile(
  world: World,
  plainDisk: Disk,
  file: RestoreFile,
  member: RestoredMember,
): Promise<string[]> {
  const { disk, clock } = world;
  const { plan } = file;
  const { dataDir, walDir } = member;
  refuseOldFile(plan, clock.wallMs());
  const own = listedMember(plan, member.peerUrls);
  refuseLocked(plainDisk, member);
  refuseOtherData(disk, member, plan, own);
  const staged = stagedDirsOf(member);
  using made = new Creations(world);
  using lock = beginStaging(plainDisk, made, dataDir);
  disk.removeTreeSync(`${staged.dataDir}/member`);
  disk.removeTreeSync(staged.walDir);
  requireSpace(disk, dataDir, file.databaseBytes);
  made.directory(`${staged.dataDir}/member`);
  disk.mkdirSync(`${staged.dataDir}/member/snap`);
  if (hasSeparateWal(member)) {
    made.directory(staged.walDir);
    syncParentIfAllowed(disk, walDir);
  }
  await file.unpack(disk, `${staged.dataDir}/member/snap/db`);
  const cluster = { clusterId: plan.clusterId, memberId: own.id, members: plan.members };
  adoptRestored({ disk, clock, dataDir: staged.dataDir, walDir: staged.walDir, cluster });
  saveRestoreSource(disk, staged.dataDir, plan.source);
  made.keep();
  const kept = swap(plainDisk, member, staged, plan.createdMs);
  lock.dispose();
  disk.removeTreeSync(staged.dataDir);
  disk.syncDirSync(dataDir);
  return kept;
}

/** True unless the WAL moves with the folder `member`. */
export function hasSeparateWal({ dataDir, walDir }: MemberDirs): boolean {
  return !walDir.startsWith(`${dataDir}/member/`);
}

/** Either directory may be a mount point, so the new files are built inside it. */
function stagedDirsOf(member: MemberDirs): MemberDirs {
  const dataDir = stagingDirOf(member.dataDir);
  if (hasSeparateWal(member)) return { dataDir, walDir: `${member.walDir}/unfinished-restore-log` };
  return { dataDir, walDir: dataDir + member.walDir.slice(member.dataDir.length) };
}

/** Keeps members out durably, and other runs until the result is disposed. */
function beginStaging(disk: Disk, made: Creations, dataDir: string): DisposableStack {
  const dir = stagingDirOf(dataDir);
  // After an interrupted run the data may be incomplete, so a failure must leave its folder.
  if (!disk.existsSync(dir)) made.directory(dir);
  disk.syncDirSync(dataDir);
  syncParentIfAllowed(disk, dataDir);
  using lock = new DisposableStack();
  const file = disk.openSync(`${dir}/lock`, { write: true, create: true });
  lock.defer(() => disk.closeSync(file));
  if (disk.tryLockSync(file)) return lock.move();
  made.keep();
  throw new ToolError(Exit.error, `another restore is writing to ${dataDir}. Wait for its end.`);
}

function requireSpace(disk: Disk, dataDir: string, neededBytes: number): void {
  const freeBytes = disk.freeBytesSync(dataDir);
  if (freeBytes >= neededBytes) return;
  throw new ToolError(
    Exit.error,
    `the restored database needs ${humanBytes(neededBytes)} next to the old data, but ${dataDir} ` +
      `has ${humanBytes(freeBytes)} free. Enlarge the volume, or move the old data to another one.`,
  );
}

/** Moves the old data aside, and the staged data into its place. Returns where the old data is. */
function swap(disk: Disk, member: MemberDirs, staged: MemberDirs, timeMs: number): string[] {
  const { dataDir, walDir } = member;
  const logFilesIn = (dir: string): string[] =>
    hasSeparateWal(member)
      ? disk.listSync(dir).filter((name) => WAL_NAMES.files.some((form) => form.test(name)))
      : [];
  const aside = unusedAsideDirs(disk, member, timeMs);
  const kept: string[] = [];
  if (disk.existsSync(`${dataDir}/member`)) {
    disk.renameSync(`${dataDir}/member`, aside.dataDir);
    disk.syncDirSync(dataDir);
    kept.push(aside.dataDir);
  }
  const oldLog = logFilesIn(walDir);
  if (oldLog.length > 0) {
    disk.mkdirSync(aside.walDir);
    for (const dir of [walDir, `${walDir}/${BEFORE_RESTORE_DIRECTORY}`]) disk.syncDirSync(dir);
    move(disk, oldLog, walDir, aside.walDir);
    kept.push(aside.walDir);
  }
  // `refuseOtherData` takes a new log without its database for one that has run, so it comes last.
  move(disk, ["member"], staged.dataDir, dataDir);
  if (hasSeparateWal(member)) {
    move(disk, logFilesIn(staged.walDir), staged.walDir, walDir);
    disk.removeTreeSync(staged.walDir);
    disk.syncDirSync(walDir);
  }
  return kept;
}

function move(disk: Disk, names: readonly string[], from: string, to: string): void {
  for (const name of names) disk.renameSync(`${from}/${name}`, `${to}/${name}`);
  disk.syncDirSync(to);
  disk.syncDirSync(from);
}

/** The new names of the folder `member` and of a separate WAL. Neither exists yet. */
function unusedAsideDirs(disk: Disk, { dataDir, walDir }: MemberDirs, timeMs: number): MemberDirs {
  const time = new Date(timeMs).toISOString().replaceAll(/[-:]|\.\d+/gu, "");
  for (let attempt = 1; ; attempt++) {
    const name = attempt === 1 ? time : `${time}.${attempt}`;
    const aside = {
      dataDir: `${dataDir}/member.before-${name}`,
      walDir: `${walDir}/${BEFORE_RESTORE_DIRECTORY}/${name}`,
    };
    if (!disk.existsSync(aside.dataDir) && !disk.existsSync(aside.walDir)) return aside;
  }
}
