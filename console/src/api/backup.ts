/** What `skein backup` reports in its status key. */
import { toText } from "../lib/bytes.ts";
import { get } from "./kv.ts";

const STATUS_KEY = "/skein/backup/status";

export interface BackupStatus {
  /** Everything that was committed before this time is stored. */
  readonly timeMs: number;
  /** After this time, the backup has stopped or is failing. */
  readonly lateAfterMs: number;
  readonly target: string;
}

/** Null if there is no report. @throws ApiError */
export async function backupStatus(): Promise<BackupStatus | null> {
  const value = (await get(STATUS_KEY))?.value ?? "";
  try {
    const { time, lateAfter, target } = JSON.parse(toText(value) ?? "");
    const timeMs = Date.parse(time);
    const lateAfterMs = Date.parse(lateAfter);
    return Number.isNaN(timeMs + lateAfterMs) ? null : { timeMs, lateAfterMs, target: `${target}` };
  } catch {
    // Any client with write access can put anything there.
    return null;
  }
}
