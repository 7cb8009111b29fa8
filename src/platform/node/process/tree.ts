// Ends a child process with its descendants. They share our process group, so that a terminal
// treats them as one job with us. A signal to that group would also reach our caller.

import { readdirSync, readFileSync, readlinkSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { monotonicMs } from "../../../base/node/real-time.ts";
import { PROGRAM_GRACE_MS } from "../../../base/terminal/program-grace.ts";

const POLL_MS = 100;

/** A file of a process; empty if the process has ended, or belongs to another user. */
function readProc(pid: number, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, "utf8");
  } catch {
    return "";
  }
}

/** False without /proc, and if it shows the process ids of another namespace. */
function hasOwnProc(): boolean {
  try {
    return readlinkSync("/proc/self") === String(process.pid);
  } catch {
    return false;
  }
}

/** The live processes among `known`, those that have `variables`, and all their descendants. */
function findTree(known: readonly number[], variables: readonly string[]): number[] {
  const parents = new Map<number, number>();
  for (const pid of readdirSync("/proc").map(Number).filter(Number.isInteger)) {
    const parent = /^State:\t[^Z].*^PPid:\t(\d+)/msu.exec(readProc(pid, "status"))?.[1];
    if (parent !== undefined) parents.set(pid, Number(parent));
  }
  // An orphan has a new parent, so only its environment shows where it came from.
  const isMarked = (pid: number): boolean => {
    const environment = readProc(pid, "environ").split("\0");
    return variables.length > 0 && variables.every((each) => environment.includes(each));
  };
  const alive = known.filter((pid) => parents.has(pid));
  const tree = new Set([...alive, ...parents.keys().filter(isMarked)]);
  for (const member of tree) {
    for (const [pid, parent] of parents) if (parent === member) tree.add(pid);
  }
  return [...tree];
}

/** Returns false if the process has ended, or may not be signalled. */
function send(pid: number, signal: NodeJS.Signals | 0): boolean {
  try {
    return process.kill(pid, signal);
  } catch {
    return false;
  }
}

/**
 * Sends SIGTERM to `root` and its descendants, and SIGKILL to those that outlast the grace period.
 * Resolves when none is left. `variables` are `NAME=value` pairs that together occur only in the
 * environment of this tree. Without Linux's /proc, it finds no descendants.
 */
export async function endProcessTree(root: number, variables: readonly string[]): Promise<void> {
  const find = (known: number[]): number[] => (hasOwnProc() ? findTree(known, variables) : known);
  const killAtMs = monotonicMs() + PROGRAM_GRACE_MS;
  let pids = find([root]).filter((pid) => send(pid, "SIGTERM"));
  while (pids.length > 0) {
    await sleep(POLL_MS);
    const signal = monotonicMs() < killAtMs ? 0 : "SIGKILL";
    pids = find(pids).filter((pid) => send(pid, signal));
  }
}
