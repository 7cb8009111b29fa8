/** Runs `test/compat/load/streams/skein-streams.c`, which opens thousands of watches and leases. */
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { buildStreams } from "../loader.ts";
import type { LoadFlags } from "../loader.ts";
import type { Server } from "../servers.ts";

/** A run that takes longer than this hangs and is killed; all modes take less. */
const RUN_MS = 140_000;

/** The result that skein-streams prints. An operation is an event or a renewal; times are in µs. */
export interface StreamsResult {
  readonly ops: number;
  readonly seconds: number;
  readonly throughput: number;
  /** CPU time of the server, user and system. */
  readonly cpu_us_per_op: number;
  readonly cpu_seconds: number;
  readonly p50_us: number;
  readonly p99_us: number;
  readonly max_us: number;
  /** True when exactly the expected events arrived and each answer was right. */
  readonly verified: boolean;
}

type Endpoint = Pick<Server, "name" | "address" | "pid">;

function start(server: Endpoint, mode: string, flags: LoadFlags): ChildProcess {
  const all = { addr: server.address, pid: server.pid, mode, ...flags };
  const args = Object.entries(all).flatMap(([key, value]) => [`--${key}`, String(value)]);
  const program = buildStreams({ withTls: "cacert" in flags });
  return spawn(program, args, { stdio: ["pipe", "pipe", "inherit"], timeout: RUN_MS });
}

/** Waits for the first line that `child` prints. Rejects when it ends without one. */
function firstLine(child: ChildProcess): Promise<string> {
  return new Promise((resolve, reject) => {
    let text = "";
    child.stdout!.setEncoding("utf8").on("data", (chunk: string) => {
      text += chunk;
      if (text.includes("\n")) resolve(text);
    });
    child.on("error", reject);
    child.on("close", (code, signal) => reject(new Error(`skein-streams: ${signal ?? code}`)));
  });
}

/**
 * Runs skein-streams and returns its result. @throws Error when it fails or an answer was wrong.
 */
export async function measure(
  server: Endpoint,
  mode: string,
  flags: LoadFlags,
): Promise<StreamsResult> {
  const result = JSON.parse(await firstLine(start(server, mode, flags))) as StreamsResult;
  if (!result.verified) throw new Error(`${server.name} ${mode}: ${JSON.stringify(result)}`);
  return result;
}

/**
 * Opens idle watchers or leases, runs `use` while they exist, and closes them with their
 * connections.
 */
export async function whileThere<T>(
  server: Server,
  mode: "idle-watchers" | "idle-leases",
  flags: LoadFlags,
  use: () => Promise<T>,
): Promise<T> {
  const child = start(server, mode, flags);
  await firstLine(child);
  const gone = new Promise((resolve) => child.once("close", resolve));
  try {
    return await use();
  } finally {
    child.stdin!.end();
    await gone;
  }
}
