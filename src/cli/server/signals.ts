import { isatty } from "node:tty";
import { endBySignal, exitProcess } from "../../platform/node/host.ts";
import { restoreDefaultAction } from "../common/process-one.ts";

const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** A signal that asks the program to stop. */
export type StopSignal = (typeof STOP_SIGNALS)[number];

/** Go programs survive these. SIGUSR1 would open Node's debugger, and the others would end Node. */
const IGNORED_SIGNALS = [
  "SIGUSR1",
  "SIGUSR2",
  "SIGALRM",
  "SIGVTALRM",
  "SIGXCPU",
  "SIGIO",
  "SIGPWR",
];

/** Ignores the signals that etcd ignores. Also ignores SIGHUP, unless output goes to a terminal. */
export function ignoreUserSignals(): void {
  for (const signal of IGNORED_SIGNALS) process.on(signal, () => {});
  // V8's profiler samples with SIGPROF. One that starts later replaces this listener while it runs.
  const nodeOptions = `${process.execArgv.join(" ")} ${process.env["NODE_OPTIONS"]}`;
  if (!/--(?:cpu-)?prof\b/u.test(nodeOptions)) process.on("SIGPROF", () => {});
  // Node resets the disposition that nohup sets, so the only trace of nohup is redirected output.
  if (!isatty(1) && !isatty(2)) process.on("SIGHUP", () => {});
}

/**
 * Resolves with the first signal that asks the program to stop. Another one then ends the program
 * at once, for operators who do not want to wait.
 */
export function nextStopSignal(): Promise<StopSignal> {
  return new Promise((resolve) => {
    const stop = (signal: NodeJS.Signals): void => {
      for (const each of STOP_SIGNALS) process.removeListener(each, stop);
      resolve(signal as StopSignal);
    };
    for (const each of STOP_SIGNALS) process.on(each, stop);
  });
}

/**
 * Restores the default action of the stop signals. Call this before a fatal exit, which may hang on
 * a blocked thread or log output.
 */
export function restoreDefaultSignals(): void {
  for (const each of STOP_SIGNALS) restoreDefaultAction(each);
}

/**
 * Ends a server as `signal` would have, so that a shell sees 130 or 143. Process 1 has no
 * default reaction to signals, so it exits with 0, as etcd does.
 */
export function exitWithSignal(signal: StopSignal): void {
  if (process.pid === 1) exitProcess(0);
  endBySignal(signal);
}
