// Decides whether a member's snapshot may become the newest backup of a target.

import { EtcdError } from "../../client/index.ts";
import { isRelatedCluster } from "../../storage/restore/restored-ids.ts";
import { storageVersionProblem } from "../../storage/schema/storage-version.ts";
import { parseVersion } from "../../storage/schema/version.ts";
import type { Backup } from "./catalog.ts";
import type { Session } from "./members.ts";

/**
 * Why the member's cluster, with the hexadecimal `clusterId`, is not the one of `backups` or its
 * successor; null if it is. @throws EtcdError
 */
export async function foreignClusterProblem(
  { client, signal }: Pick<Session, "client" | "signal">,
  clusterId: string,
  backups: readonly Backup[],
): Promise<string | null> {
  const known = backups.at(-1)?.clusterId;
  if (known === undefined || isRelatedCluster(known, BigInt(`0x${clusterId}`))) return null;
  try {
    const { restoredFrom } = await client.settings.get({ serializable: true, signal });
    if (backups.some((each) => each.clusterId === restoredFrom)) return null;
    const { role, clusterIds } = await client.federation.status({ signal });
    if (role === "primary" && clusterIds.includes(known)) return null;
  } catch (error) {
    // etcd has neither service.
    if (!(error instanceof EtcdError) || error.code !== "Unimplemented") throw error;
  }
  return (
    `the backups are of the cluster ${known}, but the endpoints belong to the unrelated cluster ` +
    `${clusterId}. Correct --endpoints, or use another target. If that cluster has replaced ` +
    `yours, add --new-cluster-id=${clusterId}`
  );
}

/** Why the snapshots of this member of etcd could not be restored, or null. @throws EtcdError */
export async function versionProblem({
  client,
  signal,
}: Pick<Session, "client" | "signal">): Promise<string | null> {
  // During an upgrade, the files keep the older format until the last member has the new version.
  const { version, storageVersion } = await client.maintenance.status({ signal });
  const format = storageVersion || version;
  if (storageVersionProblem(parseVersion(format)) === null) return null;
  return (
    `the cluster runs etcd ${format}, whose snapshots this version of Skein cannot restore. ` +
    "Use a version of Skein that supports it, or etcdctl snapshot save"
  );
}
