import type { ConfState } from "../../raft/types.ts";
import type { BackendReader } from "../backend/backend.ts";
import { readAlarms } from "./alarms.ts";
import type { AlarmRecord } from "./alarms.ts";
import { checkAuthBuckets } from "./auth.ts";
import { readClusterVersion, readDowngrade } from "./cluster-info.ts";
import type { DowngradeRecord } from "./cluster-info.ts";
import { readConfState } from "./conf-state.ts";
import { readConsistentIndex } from "./consistent-index.ts";
import { SchemaError } from "./error.ts";
import { readMembers, readRemovedMembers } from "./members.ts";
import type { MemberRecord } from "./members.ts";
import { readStorageVersion, STORAGE_VERSION, storageVersionProblem } from "./storage-version.ts";
import type { StorageVersion } from "./storage-version.ts";
import { checkSettings } from "./settings.ts";

/** Everything that a member needs from the small buckets when it starts. */
export interface SchemaState {
  /** Index of the last applied entry; 0 if none was recorded. */
  readonly consistentIndex: number;
  /** Raft term of that entry; 0 when not recorded. */
  readonly term: number;
  /** Not authoritative: see `readConfState`. */
  readonly confState: ConfState | null;
  /**
   * Sorted by id. From storage version 3.6 on, `members` and `clusterVersion` are authoritative.
   * Before that, the newest `.snap` file is.
   */
  readonly members: readonly MemberRecord[];
  /** Ids, ascending. An id may also be among `members` in files of 3.5. */
  readonly removed: readonly bigint[];
  readonly clusterVersion: string | null;
  readonly downgrade: DowngradeRecord | null;
  readonly alarms: readonly AlarmRecord[];
  readonly storageVersion: StorageVersion;
}

/**
 * Reads the metadata that a member needs at startup, and validates users and roles. Missing buckets
 * read as empty; a Backend creates them in its first commit.
 * @throws SchemaError for an unsupported storage version (with etcd's text as `problem`) or a
 *   malformed value; BoltError or DiskError from the backend.
 */
export function readSchema(reader: BackendReader): SchemaState {
  // Check the version first, because it determines the meaning of everything else.
  const storageVersion = readStorageVersion(reader);
  refuseVersion(storageVersion);
  checkSettings(reader);
  checkAuthBuckets(reader);
  const { index, term } = readConsistentIndex(reader);
  return {
    consistentIndex: index,
    term,
    confState: readConfState(reader),
    members: readMembers(reader),
    removed: readRemovedMembers(reader),
    clusterVersion: readClusterVersion(reader),
    downgrade: readDowngrade(reader),
    alarms: readAlarms(reader),
    storageVersion,
  };
}

function refuseVersion({ version }: StorageVersion): void {
  const problem = storageVersionProblem(version);
  if (problem === null) return;
  throw new SchemaError(
    STORAGE_VERSION,
    problem,
    "Start the directory with the version that wrote it, or downgrade the cluster first.",
  );
}
