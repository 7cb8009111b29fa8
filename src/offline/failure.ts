import { trimAsciiEnd } from "../base/text.ts";
import { DamagedStoreError } from "../state/mvcc/store/restore.ts";
import { DiskError } from "../platform/disk.ts";
import { BoltError } from "../storage/bolt/pages/error.ts";
import { DAMAGED_FILE_REMEDY } from "../storage/damage-remedy.ts";
import { DamagedDatabaseError } from "../storage/restore/defragment.ts";
import { SnapshotFileError } from "../storage/restore/snapshot-file.ts";
import { SchemaError } from "../storage/schema/error.ts";
import { WalError } from "../storage/wal/wal.ts";
import { BackupError } from "../programs/backup/target.ts";
import { Exit, ToolError } from "../base/terminal/exit.ts";
import { EncryptionError } from "../storage/encryption/directory.ts";

/** Go's texts for errors of the system. */
const SYSTEM_TEXTS: Readonly<Record<string, string>> = {
  EACCES: "permission denied",
  EEXIST: "file exists",
  EFTYPE: "not a regular file",
  EIO: "input/output error",
  EISDIR: "is a directory",
  ELOOP: "too many levels of symbolic links",
  ENOENT: "no such file or directory",
  ENOKEY: "required key not available",
  ENOSPC: "no space left on device",
  ENOTDIR: "not a directory",
  EPERM: "operation not permitted",
  EROFS: "read-only file system",
};

/** What to do about a snapshot that cannot be read. */
const TAKE_ANOTHER = "Use another snapshot; `skeinutl check` lists what is wrong with this one.";

/** Ends the error about a damaged file. */
export const DAMAGE_REMEDY =
  "To read what is intact, add --allow-damaged to skeinctl --snapshot FILE or to undo --from FILE.";

/** An expected failure with its exit code. @throws `error` itself if it is a bug. */
export function toolErrorOf(error: unknown): ToolError {
  if (error instanceof ToolError) return error;
  const text = failureText(error);
  if (text === null) throw error;
  return new ToolError(Exit.error, text);
}

/**
 * The text for an expected failure, which begins as etcd's; null for anything else, which is a bug.
 */
function failureText(error: unknown): string | null {
  if (error instanceof DiskError) return diskText(error);
  if (error instanceof EncryptionError) return `${error.message}. ${error.remedy}`;
  if (error instanceof BoltError) {
    if (error.code === "locked") return error.message;
    return `${trimAsciiEnd(error.message.slice(0, -error.remedy.length))} ${TAKE_ANOTHER}`;
  }
  if (error instanceof SchemaError) return error.message.replace(DAMAGED_FILE_REMEDY, TAKE_ANOTHER);
  const isOurs =
    error instanceof BackupError ||
    error instanceof SnapshotFileError ||
    error instanceof WalError ||
    error instanceof DamagedStoreError ||
    error instanceof DamagedDatabaseError;
  return isOurs ? error.message : null;
}

/** The error as Go prints it: `open /x: no such file or directory`. */
function diskText({ code, message }: DiskError): string {
  const text = SYSTEM_TEXTS[code];
  return text === undefined ? message : `${message.slice(0, -code.length)}${text}`;
}
