/** Decides what runs on which core while latencies are measured. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { cpus } from "node:os";

/** A busy loop that ends with its parent process, even if the parent is killed. */
const SPIN = "while kill -0 $PPID; do :; done";

/** Pins this process to a core; the processes started from here inherit that. */
export function pinTo(core: number): void {
  execFileSync("taskset", ["-acp", String(core), String(process.pid)]);
}

/**
 * Runs `work` while a loop spins on each core, at idle priority.
 *
 * The host of a virtual machine takes an idle core away, and may need many milliseconds to give it
 * back. A request wakes several threads, so its p99 would measure the host's load instead of the
 * server: with these loops the stolen time fell from 37 % to 6 % in the same minute. Only for
 * processes that are pinned: a core that is never idle does not take over waiting threads. @throws
 * Error when `chrt` is missing.
 */
export async function withCoresAwake<T>(work: () => Promise<T>): Promise<T> {
  const loops = cpus().map((_, core) => {
    const args = ["--idle", "0", "taskset", "-c", String(core), "sh", "-c", SPIN];
    return spawn("chrt", args, { stdio: "ignore" });
  });
  try {
    await Promise.all(loops.map((loop) => once(loop, "spawn")));
    return await work();
  } finally {
    for (const loop of loops) loop.kill();
  }
}
