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

/** Everything that a member needs from the small buckets when it starts. */
export interface SchemaState {
  /** Entries of the log up to it (inclusive) have had their effect; 0 when none was recorded. */
  readonly consistentIndex: number;
  /** Raft term of that entry; 0 when not recorded. */
  readonly term: number;
  /** Not to start from: see `readConfState`. */
  readonly confState: ConfState | null;
  /**
   * By id. They and `clusterVersion` are authoritative when `storageVersion` is 3.6 or higher, else
   * the newest `.snap` file is.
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
 * Reads everything a member needs to know of a database before it starts, and checks its users and
 * roles. Buckets that are missing read as empty, and every Backend makes them with its first
 * commit, so nothing has to be prepared.
 * @throws SchemaError when the version is one that Skein must not open, with etcd's text as its
 * `problem`, or when a value is not what it has to be; BoltError, DiskError of the backend.
 */
export function readSchema(reader: BackendReader): SchemaState {
  // First, as in another version the rest may have another meaning.
  const storageVersion = readStorageVersion(reader);
  refuseVersion(storageVersion);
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
