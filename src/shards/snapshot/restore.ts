// Makes the data directory of a sharded member from an ordinary database snapshot.

import { inOneGo } from "../../base/sliced.ts";
import { copyOfSpan, newSpan } from "../../base/span.ts";
import { compareBytes } from "../../base/text.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import { encodeRoutingTableToBytes, type Rule } from "../../proto/gen/shardpb.ts";
import { EMPTY_BYTES } from "../../proto/wire.ts";
import { makeDurableDirectory } from "../../replica/storage/directories.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";
import { newStoredFields } from "../../state/mvcc/key-value.ts";
import { readCompactionMarks } from "../../state/mvcc/store/compaction.ts";
import { HistoryChecker } from "../../state/mvcc/store/restore.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import { type BackendReader, type ChangeId } from "../../storage/backend/backend.ts";
import { PLAIN_BUCKETS } from "../../storage/backend/backend.ts";
import { checkDatabase } from "../../storage/bolt/pages/check.ts";
import { groupFilePath, replicaDirsOf, shardsDirOf } from "../../storage/member-dirs.ts";
import { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import { CountedPages } from "../../storage/restore/counted-pages.ts";
import { beginRestore } from "../../storage/restore/half-restored.ts";
import { ReadOnlyBackend } from "../../storage/restore/read-only-backend.ts";
import { restore, type Restore, scheduleBump } from "../../storage/restore/restore.ts";
import { verifySnapshot } from "../../storage/restore/restore.ts";
import { SnapshotFileError } from "../../storage/restore/snapshot-file.ts";
import { readLeases } from "../../storage/schema/leases.ts";
import { tokenSuffixOf, writeLayout } from "../node/directory.ts";
import { Layout } from "../protocol/layout.ts";
import { Ledger } from "../protocol/ledger.ts";
import { Routing } from "../protocol/routing.ts";
import { RANK_MAX, SUBS_PER_RANK } from "../protocol/group-keys.ts";
import { OfflineDatabase } from "../store/offline-database.ts";
import { RESTORED_KEY } from "../store/group-files.ts";
import { FileOrigin } from "../store/origin.ts";

/** What all members of the new cluster must agree on. */
export interface RestoredShards {
  /** Its shards and rules. The groups follow from the members. */
  readonly routing: Routing;
  readonly replicas: number;
}

/** The routing with these rules, or why one of them is invalid. */
export function routingOf(shards: number, rules: readonly Rule[]): Routing | string {
  let routing = Routing.even(shards, 1);
  for (const rule of rules) {
    const problem = routing.problemOf(rule);
    if (problem !== null) return WIRE_ERRORS[problem].message;
    if (!routing.has(rule)) routing = routing.with(rule, 0);
  }
  return routing;
}

/** For the cluster token, so that members that disagree get different cluster ids. */
export function restoredSuffixOf({ routing, replicas }: RestoredShards): string {
  const rules = encodeRoutingTableToBytes(routing.table).join();
  return `${tokenSuffixOf({ shards: routing.shards, replicas })}/${rules}`;
}

/**
 * Like `restore`, for a member of a new sharded cluster. The member gets the keys of its shards,
 * and the control group everything else. The snapshot is not copied, so the disk needs space only
 * for that share. The caller cleans up after a failure.
 *
 * Each group begins with an empty log. Its first replicas are equal because all members split the
 * same snapshot; a replica that is added later gets a Raft snapshot.
 * @throws SnapshotFileError, DamagedStoreError, BoltError, SchemaError, WalError, DiskError.
 */
export function restoreSharded(work: Restore, { routing, replicas }: RestoredShards): bigint {
  const { shards } = routing;
  const disk = new BlockingDisk(work.disk);
  const dir = shardsDirOf(work);
  const members = work.cluster.members.map(({ id }) => id);
  disk.mkdirSync(`${dir}/control/member`);
  const control = replicaDirsOf(disk, work);
  // Until `restore` removes this mark, no member starts on the directory. It precedes all syncs,
  // because a restore that is killed while it waits for one must leave the mark too.
  beginRestore(disk, control.dataDir);
  // The mark has synced the directories below the data directory.
  makeDurableDirectory(disk, work.dataDir);
  writeLayout(disk, dir, { shards, replicas, members, isRestored: true });
  const source = `${dir}/control.tmp`;
  const file = work.sourceFile ?? disk.openSync(work.source, {});
  try {
    verifySnapshot(disk, file, work, null);
    const pages = new CountedPages(disk, file, work.source, (done, total) => {
      work.onProgress("checking", done, total);
    });
    const [problem] = checkDatabase(pages).problems;
    if (problem !== undefined) throw new SnapshotFileError(`the database is damaged: ${problem}`);
    pages.resetProgress();
    using files = new DisposableStack();
    const rest = files.use(new OfflineDatabase(disk, source, false));
    const layout = new Layout(shards, replicas, members);
    const keys = new Map<number, OfflineDatabase>();
    makeDurableDirectory(disk, `${dir}/groups`);
    for (const group of layout.routing.all) {
      if (!layout.firstReplicasOf(group).includes(work.cluster.memberId)) continue;
      const path = groupFilePath(`${dir}/groups`, group, 0);
      keys.set(group, files.use(new OfflineDatabase(disk, path, true)));
    }
    const { rules, since, changes } = routing.table;
    const grouped = new Routing({ rules, since, changes, ranges: layout.routing.table.ranges });
    split(work, new ReadOnlyBackend(pages), { routing: grouped, keys, rest });
    work.onProgress("checking", pages.endPage, pages.endPage);
  } finally {
    if (file !== work.sourceFile) disk.closeSync(file);
  }
  const clusterId = restore({
    ...work,
    ...control,
    source,
    sourceFile: undefined,
    skipDigest: true,
    bumpRevision: null,
  });
  disk.unlinkSync(source);
  return clusterId;
}

interface Targets {
  readonly routing: Routing;
  /** For this member's groups. */
  readonly keys: ReadonlyMap<number, OfflineDatabase>;
  /** For the control group. */
  readonly rest: OfflineDatabase;
}

function split(work: Restore, snapshot: BackendReader, targets: Targets): void {
  const { routing, keys, rest } = targets;
  // Without the bucket `cluster`, the members decide on their version as those of a new cluster do.
  for (const bucket of PLAIN_BUCKETS.filter((name) => name !== "cluster")) {
    for (const cursor = snapshot.cursor(bucket); cursor.next(); rest.commitIfLarge()) {
      rest.backend.put(bucket, copyOfSpan(cursor.key), copyOfSpan(cursor.value));
    }
  }
  const ledger = new Ledger(rest.backend, routing);
  ledger.setRouting(routing);
  const leases = new Set<bigint>();
  inOneGo(readLeases(snapshot, ({ id }) => leases.add(id)));
  const checker = new HistoryChecker();
  const fields = newStoredFields();
  const out = newSpan();
  const append = (group: number, change: ChangeId, value: Uint8Array): void => {
    const file = keys.get(group);
    if (file === undefined) return;
    file.backend.appendChange(change, value.length, out);
    out.bytes.set(value, out.start);
    file.commitIfLarge();
  };
  const compacted = readCompactionMarks(snapshot).scheduled;
  const subs = new ShardSubs();
  for (const cursor = snapshot.changes(); cursor.next(); rest.commitIfLarge()) {
    const { main, isTombstone } = cursor;
    const value = copyOfSpan(cursor.value);
    if (!checker.read(cursor, value, 0, value.length, fields)) break;
    const { key, lease } = decodeKeyValue(value, 0, value.length);
    const group = routing.groupOf(key);
    // Also for a value that was replaced since: a needless registration does no harm.
    if (leases.has(lease)) ledger.restoreRegistration(lease, group);
    const isWatchable = main >= compacted && work.bumpRevision === null;
    const sub = isWatchable ? subs.next(cursor, key) : cursor.sub;
    append(group, { main, sub, isTombstone }, value);
  }
  const last = checker.finish(compacted);
  let revision = Math.max(FIRST_REVISION, last, compacted);
  if (work.bumpRevision !== null) {
    revision = scheduleBump(
      rest.backend,
      Math.max(last, compacted),
      work.bumpRevision,
      work.onBump,
    );
    const change = { main: revision, sub: 0, isTombstone: false };
    append(routing.groupOf(EMPTY_BYTES), change, EMPTY_BYTES);
  }
  ledger.beginAt(revision);
  for (const [group, file] of keys) {
    new FileOrigin(file.backend).update({ group });
    file.backend.put("meta", RESTORED_KEY, EMPTY_BYTES);
    file.commit();
  }
  rest.commit();
}

/**
 * Gives changes the sub-revisions that a commit over several shards would. Watches order the events
 * of a revision by rank and then by key, so only deletions in key order may share a rank.
 */
class ShardSubs {
  #previous = { main: 0, sub: 0, isTombstone: false, key: EMPTY_BYTES as Uint8Array };

  next({ main, isTombstone }: ChangeId, key: Uint8Array): number {
    const previous = this.#previous;
    const sharesRank = isTombstone && previous.isTombstone && compareBytes(previous.key, key) < 0;
    const rank = Math.min(Math.floor(previous.sub / SUBS_PER_RANK) + 1, RANK_MAX);
    const following = Math.max(previous.sub + 1, sharesRank ? 0 : rank * SUBS_PER_RANK);
    this.#previous = { main, sub: main === previous.main ? following : 0, isTombstone, key };
    return this.#previous.sub;
  }
}
