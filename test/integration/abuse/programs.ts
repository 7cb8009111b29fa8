// The programs that the abuse suite attacks. Their listeners are discovered, not listed.
import { readdirSync, readFileSync, readlinkSync, writeFileSync } from "node:fs";
import type { Fixture } from "./fixture.ts";

/** A program that runs beside the fixture's member, or that member itself. */
export interface Running {
  readonly pid: number;
  /** Uses the program as a legitimate client does. Rejects if the client is not served. */
  probe?(): Promise<void>;
  stop?(): Promise<void>;
}

/** Starts each program with a memory limit of MEMORY_LIMIT_MIB, and with all of its listeners. */
export const PROGRAMS: Readonly<Record<string, (fixture: Fixture) => Promise<Running>>> = {
  member: async ({ member }) => ({ pid: member.pid }),
};

const TCP_LISTEN = "0A";

/** The TCP ports on which a process listens, in the order in which it has opened them. */
export function listeningPorts(pid: number): number[] {
  const ports = new Map<string, number>();
  for (const line of readFileSync(`/proc/${pid}/net/tcp`, "latin1").split("\n")) {
    const [, local, , state, , , , , , inode] = line.trim().split(/\s+/);
    if (state === TCP_LISTEN) ports.set(`socket:[${inode}]`, Number.parseInt(local!.slice(-4), 16));
  }
  return readdirSync(`/proc/${pid}/fd`).flatMap((descriptor) => {
    try {
      return ports.get(readlinkSync(`/proc/${pid}/fd/${descriptor}`)) ?? [];
    } catch {
      // The process has closed the descriptor meanwhile.
      return [];
    }
  });
}

/** The peak resident memory since the last call. @throws Error if the process has exited. */
export function peakMib(pid: number): number {
  const peak = /^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"));
  if (peak === null) throw new Error(`process ${pid} has exited`);
  writeFileSync(`/proc/${pid}/clear_refs`, "5");
  return Math.round(Number(peak[1]) / 1024);
}
