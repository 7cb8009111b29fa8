/** What `skein backup` reports in its status key. */
import {
  BACKUP_STATUS_KEY,
  type BackupStatus,
  parseBackupStatus,
} from "../../../src/doctor/backup.ts";
import { toText } from "../lib/bytes.ts";
import { get } from "./kv.ts";

/** Null if there is no report. @throws ApiError */
export async function backupStatus(): Promise<BackupStatus | null> {
  const value = (await get(BACKUP_STATUS_KEY))?.value ?? "";
  return parseBackupStatus(toText(value) ?? "");
}
