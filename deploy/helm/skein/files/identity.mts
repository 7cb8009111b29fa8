/**
 * Which cluster a volume belongs to, and whether that is the cluster of this release.
 *
 * Invariant: a volume that has been found foreign no longer counts when pods compare their
 * clusters. Otherwise two old volumes could outvote the only member while it restarts.
 */
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { commandIn, hostOf, keyFlags, log, otherPods, POD, readyAmong } from "./pod.mts";
import { run, statusOf } from "./pod.mts";
import { readRecord } from "./record.mts";
import { DATA_DIR, isEmpty } from "./volume.mts";

/** The operator's consent to start this pod's member, unless another cluster is serving. */
export const TRUST_FILE = "tmp/trust";
const FOREIGN_FILE = `${DATA_DIR}/skein-foreign`;
/** What a pod reports instead of a cluster id if its volume is empty or foreign. */
const NO_CLUSTER = "none";

/** Hexadecimal ids. */
interface Identity {
  readonly memberId: string;
  readonly clusterId: string;
}

/** Undefined if the log cannot be read. The server then refuses the directory, or repairs it. */
export async function ownIdentity(): Promise<Identity | undefined> {
  const key = keyFlags("ETCD_ENCRYPTION_KEY_FILE", "ETCD_ENCRYPTION_KEY_COMMAND");
  try {
    const { stdout } = await run(["skeinutl", "identity", `--data-dir=${DATA_DIR}`, ...key]);
    return JSON.parse(stdout) as Identity;
  } catch (error) {
    log(`cannot tell which cluster the volume has: ${(error as Error).message}`);
    return undefined;
  }
}

/** What a waiting pod tells the others, given the id on its volume; undefined if that is unknown. */
export function reportedCluster(clusterId: string | undefined): string | undefined {
  return isEmpty() || existsSync(FOREIGN_FILE) ? NO_CLUSTER : clusterId;
}

/** The cluster of the server in `pod`. One of an older image does not say, and counts as `own`. */
async function runningCluster(pod: string, own: string): Promise<string | undefined> {
  const metrics = (await statusOf(pod, "/metrics")) ?? "";
  if (!metrics.includes("\netcd_server_id{")) return undefined;
  return /^skein_cluster_id\{cluster_id="(\w+)"/m.exec(metrics)?.[1] ?? own;
}

/** Why `own` may not be the release's cluster, or null. Stronger evidence comes first. */
async function doubtOf(own: string): Promise<string | null> {
  const others = otherPods();
  const ready = await readyAmong(others);
  const running = await Promise.all(others.map((pod) => runningCluster(pod, own)));
  if (running.includes(own)) return null;
  const serving = running.find((id, at) => id !== undefined && ready.includes(others[at]!));
  if (serving === undefined && existsSync(TRUST_FILE)) return null;
  // A restart must not depend on the Kubernetes API.
  const expected = serving ?? (await readRecord().catch(() => undefined))?.cluster;
  if (expected === own) return null;
  if (expected !== undefined) writeFileSync(FOREIGN_FILE, expected);
  if (existsSync(FOREIGN_FILE)) return "this release has had another cluster";
  const waiting = await Promise.all(others.map((pod) => statusOf(pod, `/cluster/${hostOf(pod)}`)));
  const against = others.filter((_, at) => waiting[at] !== own && waiting[at] !== NO_CLUSTER);
  if (1 + waiting.filter((id) => id === own).length > against.length) return null;
  return `${against.join(", ")} may have another one`;
}

/** @throws Error unless the cluster with the id `own` is that of this release. */
export async function requireOwnCluster(own: string): Promise<void> {
  const doubt = await doubtOf(own);
  if (doubt === null) return rmSync(FOREIGN_FILE, { force: true });
  throw new Error(
    `the volume has the cluster ${own}, but ${doubt}. Check that the right volume is mounted. ` +
      `To give it up for a cluster that is serving, run: ${commandIn(POD, "set-aside")}\n` +
      `If no pod is serving and this cluster is the right one, run: ${commandIn(POD, "trust")}`,
  );
}
