import { getSystemErrorMessage } from "node:util";
import { USER_SHELL } from "../../platform/node/system.ts";
import { goQuote } from "../../base/go/go-text.ts";
import { fromByteString, toByteString } from "../../base/text.ts";
import type { ProgramEnd } from "./io.ts";

/** Exit code for a program that cannot be started, as for any error of a Go program. */
const EXIT_NOT_RUN = 1;
/**
 * Exit code for a program that a signal has ended: Go uses -1, of which the system keeps 8 bits.
 */
const EXIT_SIGNALLED = 255;
/** Go's names of the signals. */
const SIGNAL_TEXTS: Readonly<Record<string, string>> = {
  SIGABRT: "aborted",
  SIGALRM: "alarm clock",
  SIGBUS: "bus error",
  SIGFPE: "floating point exception",
  SIGHUP: "hangup",
  SIGILL: "illegal instruction",
  SIGINT: "interrupt",
  SIGKILL: "killed",
  SIGPIPE: "broken pipe",
  SIGQUIT: "quit",
  SIGSEGV: "segmentation fault",
  SIGTERM: "terminated",
  SIGUSR1: "user defined signal 1",
  SIGUSR2: "user defined signal 2",
};
/**
 * A second signal within this time counts as the same one, ms: a terminal and another program may
 * both send it.
 */
const DUPLICATE_SIGNAL_MS = 500;

/** Node starts no batch file by itself, because cmd.exe would interpret its arguments. */
const BATCH_FILE_HINT = "; to run npm or another .cmd file, put cmd /c before it";

function startFailure(name: string, error: NodeJS.ErrnoException): ProgramEnd {
  const { code, errno } = error;
  if (code === "ENOENT" && !name.includes("/")) {
    const text = `exec: ${goQuote(name)}: executable file not found in $PATH`;
    return { exitCode: EXIT_NOT_RUN, error: text };
  }
  // Go looks for this name in the path, though it has a slash.
  if (name === "/") return { exitCode: EXIT_NOT_RUN, error: 'exec: "/": is a directory' };
  const reason = errno === undefined ? toByteString(error.message) : getSystemErrorMessage(errno);
  return { exitCode: EXIT_NOT_RUN, error: `fork/exec ${name}: ${reason}` };
}

function endOf(exitCode: number | null, signal: string | null): ProgramEnd {
  if (exitCode === 0) return { exitCode, error: "" };
  if (exitCode !== null) return { exitCode, error: `exit status ${exitCode}` };
  return { exitCode: EXIT_SIGNALLED, error: `signal: ${SIGNAL_TEXTS[signal ?? ""] ?? signal}` };
}

/** See `Io.runProgram`. */
export async function runProgram(
  words: readonly string[],
  env: Readonly<Record<string, string>>,
): Promise<ProgramEnd> {
  const { spawn } = await import("node:child_process");
  const [name = "", ...args] = words;
  const settings = Object.entries(env).map(([key, value]) => [key, fromByteString(value)]);
  return new Promise((resolve) => {
    const fail = (error: unknown): void => {
      const end = startFailure(name, error as NodeJS.ErrnoException);
      resolve(USER_SHELL === "cmd" ? { ...end, error: end.error + BATCH_FILE_HINT } : end);
    };
    try {
      const child = spawn(fromByteString(name), args.map(fromByteString), {
        env: { ...process.env, ...(Object.fromEntries(settings) as Record<string, string>) },
        stdio: ["ignore", "inherit", "inherit"],
      });
      child.on("error", fail);
      child.on("close", (exitCode, signal) => resolve(endOf(exitCode, signal)));
    } catch (error) {
      // Some failures to start are thrown, for example when the environment is too large.
      fail(error);
    }
  });
}

/** See `Io.interruption`. */
export function interruption(): AbortSignal {
  const interrupt = new AbortController();
  let interruptedMs = 0;
  const onSignal = (signal: NodeJS.Signals): void => {
    if (!interrupt.signal.aborted) {
      interruptedMs = performance.now();
      interrupt.abort();
      return;
    }
    if (performance.now() - interruptedMs < DUPLICATE_SIGNAL_MS) return;
    process.off("SIGINT", onSignal);
    process.off("SIGTERM", onSignal);
    process.kill(process.pid, signal);
  };
  process.on("SIGINT", onSignal);
  process.on("SIGTERM", onSignal);
  return interrupt.signal;
}
