/** The rows in which many of etcd's Go clients or watchers meet one server (crowds.go). */
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { buildGenerator } from "../kubernetes/generator.ts";
import { load } from "../loader.ts";
import { cpuSeconds } from "../proc.ts";
import type { Server, TlsSettings } from "../servers.ts";

type Figures = Readonly<Record<string, number>>;

/** A run that takes longer than this hangs and is killed. */
const RUN_MS = 120_000;
/** Both servers have committed their changes after this time, and that work belongs to its row. */
const COMMIT_MS = 1500;

/** Puts from a process of their own, so that they do not wait for the watchers' client. */
async function measurePuts({ address }: Server, tls?: TlsSettings): Promise<Figures> {
  const shape = { conns: 1, inflight: 16, rate: 90, warmup: 2, seconds: 4.5 };
  const flags = { workload: "put", keys: 100, verify: 0, ...shape, ...tls?.loadFlags };
  const found = await load({ addr: address, ...flags });
  return { "put p50 ms": found.p50_us / 1000, "put p99 ms": found.p99_us / 1000 };
}

/** Returns the function that measures a row of crowds.go. It needs Go. */
export function crowd(row: "deletion" | "crowd") {
  return async (server: Server, tls?: TlsSettings): Promise<Figures> => {
    const flags = Object.entries({ row, addr: server.address, ...tls?.loadFlags });
    const args = flags.map(([name, value]) => `--${name}=${value}`);
    const child = spawn(buildGenerator("streams/crowds.go"), args, {
      stdio: ["pipe", "pipe", "inherit"],
      timeout: RUN_MS,
    });
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const nextLine = async (): Promise<string> => {
      const line = await lines.next();
      if (line.done === true) throw new Error(`${server.name}: the row ${row} has failed`);
      return line.value;
    };
    await nextLine();
    await sleep(COMMIT_MS);
    const secondsBefore = cpuSeconds(server.pid);
    child.stdin.end("\n");
    const puts = row === "crowd" ? await measurePuts(server, tls) : {};
    const figures = JSON.parse(await nextLine()) as Figures;
    await sleep(COMMIT_MS);
    return { ...puts, ...figures, "CPU seconds": cpuSeconds(server.pid) - secondsBefore };
  };
}
