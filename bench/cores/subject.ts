/** One cluster of the comparison, with the generator that runs rows on it. */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { startCluster } from "../cluster/members.ts";
import { startPerf } from "../perf.ts";
import { threadCpuUs } from "../proc.ts";
import type { StartOptions } from "../servers.ts";
import { type Cost, costOf, type RowName } from "./table.ts";

const MEMBERS = 3;
/** Ends a generator whose cluster hangs. */
const GENERATOR_TIMEOUT_MS = 3_600_000;
/** Skein writes a change to its database up to a second later, and that work belongs to the row. */
const SETTLE_MS = 1200;
const WRITING_ROWS: ReadonlySet<RowName> = new Set(["lease", "pod", "compaction"]);

export interface Subject extends AsyncDisposable {
  /** Runs a row once. With `profile`, perf writes a profile of the leader to that file. */
  measure(row: RowName, profile?: string): Promise<Cost>;
}

/**
 * Starts a cluster and stores the objects. `size` has flags of rows.go.
 * @throws Error, here or in `measure`, if a member or the generator fails.
 */
export async function startSubject(
  server: StartOptions,
  generator: string,
  size: Record<string, number>,
): Promise<Subject> {
  const cluster = await startCluster(server, MEMBERS);
  const leader = cluster.pids[0]!;
  const flags = Object.entries({ addr: cluster.address, ...size, ...server.tls!.loadFlags });
  const child = spawn(
    generator,
    flags.map(([name, value]) => `--${name}=${value}`),
    { stdio: ["pipe", "pipe", "inherit"], timeout: GENERATOR_TIMEOUT_MS },
  );
  const stop = (): Promise<void> => {
    child.kill();
    return cluster.stop();
  };
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  const ask = async (request?: string): Promise<string> => {
    if (request !== undefined) child.stdin.write(`${request}\n`);
    const line = await lines.next();
    if (line.done !== true && cluster.alive()) return line.value;
    await stop();
    throw new Error(`the load on ${server.name} has failed`);
  };
  await ask();
  return {
    async measure(row, profile) {
      await ask(row);
      await using _perf = profile === undefined ? null : startPerf(leader, profile);
      await sleep(SETTLE_MS);
      const before = threadCpuUs(leader);
      const units = Number(await ask("run"));
      if (WRITING_ROWS.has(row)) await sleep(SETTLE_MS);
      const cost = costOf(leader, before, threadCpuUs(leader), units);
      await ask("clean up");
      return cost;
    },
    [Symbol.asyncDispose]: stop,
  };
}
