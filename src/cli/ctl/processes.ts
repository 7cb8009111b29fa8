import { accessSync, constants, statSync } from "node:fs";
import { getSystemErrorMessage } from "node:util";
import { endBySignal } from "../../platform/node/host.ts";
import { bindLibc } from "../../platform/node/libc.ts";
import { reportEverySignal } from "../../platform/node/process/child-signals.ts";
import { keepingStdioFlags } from "../../platform/node/process/stdio.ts";
import { endProcessTree } from "../../platform/node/process/tree.ts";
import { HAS_SIGNALS, USER_SHELL } from "../../platform/node/system.ts";
import { goQuote } from "../../base/go/go-text.ts";
import { exactText, fromByteString, toByteString } from "../../base/text.ts";
import { CHILD_VARIABLE, DUPLICATE_SIGNAL_MS, rawEnvironment } from "../common/process-one.ts";
import { isIgnored } from "../common/start.ts";
import type { ProgramEnd } from "./io.ts";

/** Exit code for a program that cannot be started, as for any error of a Go program. */
const EXIT_NOT_RUN = 1;
/**
 * Exit code for a program that a signal has ended: Go uses -1, of which the system keeps 8 bits.
 */
const EXIT_SIGNALLED = 255;
/** A shell shows this exit code for an etcdctl that SIGHUP has ended. */
const HUNG_UP: ProgramEnd = { exitCode: 129, error: "the program was ended after a hangup" };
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
/** The signals that end a Go program, and that a process can catch, except SIGHUP. */
const ENDING_SIGNALS = "INT QUIT ILL TRAP ABRT BUS FPE SEGV TERM STKFLT SYS BREAK"
  .split(" ")
  .map((name) => `SIG${name}` as NodeJS.Signals);
/** The signals with which a terminal suspends a process group. */
const SUSPENDING_SIGNALS = ["SIGTSTP", "SIGTTIN", "SIGTTOU"] as const;
/** How long a job stays suspended, ms. A job that reads the terminal is soon suspended again. */
const SUSPENDED_MS = 200;
/** Linux's numbers. Node can neither listen for a real-time signal nor ignore a signal. */
const LINUX = { SIG_IGN: 1n, SIGTTOU: 22, SIGRTMIN: 34, SIGRTMAX: 64 };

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
  const text = SIGNAL_TEXTS[signal!] ?? (signal!.startsWith("SIG") ? signal : `signal ${signal}`);
  return { exitCode: EXIT_SIGNALLED, error: `signal: ${text}` };
}

/** True if the system would find an executable file for the command `name`. */
function isExecutable(name: string): boolean {
  const folders = (process.env["PATH"] ?? "/usr/bin:/bin").split(":");
  const files = name.includes("/") ? [name] : folders.map((folder) => `${folder || "."}/${name}`);
  return files.some((file) => {
    try {
      accessSync(file, constants.X_OK);
      return statSync(file).isFile();
    } catch {
      return false;
    }
  });
}

/**
 * Node gives a child the default action for each signal, so only `nohup` can pass on that SIGHUP is
 * ignored. A command that cannot start is left as it is, to fail with its own error.
 */
function inheritingHangUp(command: string[]): string[] {
  if (!HAS_SIGNALS || !isIgnored("SIGHUP") || !isExecutable(command[0]!)) return command;
  const nohup = ["/usr/bin/nohup", "/bin/nohup", "nohup"].find(isExecutable);
  return nohup === undefined ? command : [nohup, ...command];
}

/**
 * Node passes only UTF-8 to a child. So a variable with other bytes travels in octal escapes, and a
 * shell restores it. Returns the command and its environment.
 */
function withRawVariables(
  command: string[],
  settings: Readonly<Record<string, string>>,
): { command: string[]; env: NodeJS.ProcessEnv } {
  const env = { ...process.env };
  const octal = (byte: string): string => `\\${byte.charCodeAt(0).toString(8).padStart(3, "0")}`;
  let script = "";
  for (const [name, bytes] of Object.entries(rawEnvironment())) {
    if (exactText(bytes) !== null || name in settings || !/^[a-z_]\w*$/iu.test(name)) continue;
    env[name] = bytes.replace(/\W/gu, octal);
    // The last letter keeps the shell from removing newlines at the end.
    script += `${name}=$(printf "\${${name}}x"); ${name}=\${${name}%x}; `;
  }
  if (script === "" || ![command[0]!, "/bin/sh"].every(isExecutable))
    return { command, env: process.env };
  return { command: ["/bin/sh", "-c", `${script}exec "$@"`, "sh", ...command], env };
}

/** See `Io.runProgram`. The program has been started when this function returns. */
export async function runProgram(
  words: readonly string[],
  env: Readonly<Record<string, string>>,
  stop?: AbortSignal,
): Promise<ProgramEnd> {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const [name = "", ...rest] = words;
  const start = withRawVariables(inheritingHangUp([name, ...rest].map(fromByteString)), env);
  const [program, ...args] = start.command;
  const settings = Object.entries(env).map(([key, value]) => [key, fromByteString(value)]);
  return new Promise((resolve) => {
    const fail = (error: unknown): void => {
      const end = startFailure(name, error as NodeJS.ErrnoException);
      resolve(USER_SHELL === "cmd" ? { ...end, error: end.error + BATCH_FILE_HINT } : end);
    };
    try {
      const child = keepingStdioFlags(() =>
        spawn(program!, args, {
          env: {
            ...start.env,
            ...(Object.fromEntries(settings) as Record<string, string>),
            [CHILD_VARIABLE]: undefined,
          },
          stdio: ["ignore", "inherit", "inherit"],
        }),
      );
      child.on("error", fail);
      if (child.pid === undefined) return;
      reportEverySignal(child);
      const variables = settings.map((setting) => setting.join("="));
      let treeEnded = Promise.resolve();
      const endTree = (): void => void (treeEnded = endProcessTree(child.pid!, variables));
      stop?.addEventListener("abort", endTree);
      child.on("close", (exitCode, signal) => {
        stop?.removeEventListener("abort", endTree);
        resolve(treeEnded.then(() => endOf(exitCode, signal)));
      });
    } catch (error) {
      // Some failures to start are thrown, for example when the environment is too large.
      fail(error);
    }
  });
}

/** How skeinctl reacts to signals. */
export class Signals {
  readonly #warn: (text: string) => void;
  readonly #interrupt = new AbortController();
  #interruptedMs = 0;
  #hasJob = false;
  #resumeTimer: NodeJS.Timeout | undefined;

  constructor(warn: (text: string) => void) {
    this.#warn = warn;
  }

  /** See `Io.interruption`. */
  interruption(signals: readonly string[] = ["SIGINT", "SIGTERM"]): AbortSignal {
    for (const signal of signals) process.off(signal, this.#onEnd).on(signal, this.#onEnd);
    return this.#interrupt.signal;
  }

  /**
   * Runs the job of a lock. Until it has ended, no signal ends or suspends this process. The job
   * gets a signal that aborts with `stop`, and at a hangup unless that is ignored.
   */
  async outlast(
    job: (stop: AbortSignal) => Promise<ProgramEnd>,
    stop = new AbortController().signal,
  ): Promise<ProgramEnd> {
    const hangup = new AbortController();
    if (!isIgnored("SIGHUP")) process.on("SIGHUP", () => hangup.abort());
    this.interruption(ENDING_SIGNALS);
    for (const signal of SUSPENDING_SIGNALS) process.on(signal, this.#onSuspend);
    this.#hasJob = true;
    const running = job(AbortSignal.any([stop, hangup.signal]));
    // Only now, because the job would inherit this.
    ignoreSignals(LINUX.SIGRTMIN, LINUX.SIGRTMAX);
    const end = await running;
    this.#hasJob = false;
    for (const signal of SUSPENDING_SIGNALS) process.off(signal, this.#onSuspend);
    return hangup.signal.aborted ? HUNG_UP : end;
  }

  readonly #onEnd = (signal: NodeJS.Signals): void => {
    if (!this.#interrupt.signal.aborted) this.#interruptedMs = performance.now();
    if (performance.now() - this.#interruptedMs < DUPLICATE_SIGNAL_MS) this.#interrupt.abort();
    else if (this.#hasJob) this.#warn("holding the lock until the program ends; end the program");
    else endBySignal(signal);
  };

  /** A terminal has suspended the job too. Its shell waits for us, so we must resume the job. */
  readonly #onSuspend = (signal: NodeJS.Signals): void => {
    // A write from the background would otherwise raise this signal again and again.
    if (signal === "SIGTTOU") ignoreSignals(LINUX.SIGTTOU, LINUX.SIGTTOU);
    if (this.#resumeTimer === undefined) this.#warn("not suspending, as the lock would expire");
    this.#resumeTimer ??= setTimeout(() => process.kill(0, "SIGCONT"), SUSPENDED_MS);
    this.#resumeTimer.refresh();
  };
}

/** Ignores the signals with the numbers `first` to `last`, if this Node can call the C library. */
function ignoreSignals(first: number, last: number): void {
  const libc = bindLibc("signal");
  for (let signal = first; signal <= last; signal += 1) libc?.signal(signal, LINUX.SIG_IGN);
}
