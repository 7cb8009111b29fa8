// Lists the changes of keys in a backup, with what the backup knows about their times.

import { tmpdir } from "node:os";
import { Creations } from "../creations.ts";
import { removeIfPossible } from "../source/private-file.ts";
import { type ByteSpan, copyOfSpan, newSpan } from "../../base/span.ts";
import type { ChangeTime } from "../../programs/backup/change-time.ts";
import { decodeKeyValue, type KeyValue } from "../../proto/gen/mvccpb.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import { END, rebuild, type Rebuild } from "./rebuild.ts";
import { withScratchKey } from "./scratch-key.ts";

/** A put or a deletion. For a deletion, `kv` has only `key` and `modRevision`. */
export interface RecordedChange {
  readonly type: "put" | "delete";
  readonly kv: KeyValue;
  /** Undefined if the key did not exist, or if its earlier value is compacted. */
  readonly prevKv: KeyValue | undefined;
  readonly time: ChangeTime;
}

/** Which changes of one backup to read. Both revisions are included. */
export interface ChangeQuery extends Pick<Rebuild, "world" | "progress" | "repository" | "backup"> {
  /** Empty for the system's directory. */
  readonly tempDir: string;
  readonly wants: (key: Uint8Array) => boolean;
  readonly fromRevision: number;
  readonly toRevision: number;
  /** Reading ends at the first change for which this is true. */
  readonly isTooLate?: (time: ChangeTime) => boolean;
  readonly onChange: (change: RecordedChange) => void;
  readonly onSnapshot?: Rebuild["onSnapshot"];
}

function decode(stored: ByteSpan): KeyValue {
  const bytes = copyOfSpan(stored);
  return decodeKeyValue(bytes, 0, bytes.length);
}

function valueAt(store: KvStore, key: Uint8Array, revision: number): KeyValue | undefined {
  if (store.checkRevision(revision) !== null) return undefined;
  const cursor = store.newCursor();
  const stored = newSpan();
  cursor.open({ key: newSpan(key), end: newSpan() }, revision);
  return cursor.next() && store.readKeyValue(cursor, stored) ? decode(stored) : undefined;
}

/** Reports the store's changes from revision `first` on. */
function report(query: ChangeQuery, store: KvStore, first: number, time: ChangeTime): void {
  const changes = store.newChangeCursor();
  for (changes.seek(first, 0); changes.next() && changes.main <= query.toRevision;) {
    const kv = { ...decode(changes.value), modRevision: changes.main };
    // A bump of the revision is stored as a change without a key.
    if (kv.key.length === 0 || !query.wants(kv.key)) continue;
    const type = changes.isTombstone ? "delete" : "put";
    query.onChange({ type, kv, prevKv: valueAt(store, kv.key, kv.modRevision - 1), time });
  }
}

/**
 * Replays a backup in an encrypted temporary file, and reports changes in order, first those in the
 * snapshot. Resolves with the last revision that it has read, and with the snapshot's compaction,
 * up to which only the changes that were still current are known. @throws as `rebuild`.
 */
export async function readChanges(
  query: ChangeQuery,
): Promise<{ revision: number; compactRevision: number }> {
  const { progress, repository, backup, onSnapshot } = query;
  const world = withScratchKey(query.world);
  using made = new Creations(world);
  const dir = made.scratch(`${query.tempDir || tmpdir()}/skein-`);
  const read = { revision: 0, compactRevision: 0 };
  const observe = (store: KvStore, time: ChangeTime): boolean => {
    if (read.revision === 0) {
      read.compactRevision = store.compactRevision;
      // The file is open, so from now on not even a killed process leaves it behind.
      removeIfPossible(world.disk, dir);
    }
    if (query.isTooLate?.(time) === true) return false;
    const first = Math.max(query.fromRevision, read.revision + 1);
    read.revision = store.currentRevision;
    if (first <= read.revision) report(query, store, first, time);
    return read.revision < query.toRevision;
  };
  try {
    const path = `${dir}/db`;
    const work = { world, progress, repository, backup, goal: END, path, observe, onSnapshot };
    await rebuild({ ...work, mayCompact: true });
    return read;
  } finally {
    progress.end();
  }
}
