import { isLowerVersion } from "../../storage/schema/version.ts";

export { EMULATED_VERSION } from "../../base/etcd-version.ts";

/** The emulated release as a storage or cluster version, whose patch number is always 0. */
const EMULATED_STORAGE_VERSION = "3.7.0";
/** The cluster version until all members have reported their versions. */
export const UNDECIDED_VERSION = "3.0.0";

/**
 * The storage version to report. The `stored` one rises with the cluster version within a commit.
 * It falls only when the older etcd can open the directory, and operators wait for that.
 */
export function reportedStorageVersion(clusterVersion: string | null, stored: string): string {
  const isDecided = clusterVersion !== null && clusterVersion !== UNDECIDED_VERSION;
  // etcd 3.4 opens a database of storage version 3.5, so there is nothing to wait for.
  if (isDecided && stored === "3.5.0") return clusterVersion;
  if (isDecided && isLowerVersion(clusterVersion, stored)) return stored;
  return isDecided ? clusterVersion : EMULATED_STORAGE_VERSION;
}
