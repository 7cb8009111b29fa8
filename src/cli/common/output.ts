import { writeSync } from "node:fs";
import { exitProcess } from "../../platform/node/host.ts";
import { FILE_MODES_WARNING, HAS_FILE_MODES } from "../../platform/node/system.ts";
import { Exit } from "../../base/terminal/exit.ts";

const STDERR = 2;
/** The exit code that shells report when a closed pipe has ended a program: 128 + SIGPIPE. */
const EXIT_PIPE = 141;
/** How soon to try again when a pipe is full and does not block, ms. */
const RETRY_MS = 1;
const SLEEP_CELL = new Int32Array(new SharedArrayBuffer(4));

/**
 * Writes all of `bytes` to standard output (1) or error (2) before it returns, so that nothing is
 * lost when the process ends. If that is not possible it ends the process: silently when the reader
 * has closed the pipe, otherwise with the reason.
 */
export function writeOut(descriptor: number, bytes: Uint8Array): void {
  let rest = bytes;
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(descriptor, rest));
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      if (code === "EPIPE") exitProcess(EXIT_PIPE);
      if (code !== "EAGAIN") giveUp(descriptor, (error as Error).message);
      Atomics.wait(SLEEP_CELL, 0, 0, RETRY_MS);
    }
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
  return process.env["TERM"] !== "dumb" && process.getBuiltinModule("node:tty").isatty(STDERR);
}

function giveUp(descriptor: number, reason: string): never {
  if (descriptor !== STDERR) {
    writeOut(STDERR, Buffer.from(`Error: the output cannot be written: ${reason}\n`));
  }
  exitProcess(Exit.error);
}
