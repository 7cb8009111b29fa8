/** The etcd release that Skein behaves like: what it tells clients and other members. */
export const EMULATED_VERSION = "3.7.1";
/** The same as the version of a database or a cluster, which always ends in 0. */
const EMULATED_STORAGE_VERSION = "3.7.0";
/** The version of a cluster whose members have not all told theirs. */
const UNDECIDED = "3.0.0";

/** The storage version that a member reports: its database follows the cluster within a commit. */
export function reportedStorageVersion(clusterVersion: string | null): string {
  const isDecided = clusterVersion !== null && clusterVersion !== UNDECIDED;
  return isDecided ? clusterVersion : EMULATED_STORAGE_VERSION;
}
