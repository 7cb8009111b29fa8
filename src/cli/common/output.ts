import { write, writeSync } from "node:fs";
import { exitProcess } from "../../platform/node/host.ts";
import { isTerminal } from "../../platform/node/process/stdio.ts";
import { FILE_MODES_WARNING, HAS_FILE_MODES } from "../../platform/node/system.ts";
import { Exit } from "../../base/terminal/exit.ts";

const STDERR = 2;
/** The exit code that shells report when a closed pipe has ended a program: 128 + SIGPIPE. */
const EXIT_PIPE = 141;
/** How soon to try again when a pipe is full and does not block, ms. */
const RETRY_MS = 1;
/** More than this is dropped if the reader takes nothing. It holds thousands of lines. */
const QUEUED_BYTES_MAX = 1024 * 1024;
const SLEEP_CELL = new Int32Array(new SharedArrayBuffer(4));
const LOSS = { isTolerated: false, wasReported: false };

/**
 * From now on, only a closed pipe ends the process. Other failures of standard output lose the
 * text, with one warning. It is for a command whose work is not its output: a script would repeat
 * a write that seems to have failed.
 */
export function tolerateLostOutput(): void {
  LOSS.isTolerated = true;
}

/**
 * Writes all of `bytes` to standard output (1) or error (2) before it returns, so that nothing is
 * lost when the process ends. If that is not possible it ends the process: silently when the reader
 * has closed the pipe, otherwise with the reason. Other failures of standard error lose the text.
 */
export function writeOut(descriptor: number, bytes: Uint8Array): void {
  let rest = bytes;
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(descriptor, rest));
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      // As in Go, a log that cannot be written stops no work.
      if (descriptor === STDERR && code !== "EAGAIN" && code !== "EPIPE") return;
      if (code !== "EAGAIN") return giveUp(error as Error);
      Atomics.wait(SLEEP_CELL, 0, 0, RETRY_MS);
    }
  }
}

/**
 * Like `writeOut`, but another thread waits for a full pipe or a stopped terminal. A failure of
 * standard error only loses the text.
 */
export class QueuedOutput {
  /** Resolves when all that has been queued so far is written. */
  written = Promise.resolve();
  readonly #descriptor: number;
  #queuedBytes = 0;

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  write(bytes: Uint8Array): void {
    if (this.#queuedBytes > QUEUED_BYTES_MAX) return;
    this.#queuedBytes += bytes.length;
    this.written = this.written.then(() => new Promise((done) => this.#send(bytes, done)));
  }

  #send(bytes: Uint8Array, done: () => void): void {
    write(this.#descriptor, bytes, (error, count) => {
      if (error?.code === "EAGAIN") return void setTimeout(() => this.#send(bytes, done), RETRY_MS);
      if (error !== null && this.#descriptor !== STDERR) giveUp(error);
      const rest = bytes.subarray(error === null ? count : bytes.length);
      this.#queuedBytes -= bytes.length - rest.length;
      return rest.length > 0 ? this.#send(rest, done) : done();
    });
  }
}

/** Returns the function that a tool calls when it creates a file. It warns at most once. */
export function fileModeWarner(): () => void {
  let isDue = !HAS_FILE_MODES;
  return () => {
    if (isDue) writeOut(STDERR, Buffer.from(`Warning: ${FILE_MODES_WARNING}\n`));
    isDue = false;
  };
}

/** True if standard error is a terminal that understands cursor movements. */
export function stderrIsTerminal(): boolean {
  return process.env["TERM"] !== "dumb" && isTerminal(STDERR);
}

/** Returns only if the loss of the text is tolerated. */
function giveUp({ code, message }: NodeJS.ErrnoException): void {
  if (code === "EPIPE") exitProcess(EXIT_PIPE);
  if (LOSS.wasReported) return;
  LOSS.wasReported = true;
  const level = LOSS.isTolerated ? "Warning" : "Error";
  writeOut(STDERR, Buffer.from(`${level}: the output cannot be written: ${message}\n`));
  if (!LOSS.isTolerated) exitProcess(Exit.error);
}
