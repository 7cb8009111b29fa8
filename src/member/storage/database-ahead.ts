import { Membership } from "../../cluster/membership.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Platform } from "../../platform/platform.ts";
import { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import type { SchemaState } from "../../storage/schema/open-schema.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import type { SnapFile } from "../../storage/snap/snap-file.ts";
import type { MemberConfig } from "../config.ts";
import { type StartState, termAt } from "./open-log.ts";
import { membershipTree } from "./snapshotter.ts";

/**
 * Lets the log begin anew behind a database that etcd wrote, if the log lacks its last entry.
 * Nothing is lost then: an etcd that catches up applies entries before it has synced them, and one
 * that was just restarted sends a database with more entries than its message says. What was
 * applied is committed, so the database counts as a snapshot (Raft paper, section 7).
 *
 * Returns `start` in all other cases, and for a single member: that syncs before it applies.
 * @throws DiskError.
 */
export function joinedToDatabase(
  start: StartState,
  schema: SchemaState,
  { platform, config }: { readonly platform: Platform; readonly config: MemberConfig },
): StartState {
  const { consistentIndex: index, term, members } = schema;
  const isAmongOthers = members.length > 1 && members.some(({ id }) => id === start.memberId);
  if (!isAmongOthers || !lacksEntry(start, schema)) return start;
  const membership = membershipOf(schema);
  const snapshot = { index, term, confState: membership.confState() };
  const file = { ...snapshot, data: membershipTree(membership) };
  saveNow(platform.disk, `${config.dataDir}/member/snap`, file);
  const { wal, hardState: before, lastIndex } = start;
  const inTerm = term > before.term ? { ...before, term, vote: 0n } : before;
  const hardState = { ...inTerm, commit: index };
  // In this order any part of it is a sound log. The database's next commit is queued behind it.
  wal.save(inTerm, []);
  wal.saveSnapshot(snapshot);
  wal.save(hardState, []);
  wal.flush();
  platform.logger.log("warn", "the database is ahead of the log, which begins anew behind it", {
    "consistent-index": index,
    "last-index": lastIndex,
  });
  const at = { snapshotIndex: index, snapshotTerm: term, lastIndex: index };
  return { ...start, ...at, hardState, entries: [] };
}

/** The log ends before the database's last entry, or has that of an earlier leader there. */
function lacksEntry(start: StartState, { consistentIndex, term }: SchemaState): boolean {
  // etcd before 3.5 did not store the term.
  if (term === 0 || consistentIndex <= start.hardState.commit) return false;
  const logged = termAt(start, consistentIndex);
  return consistentIndex > start.lastIndex || (logged > 0 && logged < term);
}

function membershipOf({ members, removed, clusterVersion }: SchemaState): Membership {
  const membership = new Membership();
  for (const id of removed) membership.remove(id);
  for (const member of members) membership.add(member);
  membership.clusterVersion = clusterVersion;
  return membership;
}

/** etcd 3.5 and 3.6 need the file of each snapshot that the log names. */
function saveNow(disk: Disk, dir: string, file: SnapFile): void {
  const blocking = new BlockingDisk(disk);
  new SnapDirectory(blocking, dir).save(file, (error) => {
    if (error !== null) throw error;
  });
  blocking.settle();
}
