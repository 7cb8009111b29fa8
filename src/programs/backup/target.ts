/** The variables of a process. */
export type Environment = Readonly<Record<string, string | undefined>>;

/** What a remote target needs from its program. */
export interface TargetOptions {
  readonly env: Environment;
  /** Reports a request that keeps failing, and is being retried. */
  readonly warn?: (message: string) => void;
  /** Ends the retries within a few seconds, but no request. */
  readonly signal?: AbortSignal;
}

/** Where backups are kept: files in the root, and in folders one level below it. */
export interface Target {
  /** The directory or URL, for messages. It contains no credentials. */
  readonly location: string;
  /** Makes the target ready for writing. */
  prepare(): Promise<void>;
  /** The file's bytes; null if it does not exist. */
  get(name: string): Promise<Uint8Array | null>;
  /** Creates or replaces a file atomically. It is durable when the promise resolves. */
  put(name: string, bytes: Uint8Array): Promise<void>;
  /** The names of the folders in the root. */
  folders(): Promise<string[]>;
  /** The files in a folder, as `folder/file`; none if it does not exist. It may omit empty ones. */
  files(folder: string, options?: { readonly includesEmpty: boolean }): Promise<string[]>;
  removeFolder(folder: string): Promise<void>;
}

/** An expected failure of a backup or restore. The message names the file or flag at fault. */
export class BackupError extends Error {
  override readonly name: string = "BackupError";
}

/** The target cannot be used now. Every method of `Target` may reject with it. */
export class TargetError extends BackupError {
  override readonly name = "TargetError";
}

/** A restart makes the target anew, which below an empty mount point is on the wrong disk. */
export const LOST_TARGET_REMEDY =
  "if it is on a mount, mount that again; only if the files are lost, restart skein backup";
