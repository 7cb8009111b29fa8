// The output of the server log and the audit log. It is not `rotating-file-stream`, because that
// ignores short writes, stops for good at the first error, and has no age limit for backups.

import fs from "node:fs";
import path from "node:path";
import { promisify } from "node:util";
import type { LogFile, LogRotation } from "../log-file.ts";
import { RETRY_MS } from "../sched/retry.ts";
import { LogBackups } from "./log-backups.ts";
import { monotonicMs, setTimeout } from "../../base/node/real-time.ts";

const OWNER_ONLY = 0o600;
const NEWLINE = 0x0a;
const NO_BYTES = new Uint8Array(0);
/** Non-blocking, because a thread that waits on a full pipe keeps the process from exiting. */
const APPEND =
  fs.constants.O_WRONLY | fs.constants.O_APPEND | fs.constants.O_CREAT | fs.constants.O_NONBLOCK;

/** The state of a file that is rotated. */
interface Rotating {
  readonly file: string;
  readonly mode: number;
  readonly maxSizeBytes: number;
  readonly backups: LogBackups;
  sizeBytes: number;
}

/**
 * Opens `file` for appending. Creates it with mode 0600, and its directory, if they are missing.
 * Pipes, devices and symbolic links (such as /dev/stdout) are not rotated.
 * @throws Error if the file cannot be opened.
 */
export function openLogFile(file: string, rotation: LogRotation): NodeLogFile {
  fs.mkdirSync(path.dirname(file), { recursive: true });
  const fd = fs.openSync(file, APPEND, OWNER_ONLY);
  if (!fs.lstatSync(file).isFile()) return new NodeLogFile(fd);
  endTornLine(file, fd);
  const { maxSizeBytes } = rotation;
  if (maxSizeBytes === 0) return new NodeLogFile(fd);
  const { mode, size } = fs.fstatSync(fd);
  const backups = new LogBackups(file, rotation);
  return new NodeLogFile(fd, { file, mode, maxSizeBytes, backups, sizeBytes: size });
}

/** A crash may have left half a line, which must not spoil the next one. */
function endTornLine(file: string, fd: number): void {
  const { size } = fs.fstatSync(fd);
  if (size === 0) return;
  let reader = -1;
  try {
    const last = new Uint8Array(1);
    reader = fs.openSync(file, "r");
    fs.readSync(reader, last, 0, 1, size - 1);
    if (last[0] !== NEWLINE) fs.writeSync(fd, "\n");
  } catch {
    // A write-only file or a full disk must not prevent the start.
  } finally {
    if (reader >= 0) fs.closeSync(reader);
  }
}

/** Writes to a file descriptor through Node's thread pool. */
export class NodeLogFile implements LogFile {
  #fd: number;
  readonly #rotating: Rotating | null;
  /** The rest of the current write. The thread pool has its first `#inFlightBytes`. */
  #unwritten: Uint8Array = NO_BYTES;
  #inFlightBytes = 0;
  #writing: Promise<void> = Promise.resolve();
  #isClosed = false;

  constructor(fd: number, rotating: Rotating | null = null) {
    this.#fd = fd;
    this.#rotating = rotating;
  }

  write(bytes: Uint8Array, done: (error: Error | null, unwritten: Uint8Array) => void): void {
    this.#unwritten = bytes;
    const finish = (error: Error | null): void => {
      const unwritten = this.#unwritten;
      this.#unwritten = NO_BYTES;
      done(error, unwritten);
    };
    this.#writing = this.#writeAll().then(() => finish(null), finish);
  }

  /** For a process that is crashing: writes with blocking calls, for at most `timeoutMs`. */
  writeSync(bytes: Uint8Array, timeoutMs: number): void {
    let rest = Buffer.concat([this.#unwritten.subarray(this.#inFlightBytes), bytes]);
    this.#unwritten = NO_BYTES;
    const untilMs = monotonicMs() + timeoutMs;
    while (rest.length > 0 && monotonicMs() < untilMs) {
      try {
        rest = rest.subarray(fs.writeSync(this.#fd, rest));
      } catch (error) {
        if (!isBusy(error)) return;
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, RETRY_MS.unavailable);
      }
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    // Otherwise a queued write could reach another file that reuses the descriptor.
    await this.#writing;
    // The standard outputs belong to the process.
    if (this.#fd > 2) {
      await new Promise((resolve) => fs.fdatasync(this.#fd, () => fs.close(this.#fd, resolve)));
    }
    await this.#rotating?.backups.cleaned;
  }

  async #writeAll(): Promise<void> {
    while (this.#unwritten.length > 0) {
      if (this.#isClosed) throw new Error("the log file is closed");
      const length = this.#fittingBytes();
      if (length === 0) await this.#rotate(this.#rotating!);
      else if (!(await this.#tryWrite(length))) {
        await new Promise<void>((resolve) => setTimeout(resolve, RETRY_MS.unavailable));
      }
    }
  }

  /** Returns false if the output is a full pipe. */
  async #tryWrite(length: number): Promise<boolean> {
    this.#inFlightBytes = length;
    try {
      const written = await new Promise<number>((resolve, reject) => {
        fs.write(this.#fd, this.#unwritten, 0, length, (error, count) =>
          error === null ? resolve(count) : reject(error),
        );
      });
      this.#unwritten = this.#unwritten.subarray(written);
      if (this.#rotating !== null) this.#rotating.sizeBytes += written;
      return true;
    } catch (error) {
      if (isBusy(error)) return false;
      throw error;
    } finally {
      this.#inFlightBytes = 0;
    }
  }

  /** The size of the whole lines that fit. An empty file takes one line of any size. */
  #fittingBytes(): number {
    const bytes = this.#unwritten;
    if (this.#rotating === null) return bytes.length;
    const { maxSizeBytes, sizeBytes } = this.#rotating;
    const freeBytes = Math.max(0, maxSizeBytes - sizeBytes);
    if (bytes.length <= freeBytes) return bytes.length;
    const length = bytes.subarray(0, freeBytes).lastIndexOf(NEWLINE) + 1;
    if (length > 0 || sizeBytes > 0) return length;
    return bytes.indexOf(NEWLINE) + 1 || bytes.length;
  }

  /** If either step fails, the next write repeats both. */
  async #rotate(rotating: Rotating): Promise<void> {
    const old = this.#fd;
    await rotating.backups.add();
    this.#fd = await promisify(fs.open)(rotating.file, APPEND, rotating.mode);
    rotating.sizeBytes = 0;
    fs.close(old, () => {});
  }
}

function isBusy(error: unknown): boolean {
  return (error as NodeJS.ErrnoException).code === "EAGAIN";
}
