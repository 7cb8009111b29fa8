/** When a log file is replaced by a new one, and what happens to the old files (backups). */
export interface LogRotation {
  /** The file is rotated before it exceeds this size. 0: never. */
  readonly maxSizeBytes: number;
  /** The number of backups to keep. 0: all. */
  readonly maxBackups: number;
  /** Older backups are deleted at startup and at each rotation. 0: no limit. */
  readonly maxAgeMs: number;
  /** Whether backups are compressed with gzip. */
  readonly compress: boolean;
  /** Whether the names of backups use local time instead of UTC. */
  readonly localTime: boolean;
}

/** An append-only file of text lines. A stalled file delays neither the event loop nor the WAL. */
export interface LogFile {
  /**
   * Appends `bytes`, one write at a time. `done` is called later, or never if the file stalls.
   * After an error, `unwritten` is the tail of `bytes` that the file does not have.
   */
  write(bytes: Uint8Array, done: (error: Error | null, unwritten: Uint8Array) => void): void;
  /** Abandons a stalled write, syncs and closes. Never rejects, but may stall like a write. */
  close(): Promise<void>;
}
