// Takes over a database whose copy of the membership may be wrong; see state/apply/v2-store.ts.

import { hasV2Store, isBefore } from "../../base/old-etcd.ts";
import type { Sliced } from "../../base/sliced.ts";
import { BOOTSTRAP_TERM } from "../../consensus/group/term-history.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Logger } from "../../platform/logger.ts";
import { membershipAt, readingV2Store, type V2Finding } from "../../state/apply/v2-store.ts";
import { UNDECIDED_VERSION } from "../../state/membership/emulated-version.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { PageFile } from "../../storage/bolt/pages/page-file.ts";
import { readClusterVersion, writeClusterVersion } from "../../storage/schema/cluster-info.ts";
import { replaceMembers } from "../../storage/schema/members.ts";
import type { SchemaState } from "../../storage/schema/open-schema.ts";
import { walExists } from "../../storage/wal/wal.ts";
import type { MemberDirectories } from "../snapshot/adopt-snapshot.ts";
import { StartError } from "../start-error.ts";
import { decodeV1 } from "../../raft/conf-change-codec.ts";
import { EntryType } from "../../raft/types.ts";
import type { StartState } from "./open-log.ts";

/** Only the meta pages are read. */
const CACHE_BYTES = 256 * 1024;

/**
 * Reads the v2 store, unless Skein made the database's last commit. That commit has the true
 * membership already. Changes no file.
 * @throws StartError if the directory has v2 data or is too old; DiskError.
 */
export function* checkingV2Store(directories: MemberDirectories): Sliced<V2Finding> {
  const { disk, dataDir, walDir } = directories;
  if (!walExists({ disk, dir: walDir }) || isOurs(disk, `${dataDir}/member/snap/db`)) {
    return { kind: "none" };
  }
  const found = yield* readingV2Store(directories);
  if (found.kind === "refused") throw new StartError(found.obstacle.message, found.obstacle.remedy);
  return found;
}

/**
 * Returns `stored` with the true membership at its consistent index.
 * @throws StartError if that takes a v2 store, and the store cannot be read.
 */
export function withTrueMembers(stored: SchemaState, found: V2Finding): SchemaState {
  const { clusterVersion, consistentIndex } = stored;
  if (found.kind === "store") return { ...stored, ...membershipAt(found, consistentIndex, stored) };
  const isDecided = clusterVersion !== null && clusterVersion !== UNDECIDED_VERSION;
  if (found.kind === "none" || !isDecided || !hasV2Store(clusterVersion)) return stored;
  throw new StartError(found.obstacle.message, found.obstacle.remedy);
}

/**
 * True if the database may list only the members of another cluster. A restore by etcdctl 3.4
 * leaves it so. It also sets the consistent index to that of its snapshot.
 */
export function isJustRestored({ consistentIndex }: SchemaState, found: V2Finding): boolean {
  if (found.kind !== "store") return false;
  return found.start.term === BOOTSTRAP_TERM && found.start.index === consistentIndex;
}

/**
 * etcd 3.4 stores its consistent index only together with keys. So that index may lie before the
 * entry that added this member, however long the member has run.
 */
export function isAddedLater(
  schema: SchemaState,
  { entries, memberId }: Pick<StartState, "entries" | "memberId">,
): boolean {
  const { clusterVersion, consistentIndex } = schema;
  if (clusterVersion === null || !isBefore(clusterVersion, "3.5")) return false;
  return entries
    .filter(({ index, type }) => index > consistentIndex && type === EntryType.confChange)
    .some(({ data }) => decodeV1(data).nodeId === memberId);
}

/** Puts what differs from `schema` into the open batch, so that Skein's first commit has it. */
export function storeTrueMembers(
  backend: Backend,
  schema: SchemaState,
  logger: Pick<Logger, "log">,
): void {
  const { members, removed, clusterVersion } = schema;
  if (clusterVersion !== null && clusterVersion !== readClusterVersion(backend)) {
    writeClusterVersion(backend, clusterVersion);
  }
  const ids = replaceMembers(backend, members, removed).map((id) => id.toString(16));
  if (ids.length === 0) return;
  logger.log("info", "corrected the database's members from the .snap file and the log", {
    "member-ids": ids,
  });
}

/** As `BoltBackend.wasOurs`, without opening the database for writing. */
function isOurs(disk: Disk, path: string): boolean {
  if (!disk.existsSync(path)) return false;
  const file = disk.openSync(path, {});
  try {
    return new PageFile(disk, file, path, CACHE_BYTES).mark !== 0;
  } catch (error) {
    // Opening the database reports the damage.
    if (error instanceof BoltError) return false;
    throw error;
  } finally {
    disk.closeSync(file);
  }
}
