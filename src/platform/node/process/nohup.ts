import { bindLibc } from "../libc.ts";
import { isTerminal } from "./stdio.ts";

/** Linux's numbers, and the layout of its `struct sigaction`. */
const LINUX = { SIGHUP: 1, SIGPIPE: 13, ACTION_BYTES: 152, FLAGS_OFFSET: 136 };

/**
 * False if it is certain that this process was not started under `nohup`. Call it before anything
 * listens for SIGHUP.
 *
 * At startup, Node resets each signal that it inherits as ignored, and sets SIGPIPE. On x86-64, the
 * C library adds a flag to each action that it sets, whereas `exec` clears all flags.
 */
export function mayBeUnderNohup(): boolean {
  // Linux's nohup also redirects the input.
  if (process.platform === "linux" && isTerminal(0)) return false;
  const libc = bindLibc("sigaction");
  const wasSet = (signal: number): boolean => {
    const action = Buffer.alloc(LINUX.ACTION_BYTES);
    libc?.sigaction(signal, 0n, action);
    return action.readInt32LE(LINUX.FLAGS_OFFSET) !== 0;
  };
  return wasSet(LINUX.SIGHUP) || !wasSet(LINUX.SIGPIPE);
}
