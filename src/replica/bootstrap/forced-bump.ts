// A forced member may lack writes that its former cluster has acknowledged. It would give their
// revisions to other writes, and a watcher that has seen them would silently skip those. So it
// bumps the revision and compacts it before it serves a client
// (docs/design/split-brain.md#the-revision-bump).

import type { Platform } from "../../platform/platform.ts";
import { POLL_MS } from "../../platform/sched/retry.ts";
import { NO_DATA } from "../../raft/types.ts";
import { hasSharedRevisions } from "../../state/apply/settings-entries.ts";
import { restoredRevision } from "../../storage/restore/restored-revisions.ts";
import type { MemberConfig } from "../config.ts";
import { Marks } from "../../storage/marks.ts";
import type { Routine, Steps } from "../repair/routine.ts";
import type { Replica } from "../replica.ts";

interface BumpContext {
  readonly platform: Pick<Platform, "clock" | "disk" | "logger">;
  readonly config: MemberConfig;
  readonly routine: Routine;
}

/**
 * Bumps the revision if this start or an interrupted one has left the mark `bump-due`. Call it
 * once the replica runs, and before it serves. After a crash, all steps are repeated.
 *
 * Invariant: while the mark exists, the log leaves this member alone, and no client is served.
 * @throws DiskError.
 */
export function* bumpIfDue(context: BumpContext, replica: Replica): Steps<void> {
  const { platform, config, routine } = context;
  const marks = new Marks(platform.disk, config.dataDir);
  if (!marks.has("bump-due")) return;
  yield* routine.until(() => replica.storage.isReplayed && replica.isReady);
  // The end of the log may have added a standby.
  if (!hasSharedRevisions(replica.storage.backend, config)) {
    yield* cutLog(routine, replica);
    yield* bump(context, replica);
  }
  marks.clear("bump-due");
}

/**
 * Waits for a snapshot of the whole forced log. It comes before the bump, because etcd may take
 * over the directory after a crash, and sends a new member all entries after the last snapshot.
 */
function* cutLog(routine: Routine, replica: Replica): Steps<void> {
  const { membership, storage, group, start } = replica;
  const { committer, wal } = storage;
  membership.bumpIndex = start.lastIndex;
  while (committer.durable.index < start.lastIndex) yield* commit(routine, replica);
  // If the log once was longer, a snapshot at its last entry would revive the overwritten ones.
  while (storage.snapshotIndex < start.lastIndex) {
    if (wal.wouldReviveEntries(committer.durable.index)) group.proposeAsLeader(NO_DATA);
    yield* routine.sleep(POLL_MS.step);
  }
}

function* bump({ platform, routine }: BumpContext, replica: Replica): Steps<void> {
  const { store, storage, group } = replica;
  yield* routine.until(() => !storage.committer.isMidEntry);
  const from = store.currentRevision;
  const to = restoredRevision(from, platform.clock.wallMs());
  // As after a restore, an empty change holds the revision. Older etcd releases need that.
  store.importChange({ main: to, sub: 0, isTombstone: false }, NO_DATA);
  store.compact(to);
  storage.compact(group);
  yield* commit(routine, replica);
  const fields = { "latest-revision": from, "bump-amount": to - from, "new-latest-revision": to };
  platform.logger.log("warn", "bumped and compacted the revision, so that clients resync", fields);
}

/** Commits the database, and waits until that is durable. */
function* commit(routine: Routine, { storage }: Replica): Steps<void> {
  const { committer, backend } = storage;
  while (committer.isMidEntry || !committer.isFree || !committer.tryCommit()) {
    yield* routine.sleep(POLL_MS.step);
  }
  const batch = committer.lastBatch;
  yield* routine.until(() => backend.durableBatch >= batch);
}
