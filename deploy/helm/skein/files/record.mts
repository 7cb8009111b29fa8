/**
 * The record that this release has had a cluster. It is in a ConfigMap, so it survives the loss of
 * all volumes. Outside Kubernetes, and with `rememberCluster: false`, there is no record.
 */
import { callApi, RECORD_PATH } from "./api.mts";

/** The time at which a pod was first ready, or undefined. @throws Error if that is unknown. */
export async function recordedStart(): Promise<string | undefined> {
  return (await callApi<{ data?: { started?: string } }>("GET", RECORD_PATH))?.data?.started;
}

/** Records that the cluster exists, unless that is known. @throws Error */
export async function recordStart(): Promise<void> {
  if ((await recordedStart()) !== undefined) return;
  await callApi("PATCH", RECORD_PATH, { data: { started: new Date().toISOString() } });
}
