import { Membership } from "../../state/membership/membership.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Platform } from "../../platform/platform.ts";
import { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import type { SchemaState } from "../../storage/schema/open-schema.ts";
import { SnapDirectory } from "../../storage/snap/snap-directory.ts";
import type { SnapFile } from "../../storage/snap/snap-file.ts";
import type { MemberConfig } from "../config.ts";
import { DamageError, StartError } from "../start-error.ts";
import { DAMAGED_FILE_REMEDY } from "../../storage/damage-remedy.ts";
import { type FoundLog, type StartState, termAt } from "./open-log.ts";
import { membershipTree } from "./snapshotter.ts";

/** etcd's words when `--force-new-cluster` meets a database that is ahead of its log. */
const FORCED_AHEAD = "adjusted commit index is ahead of the last WAL entry";

/**
 * True for a received database that has more entries than its MsgSnap announced, as a just
 * restarted etcd leader may send. Call it only for a database without Skein's mark. False if the
 * log ends with an entry: it may have lost acknowledged writes.
 */
export function isReceivedAhead(log: FoundLog, schema: SchemaState): boolean {
  const endsWithSnapshot = log.lastIndex > 0 && log.lastIndex === log.snapshotIndex;
  // etcd before 3.5 did not store the term.
  const isAhead = schema.consistentIndex > log.lastIndex && schema.term > 0;
  return endsWithSnapshot && isAhead && isOneOfSeveral(log, schema);
}

/**
 * Records a database that `isReceivedAhead` as a later snapshot, because applied entries are
 * committed (Raft paper, section 7). Returns `start` unchanged for any other. @throws DiskError.
 */
export function joinedToDatabase(
  start: StartState,
  schema: SchemaState,
  { platform, config }: { readonly platform: Platform; readonly config: MemberConfig },
): StartState {
  const { consistentIndex: index, term } = schema;
  const { wal, hardState: before, lastIndex } = start;
  if (!isReceivedAhead(start, schema)) return start;
  const membership = new Membership();
  membership.restore(schema);
  const snapshot = { index, term, confState: membership.confState() };
  const file = { ...snapshot, data: membershipTree(membership) };
  saveNow(platform.disk, `${config.dataDir}/member/snap`, file);
  const inTerm = term > before.term ? { ...before, term, vote: 0n } : before;
  const hardState = { ...inTerm, commit: index };
  // In this order, every prefix of the records is a valid log.
  wal.save(inTerm, []);
  wal.saveSnapshot(snapshot);
  wal.save(hardState, []);
  platform.logger.log("warn", "the database is ahead of the log, which begins anew behind it", {
    "consistent-index": index,
    "last-index": lastIndex,
  });
  const at = { snapshotIndex: index, snapshotTerm: term, lastIndex: index };
  return { ...start, ...at, hardState, entries: [] };
}

/**
 * Refuses a log that lacks the database's last entry. `wasOurs` is true if Skein was the last to
 * write the database. @throws StartError.
 */
export function refuseDatabaseAhead(
  start: FoundLog,
  schema: SchemaState,
  {
    path,
    walDir,
    wasOurs,
    isForced,
  }: { path: string; walDir: string; wasOurs: boolean; isForced: boolean },
): void {
  const { consistentIndex: index, term } = schema;
  const logged = termAt(start, index);
  const isReplaced = index > start.hardState.commit && logged > 0 && logged < term;
  if (index <= start.lastIndex && !isReplaced) return;
  const end = isReplaced ? "has an entry of an earlier leader there" : `ends at ${start.lastIndex}`;
  const missing = `The log has lost its end. ${DAMAGED_FILE_REMEDY}`;
  const finding = `${path} has entries up to ${index}, and the log in ${walDir} ${end}`;
  const message = isForced ? `${FORCED_AHEAD}: ${finding}` : finding;
  // An etcd that is started without its log creates an empty one, and crashes.
  const isLost = wasOurs || start.lastIndex === 0 || !isOneOfSeveral(start, schema);
  if (isLost) throw new DamageError("log", message, missing);
  throw new StartError(
    message,
    "An etcd that crashes while it catches up may leave that: start it, let it catch up, " +
      `and shut it down gracefully. Otherwise: ${missing}`,
  );
}

function isOneOfSeveral({ memberId }: FoundLog, { members }: SchemaState): boolean {
  const others = members.filter(({ id }) => id !== memberId);
  return others.length < members.length && others.some(({ isLearner }) => !isLearner);
}

/** etcd 3.5 and 3.6 need the file of each snapshot that the log names. */
function saveNow(disk: Disk, dir: string, file: SnapFile): void {
  const blocking = new BlockingDisk(disk);
  new SnapDirectory(blocking, dir).save(file, (error) => {
    if (error !== null) throw error;
  });
  blocking.settle();
}
