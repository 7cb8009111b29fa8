// The kernel does not end process 1 of a container for a signal: it drops every signal that has no
// handler. This file lets our programs end there as they do elsewhere.

import { readFileSync } from "node:fs";
import { bufferText, toByteString } from "../../base/text.ts";
import { endBySignal, exitProcess } from "../../platform/node/host.ts";
import { keepingStdioFlags } from "../../platform/node/process/stdio.ts";

/** The signals with which people and supervisors end a process, and their numbers in POSIX. */
const ENDING_SIGNALS = { SIGHUP: 1, SIGINT: 2, SIGQUIT: 3, SIGTERM: 15 } as const;
type EndingSignal = keyof typeof ENDING_SIGNALS;
const SIGNAL_NAMES = Object.keys(ENDING_SIGNALS) as EndingSignal[];
/**
 * A second signal within this time counts as the same one, ms: a terminal and another program may
 * both send it.
 */
export const DUPLICATE_SIGNAL_MS = 500;
/** A shell reports a process that a signal has ended with this number plus that of the signal. */
const EXIT_SIGNAL_BASE = 128;
/**
 * Tells a tool that its parent is the same tool, waiting in `runAsChild`. No other process may
 * inherit it, because an orphan's parent is process 1, too.
 */
export const CHILD_VARIABLE = "SKEIN_CHILD_OF_PROCESS_1";

/**
 * Ends process 1 if it got SIGINT or SIGTERM while Node started. Node has a handler for each from
 * its start on, which removes itself and raises the signal again, in vain. So the missing handler
 * shows the signal. If both are missing, this Node works differently, and nothing is concluded.
 * `scripts/launch.cjs` makes the same check before it executes Node again.
 */
function endIfSignalled(): void {
  let status: string;
  try {
    status = readFileSync("/proc/self/status", "utf8");
  } catch {
    return;
  }
  const handled = parseInt(/^SigCgt:\t\w*(\w{4})$/mu.exec(status)?.[1] ?? "0", 16);
  const missing = (["SIGINT", "SIGTERM"] as const).filter(
    (signal) => (handled & (1 << (ENDING_SIGNALS[signal] - 1))) === 0,
  );
  if (missing.length === 1) endBySignal(missing[0]);
}

/**
 * As process 1, ends the process at a signal that has no other listener. This needs a running event
 * loop, so it suits servers. Call it before anything else listens for signals.
 */
export function emulateDefaultSignals(): void {
  if (process.pid !== 1) return;
  endIfSignalled();
  restoreStdioAtSignals();
}

/** Lets a signal that has no other listener end the process through `endBySignal`. */
export function restoreStdioAtSignals(): void {
  for (const signal of SIGNAL_NAMES) {
    process.off(signal, endUnlessHandled).on(signal, endUnlessHandled);
  }
}

function endUnlessHandled(signal: EndingSignal): void {
  if (process.listenerCount(signal) === 1) endBySignal(signal);
}

/** Removes the program's listeners for `signal`, so that it ends the process again. */
export function restoreDefaultAction(signal: EndingSignal): void {
  for (const listener of process.listeners(signal)) {
    if (listener !== endUnlessHandled) process.off(signal, listener);
  }
}

/**
 * For process 1: runs the same command as a child, passes signals on, and ends as the child does.
 * A tool could not handle the signals itself, because it blocks on files and on its output.
 */
export function runAsChild(): Promise<never> {
  const { spawn } = process.getBuiltinModule("node:child_process");
  const { signals } = process.getBuiltinModule("node:os").constants;
  // The single executable contains its script.
  const isExecutable = process.getBuiltinModule("node:sea").isSea();
  const script = isExecutable ? [] : [...process.execArgv, process.argv[1]];
  endIfSignalled();
  // No listener runs before the child exists.
  for (const signal of SIGNAL_NAMES) process.on(signal, () => child.kill(signal));
  const child = keepingStdioFlags(() =>
    spawn(process.execPath, [...script, ...process.argv.slice(2)], {
      argv0: process.argv0,
      env: { ...process.env, [CHILD_VARIABLE]: "1" },
      stdio: "inherit",
    }),
  );
  return new Promise((_resolve, reject) => {
    child.on("error", reject);
    child.on("exit", (code, signal) => exitProcess(code ?? EXIT_SIGNAL_BASE + signals[signal!]));
  });
}

/**
 * The strings of `/proc/PID/file`, as byte strings. `runAsChild` can pass on only UTF-8, so its
 * child reads those of the parent.
 */
function startStrings(file: "cmdline" | "environ"): string[] {
  let pid = "self";
  if (process.ppid === 1 && process.env[CHILD_VARIABLE] !== undefined) {
    // This /proc may belong to another namespace, in which the parent has another number.
    pid = /^PPid:\t(\d+)/mu.exec(readFileSync("/proc/self/status", "utf8"))![1];
  }
  return bufferText(readFileSync(`/proc/${pid}/${file}`))
    .split("\0")
    .slice(0, -1);
}

/** Node puts U+FFFD in the place of bytes that are not UTF-8. Only Linux can still show them. */
function needsReadingAgain(text: string): boolean {
  return process.platform === "linux" && text.includes("\ufffd");
}

/** The arguments as byte strings. Call it before `setProcessName`, which overwrites them. */
export function rawArguments(): string[] {
  const given = process.argv.slice(2);
  if (!given.some(needsReadingAgain)) return given.map(toByteString);
  return startStrings("cmdline").slice(-given.length);
}

/** The environment, with its values as byte strings. */
export function rawEnvironment(): Record<string, string> {
  const entries = Object.entries(process.env).map(([name, text = ""]) => {
    const strings = needsReadingAgain(text) ? startStrings("environ") : [];
    const raw = strings.find((each) => each.startsWith(`${name}=`))?.slice(name.length + 1);
    return [name, raw ?? toByteString(text)] as const;
  });
  return Object.fromEntries(entries);
}
