// Makes an ordinary database snapshot from the directories of stopped members
// (docs/design/shards.md).
//
// 1. Each member's control log is replayed. The newest gives users, leases and the ledger.
// 2. For each group, the replica with the newest log is replayed.
// 3. The cut is the highest revision up to which all these replicas are whole.

import { assert } from "../../base/assert.ts";
import { inOneGo } from "../../base/sliced.ts";
import { joinBytes } from "../../base/span.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Digest } from "../../platform/crypto.ts";
import type { Disk, FileId } from "../../platform/disk.ts";
import { decodeKeyValue } from "../../proto/gen/mvccpb.ts";
import type { Rule, StoredChange } from "../../proto/gen/shardpb.ts";
import { TTL_MIN_S } from "../../state/apply/offline-state.ts";
import { writeCompactionMarks } from "../../state/mvcc/store/compaction.ts";
import { FIRST_REVISION } from "../../state/mvcc/types.ts";
import { META_PAGES } from "../../storage/bolt/pages/format.ts";
import type { MemberDirs } from "../../storage/member-dirs.ts";
import { BlockingDisk } from "../../storage/restore/blocking-disk.ts";
import { scanSnapshot } from "../../storage/restore/snapshot-file.ts";
import { writeLease } from "../../storage/schema/leases.ts";
import type { Flow } from "../api/flows.ts";
import { indexing } from "../protocol/group-index.ts";
import { GroupKeys } from "../protocol/group-keys.ts";
import { DatabaseStream, metaPages } from "../snapshot/database-stream.ts";
import { MergedHistory, type HistorySource } from "../snapshot/history.ts";
import { ControlReplay, type LedgerView, type Machine } from "./control-replay.ts";
import { newestOf, splitAtCommit } from "./logs.ts";
import { type Holder, type Ledgers, type Reach, ShardReplay } from "./shard-replay.ts";
import { atOnce, SpooledHistory } from "./spooled-history.ts";
import { ExportError, reading, StoppedMember } from "./stopped-member.ts";

export { ExportError };

export interface ExportOptions {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly hashSeed: number;
  readonly newDigest: () => Digest;
  /** Sharded directories that no process uses meanwhile. They are only read. */
  readonly members: readonly MemberDirs[];
  /** An empty directory for copies of their files. The caller removes it. */
  readonly scratchDir: string;
  /** An empty file for the snapshot. The caller syncs and closes it. */
  readonly output: { readonly disk: Disk; readonly file: FileId; readonly path: string };
  /** Leaves out the groups that have no usable replica, instead of failing. */
  readonly allowsMissingShards: boolean;
  /** Leaves out the revisions that no given log knows to be committed. */
  readonly isCommittedOnly: boolean;
  readonly onProgress: (stage: string, done: number, total: number) => void;
}

interface Source {
  readonly dataDir: string;
  readonly name: string;
  readonly revision: number;
}

/** What a snapshot has, and what it lacks. */
export interface Exported {
  readonly revision: number;
  /** The revisions above this one rest on entries that are not known to be committed. */
  readonly committedRevision: number;
  /** The highest revision of which the directories have any trace. */
  readonly newestRevision: number;
  /** The groups that were left out, each with its members and the reason. */
  readonly missingShards: readonly string[];
  /** The shards that are whole only up to `revision`, if that is below the ledger's. */
  readonly shortShards: readonly number[];
  /** The names of the members whose directories were not given. */
  readonly absentMembers: readonly string[];
  /** Leases that ended after `revision`. They are in the snapshot, with the least TTL. */
  readonly endedLeases: number;
  /** Requests that would give rights, and are not known to be committed. They were left out. */
  readonly skippedGrants: number;
  /** Other changes of users and roles that are not known to be committed. They are included. */
  readonly uncommittedAuthChanges: number;
  /** For each directory: its member's name, and the last revision known to be committed there. */
  readonly sources: readonly Source[];
  readonly rules: readonly Rule[];
}

/** A group after its replay. */
interface Replayed extends Reach {
  readonly group: number;
  readonly member: StoppedMember;
}

/**
 * Writes the snapshot, with its digest. Memory holds one group's index and one member's log.
 *
 * Invariant: the keys are those of one revision, with all changes since the compaction point.
 * Invariant: users and roles are the newest known, and never older than the keys.
 * @throws ExportError, DiskError
 */
export function exportShards(options: ExportOptions): Exported {
  using files = new DisposableStack();
  return new Export(options, files).run();
}

class Export {
  readonly #options: ExportOptions;
  readonly #machine: Machine;
  readonly #members: readonly StoppedMember[];
  readonly #control: ControlReplay;
  readonly #ledgers: Ledgers;
  readonly #sources: readonly Source[];

  constructor(options: ExportOptions, files: DisposableStack) {
    const disk = new BlockingDisk(options.disk);
    this.#options = options;
    this.#machine = { ...options, disk };
    const members = options.members.map((dirs, at) => {
      const open = () => new StoppedMember(disk, dirs, `${options.scratchDir}/${at}`);
      return files.use(reading(dirs, open));
    });
    refuseMixed(members);
    this.#members = members;
    const newest = newestOf(members)!;
    refuseDiverged(members, newest);
    const others = members.filter((member) => member !== newest);
    const views = new Map(others.map((member) => [member, this.#committedLedgerOf(member)]));
    const committed = [...views.values()].sort((a, b) => a.revision - b.revision);
    const control = reading(newest, () => new ControlReplay(this.#machine, newest));
    this.#control = files.use(control);
    const entries = splitAtCommit(newest.entries, members);
    committed.push(control.apply(entries.committed));
    this.#sources = members.map((member) => ({
      dataDir: member.dataDir,
      name: this.#nameOf(member.memberId),
      revision: (views.get(member) ?? committed.at(-1)!).revision,
    }));
    const end = control.applyTail(entries.tail);
    const last = newest.end.hasMissedLeader ? committed.at(-1)! : end;
    this.#ledgers = { committed, last, compactRevision: control.records.compactRevision };
  }

  run(): Exported {
    const { last, committed } = this.#ledgers;
    const { ledger } = this.#control.records;
    const { isCommittedOnly } = this.#options;
    const reachOf = (each: Reach) => (isCommittedOnly ? each.committedRevision : each.revision);
    const holders = this.#findHolders();
    const missingShards = [...holders.keys()]
      .filter((group) => holders.get(group)!.length === 0)
      .map((group) => this.#describe(group, "no replica"));
    this.#refuse(missingShards);
    const all = this.#replayGroups(holders);
    const floor = Math.max(FIRST_REVISION, ...all.map((each) => each.compactRevision));
    for (const { group, member } of all.filter((each) => reachOf(each) < floor)) {
      const why = `the replica in ${member.dataDir} ends before the history of other shards begins`;
      missingShards.push(this.#describe(group, why));
    }
    this.#refuse(missingShards);
    const kept = all.filter((each) => reachOf(each) >= floor);
    const top = (isCommittedOnly ? committed.at(-1)! : last).revision;
    const revision = Math.min(top, ...kept.map(reachOf));
    // Without some groups the history has holes, which only a compaction explains.
    const wanted = Math.max(this.#ledgers.compactRevision, ...kept.map((it) => it.compactRevision));
    const compactRevision = missingShards.length > 0 ? revision : Math.min(wanted, revision);
    const endedLeases = this.#write(kept, { last: revision, compactRevision });
    const given = new Set(this.#members.map(({ memberId }) => memberId));
    const absent = this.#control.state.membership.list().filter(({ id }) => !given.has(id));
    const short = kept.filter((each) => reachOf(each) === revision && revision < top);
    return {
      revision,
      missingShards,
      endedLeases,
      skippedGrants: this.#control.skippedGrants,
      committedRevision: Math.min(revision, ...kept.map((each) => each.committedRevision)),
      newestRevision: Math.max(ledger.revision, ...all.map((each) => each.newestRevision)),
      shortShards: short.flatMap(({ group }) => this.#shardsOf(group)).sort((a, b) => a - b),
      absentMembers: absent.map(({ id }) => this.#nameOf(id)),
      uncommittedAuthChanges: this.#control.uncommittedAuthChanges,
      sources: this.#sources,
      rules: ledger.routing.table.rules,
    };
  }

  /** An older ledger still has resolutions that the newest has forgotten. */
  #committedLedgerOf(member: StoppedMember): LedgerView {
    return reading(member, () => {
      using control = new ControlReplay(this.#machine, member);
      return control.apply(splitAtCommit(member.entries, this.#members).committed);
    });
  }

  /** The given replicas of each group. */
  #findHolders(): Map<number, Holder[]> {
    const { all } = this.#control.records.ledger.routing;
    const holders = new Map(all.map((group) => [group, [] as Holder[]]));
    for (const member of this.#members) {
      for (const [group, end] of reading(member, () => member.readEnds())) {
        holders.get(group)?.push({ member, end });
      }
    }
    return holders;
  }

  #replayGroups(holders: ReadonlyMap<number, Holder[]>): Replayed[] {
    const replayed: Replayed[] = [];
    const chosen = new Map(Array.from(holders, ([group, each]) => [group, newestOf(each)]));
    for (const member of new Set([...chosen.values()].flatMap((holder) => holder?.member ?? []))) {
      reading(member, () => {
        for (const log of member.readLogs()) {
          const group = log.group;
          const holder = chosen.get(log.group);
          if (holder?.member !== member) continue;
          this.#options.onProgress("replaying groups", replayed.length, holders.size);
          const replay = new ShardReplay(holder, log, this.#ledgers, this.#machine.hashSeed);
          replayed.push({ ...replay.run(holders.get(group)!), group, member });
          member.databaseOf(group).commit();
        }
      });
    }
    return replayed;
  }

  /** Returns the number of leases that it had to put back. */
  #write(kept: readonly Replayed[], cut: Pick<HistorySource, "last" | "compactRevision">): number {
    const { disk, hashSeed } = this.#machine;
    const { scratchDir, output, newDigest, onProgress } = this.#options;
    const { backend, lessor } = this.#control.state;
    const groups = kept.map(({ group }) => group);
    using spool = new SpooledHistory(disk, `${scratchDir}/history`, {
      compactRevision: cut.compactRevision,
      last: cut.last,
      groups,
    });
    const ended = new Set<bigint>();
    for (const [at, { group, member }] of kept.entries()) {
      onProgress("reading groups", at, kept.length);
      const { backend: file } = member.databaseOf(group);
      const { store } = new GroupKeys(file, inOneGo(indexing(file, hashSeed)));
      spool.add(group, store, ({ isCurrent, value }) => {
        const lease = isCurrent ? decodeKeyValue(value, 0, value.length).lease : 0n;
        if (lease !== 0n && !lessor.has(lease)) ended.add(lease);
      });
    }
    for (const id of ended) writeLease(backend, { id, ttl: TTL_MIN_S, remaining: 0 });
    if (cut.compactRevision > 0) writeCompactionMarks(backend, cut.compactRevision);
    const stream: DatabaseStream = new DatabaseStream((pages) => {
      const bytes = joinBytes(pages);
      if (bytes.length > 0) output.disk.writeSync(output.file, bytes, offset);
      offset += bytes.length;
      return atOnce(undefined);
    });
    let offset = META_PAGES * stream.pageBytes;
    const { value: meta } = stream.write(backend, new DenseHistory(spool)).next();
    assert(typeof meta !== "function", "export: the history has waited");
    output.disk.writeSync(output.file, joinBytes(metaPages(meta)), 0);
    const hashing = (done: number, total: number) => onProgress("hashing", done, total);
    const digest = scanSnapshot({ ...output, newDigest, onProgress: hashing }, offset, null);
    output.disk.writeSync(output.file, digest, offset);
    return ended.size;
  }

  #describe(group: number, why: string): string {
    const names = this.#control.records.placement.holdersOf(group).map((id) => this.#nameOf(id));
    const { first, end } = this.#control.records.ledger.routing.rangeOf(group)!;
    const shards = end - first === 1 ? `shard ${first}` : `shards ${first} to ${end - 1}`;
    return `${shards}, held by ${names.join(", ")}: ${why}`;
  }

  #shardsOf(group: number): number[] {
    const { first, end } = this.#control.records.ledger.routing.rangeOf(group)!;
    return Array.from({ length: end - first }, (_, at) => first + at);
  }

  #nameOf(id: bigint): string {
    return this.#control.state.membership.get(id)?.name || id.toString(16);
  }

  #refuse(missingShards: readonly string[]): void {
    const lacksAll = missingShards.length === this.#control.records.ledger.routing.all.length;
    if (missingShards.length === 0 || (this.#options.allowsMissingShards && !lacksAll)) return;
    const alternative = lacksAll
      ? "Or restore a snapshot."
      : "Or give --allow-missing-shards, to export the other shards only.";
    throw new ExportError(
      `the directories lack ${lacksAll ? "all" : "these"} shards:\n` +
        `  ${missingShards.join("\n  ")}\n` +
        `Add the --data-dir of another member that holds them. ${alternative}`,
    );
  }
}

function refuseMixed(members: readonly StoppedMember[]): void {
  const [first] = members as [StoppedMember];
  const other = members.find(({ clusterId }) => clusterId !== first.clusterId);
  if (other === undefined) return;
  const [a, b] = [first, other].map((it) => `${it.dataDir} to ${it.clusterId.toString(16)}`);
  throw new ExportError(
    `the directories belong to different clusters: ${a}, ${b}. Give those of one cluster.`,
  );
}

/**
 * A cluster that is created again with the same flags has the same ids. Its old directories can
 * break a rule of Raft: the log that wins an election has all committed entries.
 */
function refuseDiverged(members: readonly StoppedMember[], newest: StoppedMember): void {
  const other = members.find(({ end }) => end.committed.index > newest.end.last.index);
  if (other === undefined) return;
  throw new ExportError(
    `${other.dataDir} has committed entries that ${newest.dataDir} lacks, although the log of ` +
      `${newest.dataDir} seems newer. One of them may be from an earlier cluster with the same ` +
      "flags. Leave out the directory that was in use least recently.",
  );
}

/** Fails at a revision that no group has. That shows logs which contradict each other. */
class DenseHistory extends MergedHistory {
  readonly #last: number;
  #seen: number;

  constructor(source: HistorySource) {
    super(source);
    this.#last = source.last;
    this.#seen = Math.max(FIRST_REVISION, source.compactRevision);
  }

  override *next(): Flow<StoredChange | null> {
    const change = yield* super.next();
    const revision = change?.revision ?? this.#last + 1;
    if (revision > this.#seen + 1) {
      throw new ExportError(
        `the directories contradict each other: no shard has revision ${this.#seen + 1}. ` +
          "Give --committed-only, or leave out the directory that was in use least recently.",
      );
    }
    this.#seen = Math.max(this.#seen, revision);
    return change;
  }
}
