/**
 * The record that this release has had a cluster. It is in a ConfigMap, so it survives the loss of
 * all volumes. Outside Kubernetes, and with `rememberCluster: false`, there is no record.
 */
import { callApi, RECORD_PATH } from "./api.mts";
import { settings } from "./pod.mts";

interface ClusterRecord {
  /** The time at which a pod was first ready. */
  readonly started?: string;
  /** The id of the cluster in which a pod was last ready. */
  readonly cluster?: string;
  /** The source and flags in `restore` at that time. */
  readonly restore?: string;
}

/** Undefined without a record. @throws Error if that is unknown. */
export async function readRecord(): Promise<ClusterRecord | undefined> {
  return (await callApi<{ data?: ClusterRecord }>("GET", RECORD_PATH))?.data;
}

/** Records that this cluster has run. @throws Error */
export async function recordStart(cluster: string | undefined): Promise<void> {
  const started = (await readRecord())?.started ?? new Date().toISOString();
  const restore = settings().restore.join(" ");
  await callApi("PATCH", RECORD_PATH, { data: { started, cluster, restore } });
}
