// The past keys of `undo --from`. Only that flag loads this module, and with it the state machine.

import { type Client, EtcdError } from "../../../client/index.ts";
import type { Kv } from "../../../programs/keyspace/store.ts";
import { hasOtherHistory, type UndoOptions } from "../../../programs/keyspace/undo-plan.ts";
import { Exit, ToolError } from "../../common/exit.ts";
import { openBackupKeys } from "../../utl/backup/read-keys.ts";
import { timeText } from "../../utl/backup/source.ts";
import type { Invocation } from "../io.ts";
import { asUtl } from "../maintenance/offline.ts";
import { kvOf, wireRange } from "./client-store.ts";

/** Compares at the backup's `revision`, or at the newest one if the cluster does not have that. */
function isContradicted(undo: UndoOptions, revision: number, newest: number): Promise<boolean> {
  return hasOtherHistory(undo, revision, Math.min(revision, newest)).catch((error: unknown) => {
    if (!(error instanceof EtcdError && error.code === "Compacted")) throw error;
    return hasOtherHistory(undo, revision, newest);
  });
}

/** The ids of the clusters that share this one's revisions and leases, in hexadecimal. */
async function federatedIds(client: Client, timeoutMs: number): Promise<readonly string[]> {
  try {
    return (await client.federation.status({ timeoutMs })).clusterIds;
  } catch (error) {
    // etcd and sharded clusters refuse the call.
    if (error instanceof EtcdError && error.code === "Unimplemented") return [];
    throw error;
  }
}

/**
 * Opens the backup until `target.signal` aborts. `warn` gets what the user must know to decide.
 * @throws ToolError, also for a backup of another cluster or history that `--backup` does not name.
 */
export async function fromBackup(
  invocation: Invocation,
  client: Client,
  target: Omit<UndoOptions, "past">,
  warn: (text: string) => void,
): Promise<UndoOptions> {
  const { flags, io } = invocation;
  const { key, rangeEnd } = wireRange(target.keys);
  const how = { rangeEnd, countOnly: true, timeoutMs: flags.durationMs("command-timeout") };
  // A missing permission or connection shows before the long download.
  const { clusterId } = (await client.kv.range(key, how)).header;
  const opened = await asUtl(invocation, (utl) => openBackupKeys(utl, target.signal));
  target.signal.addEventListener("abort", () => opened.close());
  const { backup, revision, endMs } = opened;
  if (endMs !== undefined) {
    warn(
      `the backup is complete only up to ${timeText(endMs)}. ` +
        "Changes between then and --to-time may be missing from it, and are then undone too.",
    );
  }
  function* past(): Generator<Kv> {
    target.signal.throwIfAborted();
    for (const kv of opened.read(key, rangeEnd)) {
      yield kvOf(kv);
      target.signal.throwIfAborted();
    }
  }
  const undo = { ...target, past };
  io.out(`Using revision ${revision} of the backup ${backup.id}.\n`);
  const isSameCluster = BigInt(`0x${backup.clusterId}`) === clusterId;
  const isRelated =
    isSameCluster || (await federatedIds(client, how.timeoutMs)).includes(backup.clusterId);
  const newest = (await client.kv.range(key, how)).header.revision;
  if (isRelated && !(await isContradicted(undo, revision, newest))) return undo;
  const finding = isRelated
    ? "the backup is of another history: this cluster was emptied, restored or replaced, " +
      "or a fail-over has lost writes"
    : `the backup is of another cluster (${backup.clusterId}, not ${clusterId.toString(16)})`;
  if (flags.text("backup") === "") {
    throw new ToolError(Exit.error, `${finding}. To use it anyway, add --backup ${backup.id}`);
  }
  warn(`${finding}. Its leases count as gone.`);
  return { ...undo, isForeign: true };
}
