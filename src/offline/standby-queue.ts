// In synchronous mode, a standby stores a write before it learns that the primary has acknowledged
// it. So its snapshot can have acknowledged writes in the federation's queue, and not in its keys.

import { countQueued } from "../federation/replay.ts";
import type { FileId } from "../platform/disk.ts";
import { BoltError } from "../storage/bolt/pages/error.ts";
import { CountedPages } from "../storage/restore/counted-pages.ts";
import { beginRestore } from "../storage/restore/half-restored.ts";
import { ReadOnlyBackend } from "../storage/restore/read-only-backend.ts";
import { restore, type Restore, verifySnapshot } from "../storage/restore/restore.ts";
import { RESTORE_BITS } from "../storage/restore/restored-ids.ts";
import { ProtoError } from "../proto/wire.ts";
import { SchemaError } from "../storage/schema/error.ts";
import { Replay } from "./backup/replay.ts";
import type { World } from "./world.ts";

/** Returns 0 for a damaged file. The caller's own checks describe the damage better. */
function queuedIn({ disk }: World, file: FileId, path: string): number {
  try {
    return countQueued(new ReadOnlyBackend(new CountedPages(disk, file, path)));
  } catch (error) {
    if ([BoltError, SchemaError, ProtoError].some((kind) => error instanceof kind)) return 0;
    throw error;
  }
}

/** A tool calls this if it shows the keys of a file. @throws DiskError */
export function warnOfQueue(world: World, file: FileId, path: string): void {
  const count = queuedIn(world, file, path);
  if (count === 0) return;
  world.err(
    `Warning: ${path} is from a standby, and has queued writes (${count}) that may have been ` +
      "acknowledged. Only skeinutl snapshot restore applies them.\n",
  );
}

/**
 * As `restore`, or as `restoreShards` if that is given. It first applies a standby's queue to a
 * copy of the snapshot, as a promotion would.
 */
export function restoreWithQueue(
  world: World,
  work: Restore & { readonly sourceFile: FileId },
  restoreShards?: typeof restore,
): bigint {
  const { disk, dataDir, source, sourceFile } = work;
  const finish = restoreShards ?? restore;
  if (queuedIn(world, sourceFile, source) === 0) return finish(work);
  const replicaDir = restoreShards === undefined ? dataDir : `${dataDir}/shards/control`;
  const path = `${replicaDir}/member/replay.db`;
  disk.mkdirSync(`${replicaDir}/member`);
  beginRestore(disk, replicaDir);
  const copy = disk.openSync(path, { write: true, create: true, exclusive: true });
  try {
    verifySnapshot(disk, sourceFile, work, copy);
  } finally {
    disk.closeSync(copy);
  }
  applyQueue(world, path);
  const cluster = { ...work.cluster, clusterId: work.cluster.clusterId ^ RESTORE_BITS.withQueue };
  const clusterId = finish({
    ...work,
    source: path,
    sourceFile: undefined,
    skipDigest: true,
    cluster,
  });
  disk.unlinkSync(path);
  return clusterId;
}

function applyQueue(world: World, path: string): void {
  using replay = new Replay(world, path);
  const count = replay.applyQueue();
  replay.commit();
  const revision = replay.store.currentRevision;
  world.err(
    `Queued writes of the standby applied: ${count}, up to revision ${revision}. ` +
      "etcdutl drops them, so restore all members with skeinutl.\n",
  );
}
