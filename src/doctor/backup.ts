// The status key of `skein backup`, and the finding about a backup that has stopped renewing it.

import { type Finding, warning } from "./texts.ts";

/** The default of `skein backup --status-key`. */
export const BACKUP_STATUS_KEY = "/skein/backup/status";
const TARGET_LENGTH_MAX = 300;

/** What `skein backup` reports in its status key. */
export interface BackupStatus {
  /** Everything that was committed before this time is stored. */
  readonly timeMs: number;
  /** After this time, the backup has stopped or is failing. */
  readonly lateAfterMs: number;
  /** Safe to print. */
  readonly target: string;
}

/** Null unless `text` is a status. Any client with write access can put anything in the key. */
export function parseBackupStatus(text: string): BackupStatus | null {
  try {
    const { time, lateAfter, target } = JSON.parse(text);
    const timeMs = Date.parse(time);
    const lateAfterMs = Date.parse(lateAfter);
    if (Number.isNaN(timeMs + lateAfterMs)) return null;
    const printable = `${target}`.slice(0, TARGET_LENGTH_MAX).replace(/\p{C}/gu, "?");
    return { timeMs, lateAfterMs, target: printable };
  } catch {
    return null;
  }
}

/** A warning if the backup is overdue at `nowMs`. */
export function backupFindings(status: BackupStatus, nowMs: number): Finding[] {
  if (nowMs <= status.lateAfterMs) return [];
  const values = { target: status.target, time: new Date(status.timeMs).toISOString() };
  const retire = { words: ["del", BACKUP_STATUS_KEY], needsDecision: true };
  return [warning("backup-overdue", values, retire)];
}
