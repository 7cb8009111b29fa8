// The start that all programs share; see docs/design/process.md#start-and-exit. The shared
// exit is `exitProcess` and `endBySignal`. A library calls none of them.

import { mayBeUnderNohup } from "../../platform/node/process/nohup.ts";
import { guardStdio, isTerminal } from "../../platform/node/process/stdio.ts";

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

/** The commands of skeinctl that hold a lease. Only they spend 3 ms on looking for `nohup`. */
const LEASE_COMMANDS = ["lock", "elect", "keep-alive"];

function ignore(): void {}

/** True if `startProgram` has made this process ignore `signal`. */
export function isIgnored(signal: NodeJS.Signals): boolean {
  return process.listeners(signal).includes(ignore);
}

/**
 * Protects a program and its caller from Node's defaults. It ignores the signals that etcd ignores,
 * and also SIGHUP if the program may run under `nohup`. A second call does nothing.
 */
export function startProgram(program?: "skeinctl"): void {
  if (isIgnored("SIGUSR1")) return;
  for (const signal of IGNORED_SIGNALS) process.on(signal, ignore);
  // Node resets the disposition that nohup sets, so redirected output usually has to stand for it.
  const isRedirected = !isTerminal(1) && !isTerminal(2);
  const holdsLease =
    program === "skeinctl" && process.argv.some((word) => LEASE_COMMANDS.includes(word));
  if (isRedirected && (!holdsLease || mayBeUnderNohup())) process.on("SIGHUP", ignore);
  guardStdio();
  const nodeOptions = `${process.execArgv.join(" ")} ${process.env["NODE_OPTIONS"]}`;
  // V8's profiler samples with SIGPROF. One that starts later replaces this listener while it runs.
  if (!/--(?:cpu-)?prof\b/u.test(nodeOptions)) process.on("SIGPROF", ignore);
  // Closes the debugger that a signal has opened while Node started, but not one that is wanted.
  if (process.features.inspector && !/--disable-sigusr1|--inspect|js-debug/u.test(nodeOptions)) {
    const close = (): void => process.getBuiltinModule("node:inspector").close();
    close();
    // For one signal, Node opens it twice: at once, and when the event loop next polls.
    setImmediate(() => setImmediate(close));
  }
}
