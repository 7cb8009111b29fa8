// The sources of `undo --from`. Only that flag loads this module, and with it the state machine.

import { compareBytes, rawBytes } from "../../../base/text.ts";
import { type Client, EtcdError } from "../../../client/index.ts";
import { timeText } from "../../../offline/backup/times.ts";
import { type Deletion, namespaceGoal, type Version } from "../../../undo/namespace/deletion.ts";
import type { Scan } from "../../../undo/namespace/objects.ts";
import type { KeyRange } from "../../../remote-store/store.ts";
import { hasOtherHistory } from "../../../undo/undo-plan.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import { type BackupKeys, openBackupKeys, versionsInBackups } from "../../utl/backup/read-keys.ts";
import { storedChanges, storedRange } from "../../../offline/snapshot-reader.ts";
import { asUtl } from "../maintenance/offline.ts";
import { openSnapshotFile } from "../snapshot/open.ts";
import { kvOf, wireRange } from "./client-store.ts";
import type { Past, UndoContext, UndoSource } from "./source.ts";

const OTHER_HISTORY =
  "another history: this cluster was emptied, restored or replaced, or a fail-over has lost writes";

const DAMAGED_SOURCE =
  "keys may be missing, outdated or wrongly present. It cannot be compared with the cluster's " +
  "history, so its leases count as gone. Damage inside an encrypted value cannot be detected.";

function scanOf({ signal }: UndoContext, store: BackupKeys["store"], revision: number): Scan {
  return function* (keys) {
    signal.throwIfAborted();
    for (const kv of storedRange(store, wireRange(keys), revision)) {
      yield kvOf(kv);
      signal.throwIfAborted();
    }
  };
}

function pastOf(context: UndoContext, store: BackupKeys["store"], revision: number): Past {
  const deletions: Past["deletions"] = async (_keys, first) => {
    const cursor = store.newChangeCursor();
    const found: Deletion[] = [];
    cursor.seek(Math.max(first, store.compactRevision + 1), 0);
    for (const { kv, isDeletion } of storedChanges(cursor)) {
      if (kv.modRevision > revision) break;
      if (!isDeletion) continue;
      const one = { key: Uint8Array.from(kv.key), rangeEnd: new Uint8Array(0) };
      for (const before of storedRange(store, one, kv.modRevision - 1)) {
        found.push({ kv: kvOf(before), revision: kv.modRevision });
      }
    }
    return found;
  };
  return { revision, scan: scanOf(context, store, revision), isForeign: false, deletions };
}

/** Compares at the source's revision, or at the newest one if the cluster does not have that. */
async function isContradicted(
  { store }: UndoContext,
  keys: KeyRange,
  { scan, revision }: Past,
): Promise<boolean> {
  const undo = { store, keys, past: () => scan(keys) };
  const newest = await store.revision(keys.start || "\0");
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

/** @throws ToolError that recommends `consent`, unless the user has asked for a foreign source. */
function asForeign(
  { flags, warn }: UndoContext,
  past: Past,
  finding: string,
  consent: string,
): Past {
  if (flags.text("backup") === "" && !flags.flag("other-cluster")) {
    throw new ToolError(Exit.error, `${finding}. To use it anyway, add ${consent}`);
  }
  warn(`${finding}. Its leases count as gone.`);
  return { ...past, isForeign: true };
}

/** The backups in the target that `--from` names. */
export function backupSource(context: UndoContext): UndoSource {
  const { client, io, signal, timeoutMs, warn } = context;
  let searched: BackupKeys["backup"] | undefined;
  return {
    name: "the backup",
    findDeletion: (key, current) =>
      asUtl(context, async (utl) => {
        for await (const { backup, versions, searchEnd } of versionsInBackups(utl, rawBytes(key))) {
          searched = backup;
          const goal = namespaceGoal(versions.map(kvOf), current);
          if (goal !== null) return { ...goal, searchEnd };
        }
        return null;
      }),
    async open(keys, found = Infinity) {
      const { key, rangeEnd } = wireRange(keys);
      // A missing permission or connection shows before the long download.
      const { clusterId } = (await client.kv.range(key, { rangeEnd, countOnly: true, timeoutMs }))
        .header;
      const chosen = searched && { backup: searched, revision: found };
      const opened = await asUtl(context, (utl) => openBackupKeys(utl, signal, chosen));
      signal.addEventListener("abort", () => opened.close());
      const { backup, revision, endMs } = opened;
      if (endMs !== undefined) {
        warn(
          `the backup is complete only up to ${timeText(endMs)}. ` +
            "Changes between then and --to-time may be missing from it, and are then undone too.",
        );
      }
      if (chosen?.revision === Infinity)
        io.out(`The backup ends at ${timeText(backup.end.completeMs)}.\n`);
      io.out(`Using revision ${revision} of the backup ${backup.id}.\n`);
      const past = pastOf(context, opened.store, revision);
      const isRelated =
        BigInt(`0x${backup.clusterId}`) === clusterId ||
        (await federatedIds(client, timeoutMs)).includes(backup.clusterId);
      // A range that is empty and compacted contradicts no history, so the catalog counts too.
      const mayBeOwn = isRelated && !opened.isOfEarlierHistory;
      if (mayBeOwn && !(await isContradicted(context, keys, past))) return past;
      const origin = isRelated
        ? OTHER_HISTORY
        : `another cluster (${backup.clusterId}, not ${clusterId.toString(16)})`;
      return asForeign(context, past, `the backup is of ${origin}`, `--backup ${backup.id}`);
    },
  };
}

/** The snapshot file that `--from` names. @throws ToolError if it cannot be used. */
export async function fileSource(context: UndoContext): Promise<UndoSource> {
  const { client, flags, io, signal, timeoutMs } = context;
  const name = flags.text("from");
  // Without --only-create, an undo of keys deletes those that the file has lost.
  if (flags.flag("allow-damaged") && !flags.flag("only-create") && !flags.changed("namespace")) {
    throw new ToolError(
      Exit.badArgs,
      "a damaged file may lack keys or have outdated values, so the undo must not delete or " +
        "change a key. Add --only-create",
    );
  }
  const { members } = await client.cluster.memberList({ timeoutMs });
  const file = await openSnapshotFile(context, name);
  signal.addEventListener("abort", () => file[Symbol.dispose]());
  return {
    name,
    async findDeletion(key, current) {
      const wanted = rawBytes(key);
      const versions: Version[] = [];
      for (const { kv } of file.changes()) {
        if (compareBytes(kv.key, wanted) === 0) versions.push(kvOf(kv));
      }
      // Without a deletion, a file stands for its last revision, also if the namespace exists.
      const goal = namespaceGoal(versions, current) ?? namespaceGoal(versions);
      return goal && { ...goal, searchEnd: file.revision };
    },
    async open(keys, found = Number(flags.number("to-revision")) || Infinity) {
      const revision = found === Infinity ? file.revision : found;
      if (file.store().checkRevision(revision) !== null) {
        const span = `${Math.max(file.compactRevision, 1)} to ${file.revision}`;
        throw new ToolError(Exit.error, `${name} has the revisions ${span}, but not ${revision}`);
      }
      io.out(`Using revision ${revision} of ${name}.\n`);
      const past = pastOf(context, file.store(), revision);
      // A file does not have its cluster's id, but it has the ids of the members.
      const isRelated = file.schema.members.some(({ id }) =>
        members.some((each) => each.id === id),
      );
      if (file.damage !== null && (isRelated || file.schema.members.length === 0)) {
        // Every lost change would look like another history.
        context.warn(`${name} is damaged, and ${DAMAGED_SOURCE}`);
        return { ...past, isForeign: true };
      }
      if (isRelated && !(await isContradicted(context, keys, past))) return past;
      const origin = isRelated ? OTHER_HISTORY : "another cluster, or all members were replaced";
      return asForeign(context, past, `${name} is of ${origin}`, "--other-cluster");
    },
  };
}
