import type { Sliced } from "../../base/sliced.ts";
import type { ReceivedSnapshot } from "../../consensus/transport/snapshot-receiver.ts";
import type { Disk } from "../../platform/disk.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import type { Message } from "../../raft/message.ts";
import { newStoredFields } from "../../state/mvcc/key-value.ts";
import { readCompactionMarks } from "../../state/mvcc/store/compaction.ts";
import { HistoryChecker } from "../../state/mvcc/store/restore.ts";
import type { ChangeSink } from "../../storage/backend/backend.ts";
import { checkingDatabase } from "../../storage/bolt/pages/check.ts";
import { PageFile } from "../../storage/bolt/pages/page-file.ts";
import { ChangeLeaves } from "../../storage/bolt/tree/change-leaves.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { readLeases } from "../../storage/schema/leases.ts";
import { readSchema, type SchemaState } from "../../storage/schema/open-schema.ts";

/** The check reads most pages only once, so a small cache is enough. */
const CACHE_BYTES = 1024 * 1024;

/**
 * Checks a received database without modifying it: pages, stored changes, leases and schema. It
 * builds no key index, because the member still holds the index of its old database.
 *
 * These are the checks of startup, which would fail only after the old database is gone.
 * `memberIds` must all be members in the database, or have been removed from it.
 * @throws Error for the first problem.
 */
export function* verifyingSnapshot(
  disk: Disk,
  { path, message }: ReceivedSnapshot,
  memberIds = (): readonly bigint[] => [],
): Sliced<void> {
  const file = disk.openSync(path, {});
  try {
    const pages = new PageFile(disk, file, "received database", CACHE_BYTES);
    const history = new HistoryChecker();
    const changes = new ChangeLeaves(verifyingSink(history));
    const { problems } = yield* checkingDatabase(pages, changes);
    if (problems.length > 0) throw new Error(problems[0]);
    const backend = new ReadOnlyBackend(pages);
    verifyMetadata(readSchema(backend), message, memberIds());
    history.finish(readCompactionMarks(backend).scheduled);
    yield* readLeases(backend, () => {});
  } finally {
    disk.closeSync(file);
  }
}

function verifyingSink(history: HistoryChecker): ChangeSink {
  const fields = newStoredFields();
  return {
    add: (change, bytes, start, end) => {
      // Clients decode the whole value, while the history check reads only some of its fields.
      decodeKeyValue(bytes, start, end);
      history.read(change, bytes, start, end, fields);
    },
    flush: () => {},
  };
}

function verifyMetadata(
  { consistentIndex, members, removed }: SchemaState,
  message: Message,
  memberIds: readonly bigint[],
): void {
  const { index, confState } = message.snapshot!.metadata;
  // An etcd leader may send a newer database than it announces; see `joinedToDatabase`.
  if (consistentIndex < index) {
    throw new Error(`the database ends at entry ${consistentIndex}, before entry ${index}`);
  }
  const isAnnounced = [...confState.voters, ...confState.learners].includes(message.to);
  const isStored = (id: bigint) => members.some((each) => each.id === id) || removed.includes(id);
  if (isAnnounced && !isStored(message.to))
    throw new Error("the database does not list this member");
  const unknown = memberIds.find((id) => !isStored(id));
  if (unknown === undefined) return;
  throw new Error(
    `the database has never known member ${unknown.toString(16)}, so it belongs to the cluster ` +
      "that --force-new-cluster has left. Stop the members of one of the two clusters",
  );
}
