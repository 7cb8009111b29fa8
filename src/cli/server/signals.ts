import { endBySignal, exitProcess } from "../../platform/node/host.ts";
import { DUPLICATE_SIGNAL_MS, restoreDefaultAction } from "../common/process-one.ts";

const STOP_SIGNALS = ["SIGINT", "SIGTERM"] as const;

/** A signal that asks the program to stop. */
export type StopSignal = (typeof STOP_SIGNALS)[number];

/**
 * Resolves with the first signal that asks the program to stop. A later one ends the program at
 * once, for operators who do not want to wait.
 */
export function nextStopSignal(): Promise<StopSignal> {
  return new Promise((resolve) => {
    const stop = (signal: NodeJS.Signals): void => {
      setTimeout(() => {
        for (const each of STOP_SIGNALS) process.removeListener(each, stop);
      }, DUPLICATE_SIGNAL_MS).unref();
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
