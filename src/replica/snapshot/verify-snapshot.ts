import type { Sliced } from "../../base/sliced.ts";
import type { ReceivedSnapshot } from "../../consensus/transport/snapshot-receiver.ts";
import type { Disk } from "../../platform/disk.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import type { Message } from "../../raft/message.ts";
import { readCompactionMarks } from "../../state/mvcc/store/compaction.ts";
import type { ChangeId } from "../../storage/backend/backend.ts";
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
 * @throws Error for the first problem.
 */
export function* verifyingSnapshot(disk: Disk, { path, message }: ReceivedSnapshot): Sliced<void> {
  const file = disk.openSync(path, {});
  try {
    const pages = new PageFile(disk, file, "received database", CACHE_BYTES);
    const changes = new ChangeLeaves({ add: verifyChange, flush: () => {} });
    const { problems } = yield* checkingDatabase(pages, changes);
    if (problems.length > 0) throw new Error(problems[0]);
    const backend = new ReadOnlyBackend(pages);
    verifyMetadata(readSchema(backend), message);
    readCompactionMarks(backend);
    yield* readLeases(backend, () => {});
  } finally {
    disk.closeSync(file);
  }
}

function verifyChange(change: ChangeId, bytes: Uint8Array, start: number, end: number): void {
  // `--bump-revision` writes a change with an empty value.
  if (start === end) return;
  const { modRevision } = decodeKeyValue(bytes, start, end);
  if (change.isTombstone || modRevision === change.main) return;
  throw new Error(`revision ${change.main} has the value of revision ${modRevision}`);
}

function verifyMetadata(
  { consistentIndex, members, removed }: SchemaState,
  message: Message,
): void {
  const { index, confState } = message.snapshot!.metadata;
  // An etcd leader may send a newer database than it announces; see `joinedToDatabase`.
  if (consistentIndex < index) {
    throw new Error(`the database ends at entry ${consistentIndex}, before entry ${index}`);
  }
  const isAnnounced = [...confState.voters, ...confState.learners].includes(message.to);
  const isStored = members.some(({ id }) => id === message.to) || removed.includes(message.to);
  if (isAnnounced && !isStored) throw new Error("the database does not list this member");
}
