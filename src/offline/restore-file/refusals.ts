// Decides whether a restore file may be applied to a member. It changes nothing.

import { Exit, ToolError } from "../../base/terminal/exit.ts";
import { type Disk, DiskError } from "../../platform/disk.ts";
import { databasePathOf, segmentPaths } from "../../storage/encryption/directory.ts";
import { Marks } from "../../storage/marks.ts";
import type { MemberDirs } from "../../storage/member-dirs.ts";
import { CountedPages } from "../../storage/restore/counted-pages.ts";
import { lastMain } from "../../storage/restore/last-revision.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { readConsistentIndex } from "../../storage/schema/consistent-index.ts";
import {
  type MemberRecord,
  readMembers,
  readRemovedMembers,
} from "../../storage/schema/members.ts";
import { lockSegment } from "../../storage/wal/segments.ts";
import { readWalMetadata, WalError, walExists } from "../../storage/wal/wal.ts";
import { timeText } from "../backup/times.ts";
import { toolErrorOf } from "../failure.ts";
import type { RestorePlan } from "./format.ts";
import { hasSameUrls, membersText } from "./members.ts";

/** An older file has probably been used, and no directory may be left to remember that. */
const AGE_MAX_MS = 24 * 60 * 60 * 1000;

const REJOIN =
  "If the restored cluster runs, move this member's data aside and start it with --rejoin, " +
  "because a new restore would discard the cluster's writes. Otherwise prepare a new file for " +
  "all members.";

function refusal(text: string): ToolError {
  return new ToolError(Exit.error, text);
}

/** The error for a member that has not been stopped. */
export function runningError(evidence: string): ToolError {
  return refusal(`the member is running: ${evidence}. Stop all members, and try again.`);
}

/** @throws ToolError unless the file is from the last day. */
export function refuseOldFile({ createdMs }: RestorePlan, nowMs: number): void {
  const made = `the restore file was prepared at ${timeText(createdMs)}`;
  if (nowMs - createdMs > AGE_MAX_MS) throw refusal(`${made}, more than a day ago. ${REJOIN}`);
  if (createdMs - nowMs > AGE_MAX_MS) throw refusal(`${made}, in the future. Check the clocks.`);
}

/** The member of the plan that has these peer URLs. @throws ToolError */
export function listedMember({ members }: RestorePlan, peerUrls: readonly string[]): MemberRecord {
  const own = members.find((member) => hasSameUrls(member.peerUrls, peerUrls));
  if (own !== undefined) return own;
  throw refusal(
    `the restore file lists ${membersText(members)}, but this member's configuration has the ` +
      `initial-advertise-peer-urls ${peerUrls.join()}. Check the file and the configuration. ` +
      "For new addresses, prepare the file with --members. A learner joins again afterwards.",
  );
}

/** Tries the locks that a server holds. `disk` must not decrypt. @throws ToolError, DiskError */
export function refuseLocked(disk: Disk, dirs: MemberDirs): void {
  const database = databasePathOf(disk, dirs);
  for (const path of [database, ...segmentPaths(disk, dirs).slice(-1)]) {
    if (!disk.existsSync(path)) continue;
    const file = disk.openSync(path, { write: true });
    try {
      if (path !== database) lockSegment(disk, file, path);
      else if (!disk.tryLockSync(file)) throw runningError(`${path} is locked`);
    } catch (error) {
      throw error instanceof WalError ? runningError(`${path} is locked`) : error;
    } finally {
      disk.closeSync(file);
    }
  }
}

/** Null if the file is missing or damaged, which is the usual reason for a restore. */
function ifReadable<T>(read: () => T): T | null {
  try {
    return read();
  } catch (error) {
    if (error instanceof DiskError && error.code === "EACCES") throw error;
    // This throws the error again if it is a bug.
    toolErrorOf(error);
    return null;
  }
}

function readDatabase(disk: Disk, path: string) {
  const file = disk.openSync(path, {});
  try {
    const backend = new ReadOnlyBackend(new CountedPages(disk, file, path));
    return {
      revision: lastMain(backend),
      term: readConsistentIndex(backend).term,
      knownIds: [...readMembers(backend).map(({ id }) => id), ...readRemovedMembers(backend)],
    };
  } finally {
    disk.closeSync(file);
  }
}

/**
 * Compares the plan with the data that the directories hold now.
 * @throws ToolError if they have run on this file, or belong to another member or cluster.
 */
export function refuseOtherData(
  disk: Disk,
  dirs: MemberDirs,
  plan: RestorePlan,
  own: MemberRecord,
): void {
  const { dataDir, walDir } = dirs;
  const wal = { disk, dir: walDir };
  const log = walExists(wal) ? ifReadable(() => readWalMetadata(wal)) : null;
  const database = ifReadable(() => readDatabase(disk, databasePathOf(disk, dirs)));
  const marks = new Marks(disk, dataDir);
  // The first start of Skein writes `new-cluster`, and the first leader raises the term.
  const isUnused = marks.has("restored-from") && !marks.has("new-cluster") && database?.term === 1;
  const revision = database?.revision ?? 0;
  if (!isUnused && (log?.clusterId === plan.clusterId || revision >= plan.revision)) {
    const finding = `${dataDir} has already run on this restore file, or on a later one`;
    throw refusal(`${finding}, so revisions would repeat. ${REJOIN}`);
  }
  const remedy =
    "Check the file and the configuration. To replace that data anyway, move " +
    `${dataDir}/member aside, and the files of a separate wal-dir too.`;
  const known = [...plan.source.members, ...plan.members];
  const holder = known.find(({ id }) => id === log?.nodeId);
  const other = plan.members.find(({ peerUrls }) => hasSameUrls(peerUrls, holder?.peerUrls ?? []));
  if (other !== undefined && other !== own) {
    const finding = `${walDir} belongs to ${membersText([other])}`;
    throw refusal(`${finding}, but the configuration is for ${membersText([own])}. ${remedy}`);
  }
  const isSameCluster =
    isRelatedCluster(log?.clusterId.toString(16), plan.clusterId) ||
    known.some(({ id }) => database?.knownIds.includes(id));
  // A cluster that has started on empty disks has revision 1, and nothing to lose.
  if (revision > 1 && !isSameCluster) {
    throw refusal(`${dataDir} has the data of another cluster than the restore file. ${remedy}`);
  }
}
