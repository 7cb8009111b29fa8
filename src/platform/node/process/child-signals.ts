import type { ChildProcess } from "node:child_process";
import { clearInterval, setImmediate, setInterval } from "../../../base/node/real-time.ts";
import { bindLibc } from "../libc.ts";

const WNOHANG = 1;
/** Only keeps the event loop alive, which a signal listener does not. */
const KEEP_ALIVE_MS = 60_000;

/** The undocumented part of a ChildProcess through which Node waits for it. */
interface ProcessHandle {
  close(): void;
  onexit?(exitCode: number, signal: string): void;
}

/**
 * Node reports exit code 0 for a child that a real-time signal has killed, because it has no name
 * for that signal. This waits for the child in Node's place, so that its events name the signal.
 * Call it right after `spawn`, and do not use `child.kill` afterwards.
 */
export function reportEverySignal(child: ChildProcess): void {
  const { pid, _handle: handle } = child as { pid?: number; _handle?: ProcessHandle };
  const libc = bindLibc("waitpid");
  if (libc === null || pid === undefined || handle?.onexit === undefined) return;
  const { signals } = process.getBuiltinModule("node:os").constants;
  const poll = (): void => {
    const status = Buffer.alloc(4);
    if (libc.waitpid(pid, status, WNOHANG) !== pid) return;
    clearInterval(timer);
    process.off("SIGCHLD", poll);
    const number = status[0] & 0x7f;
    const name = Object.entries(signals).find(([, each]) => each === number)?.[0];
    handle.onexit!(status[1], number === 0 ? "" : (name ?? String(number)));
  };
  const timer = setInterval(poll, KEEP_ALIVE_MS);
  process.on("SIGCHLD", poll);
  handle.close();
  // The child may have ended before the listener was there.
  setImmediate(poll);
}
