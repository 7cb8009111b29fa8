// The catalog says which files a target must have, and what can be restored from them.

import { randomBytes } from "node:crypto";

/** The content of the file `catalog`, as JSON. */
export interface Catalog {
  /** Identifies the process that writes to the target. */
  readonly writer: string;
  /** The oldest first. */
  readonly backups: readonly Backup[];
}

/**
 * One snapshot, and the changes after it without a gap. It needs no file outside its folder.
 *
 * Invariant: a file is durable before a `Backup` counts it, and never changes afterwards.
 */
export interface Backup {
  /** Also the name of its folder. */
  readonly id: string;
  /** In hexadecimal. */
  readonly clusterId: string;
  /** The id of the first backup of its history, which may have expired; see `link`. */
  history: string;
  /** The id of the first backup that it is proven to continue. Older catalogs have none. */
  chain?: string;
  /** The id of a backup after a gap, whose keys show that it has the same history. */
  continuedBy?: string;
  /**
   * True once the keys after a gap have failed to show that. It is final, because a later backup
   * could have overwritten the keys that differ.
   */
  endsHistory?: boolean;
  /** A catalog in which this is not true is from before format version 1, and is refused. */
  readonly hasChanges: true;
  /**
   * True if the changes are from a watch, as for etcd. etcd does not tell the revision of a
   * snapshot, so `start` is an upper bound, and `end` begins at a lower one.
   */
  readonly isWatched?: boolean;
  /** True if the changes are those of a sharded cluster. Its `hashes` are from Shards.KeyHash. */
  readonly isSharded?: boolean;
  /** True if the previous backup could not be continued. */
  readonly followsGap: boolean;
  /** The state in the snapshot. */
  readonly start: Point;
  /** The state after the last stored change. */
  end: Point;
  snapshotFiles: number;
  /** The size of the database, without its SHA-256. */
  databaseBytes: number;
  /** Each process numbers its own files of changes, so that it overwrites no other's. */
  readonly runs: { readonly id: string; files: number }[];
  storedBytes: number;
  /** What the cluster reported, for `backup verify`. */
  hashes: readonly SourceHash[];
}

/** What each file of changes records about its backup. The size lacks that of the file itself. */
export type BackupState = Pick<Backup, "end" | "hashes" | "storedBytes">;

/** A revision, and the digest of all events from the beginning of the watch up to it. */
export type HistoryMark = readonly [revision: number, digest: number];

/** Identifies the history of a watch up to a point. */
export interface WatchProof {
  /** The digest of all keys, with their values, revisions, versions and leases. */
  readonly keys: number;
  /** Some recent revisions, in ascending order. The last one is the point's. */
  readonly marks: readonly HistoryMark[];
}

/** The last entry with a request at or before a point. Its checksum is 0 if none is known. */
export type Anchor = Pick<Point, "index" | "term" | "checksum">;

/** Whether a cluster has the history of a backup. It is `unknown` if the log is gone. */
export type Relation = "same" | "other" | "unknown";

/** A state of the cluster. Times are in ms since the Unix epoch. */
export interface Point {
  /** With `term` and `checksum`, the position in the log. For a watch, it is the revision. */
  readonly index: number;
  readonly term: number;
  readonly checksum: number;
  /** Identifies the history. If it is absent, the position is the anchor. */
  readonly anchor?: Anchor;
  /** Only for a watch. It is absent if a compaction came before the keys had been read. */
  readonly proof?: WatchProof | undefined;
  /** A lower bound while the stream catches up; otherwise exact. */
  readonly revision: number;
  /** The state has no change that was committed after this time. */
  readonly timeMs: number;
  /** The state has every change that was committed before this time. */
  readonly completeMs: number;
}

/** A result of HashKV or of Shards.KeyHash. */
export interface SourceHash {
  readonly revision: number;
  readonly compactRevision: number;
  readonly hash: number;
}

/** Matches the ids of backups. Other folders in a target are not ours. */
export const BACKUP_ID = /^\d{8}T\d{6}Z-[0-9a-f]{8}$/;

/** Clocks may differ by this much. It is also the age that a healthy backup may have. */
const CLOCK_SKEW_MAX_MS = 120_000;

/** True if `timeMs` is so far after `laterMs`, which should follow it, that a clock was wrong. */
export function isAhead(timeMs: number, laterMs: number): boolean {
  return timeMs - laterMs > CLOCK_SKEW_MAX_MS;
}

/** The latest of the times in a backup's entry. */
export function latestMs({ start, end }: Backup): number {
  return Math.max(start.completeMs, end.completeMs, end.timeMs);
}

/** Eight random hexadecimal digits. */
export function randomId(): string {
  return randomBytes(4).toString("hex");
}

/** A new id such as `20260102T030405Z-0a1b2c3d`. */
export function newBackupId(timeMs: number): string {
  return `${new Date(timeMs).toISOString().replaceAll(/[-:]|\.\d+/g, "")}-${randomId()}`;
}

/** The file with the `Backup` as it was before any change. Only a lost catalog needs it. */
export function manifestFile({ id }: Pick<Backup, "id">): string {
  return `${id}/manifest`;
}

/** The name of a part of the snapshot, counted from 1. */
export function snapshotFile({ id }: Backup, number: number): string {
  return `${id}/snapshot-${String(number).padStart(6, "0")}`;
}

/** The name of a file of changes, counted from 1 in each run. */
export function changesFile({ id }: Backup, runId: string, number: number): string {
  return `${id}/changes-${runId}-${String(number).padStart(8, "0")}`;
}

/** True for the names above, also with the suffix of a temporary file. */
export function isBackupFile(name: string): boolean {
  return /\/(?:manifest|snapshot-\d{6,}|changes-\w+-\d{8,})(?:\.\w+\.tmp)?$/u.test(name);
}

/** The parts of the snapshot, in order. */
export function snapshotFiles(backup: Backup): string[] {
  return Array.from({ length: backup.snapshotFiles }, (_, at) => snapshotFile(backup, at + 1));
}

/** The files of changes, in order. */
export function changesFiles(backup: Backup): string[] {
  return backup.runs.flatMap(({ id, files }) =>
    Array.from({ length: files }, (_, at) => changesFile(backup, id, at + 1)),
  );
}

/** True if `next` does not continue `previous`. */
export function hasGap(previous: Backup, next: Backup): boolean {
  return next.followsGap || previous.history !== next.history || !reaches(previous, next);
}

/** True if `previous` has the changes up to the snapshot of `next`. */
function reaches(previous: Backup, next: Backup): boolean {
  const unit = previous.isWatched || next.isWatched ? "revision" : "index";
  return previous.end[unit] >= next.start[unit];
}

/**
 * Records how `next` relates to the backup before it. In another history, the same revision can
 * mean a different state. Only neighbours show that, so it is decided before retention removes any.
 */
export function link(next: Backup, previous: Backup, relation: Relation): void {
  next.history = relation === "other" ? next.id : previous.history;
  next.chain = relation === "same" ? chainOf(previous) : next.id;
}

/** Equal for two backups only if the later one is proven to continue the earlier one. */
export function chainOf({ chain, history }: Backup): string {
  return chain ?? history;
}

/** The backups before the history that `backup` belongs to, the oldest first. */
export function beforeHistoryOf(backups: readonly Backup[], backup: Backup): Backup[] {
  return backups.slice(
    0,
    backups.findIndex(({ history }) => history === backup.history),
  );
}

/**
 * The backups that are needed to restore any time from `sinceMs` on, and each one that its
 * successor is not proven to continue. A cluster that has lost its data is backed up like any
 * other, which must not displace the backups of that data.
 */
export function retained(backups: readonly Backup[], sinceMs: number): Backup[] {
  return backups.filter((each, at) => {
    const next = backups[at + 1];
    if (next === undefined || !isOutdated(each, next, sinceMs)) return true;
    return chainOf(each) !== chainOf(next) && each.continuedBy !== next.id;
  });
}

/** True if no time from `sinceMs` on needs `backup`, provided that `next` continues it. */
export function isOutdated(backup: Backup, next: Backup, sinceMs: number): boolean {
  // A snapshot that was taken with a slow clock looks old, and must not displace a recent one.
  return backup.start.completeMs <= sinceMs && next.start.completeMs <= sinceMs;
}
