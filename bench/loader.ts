/**
 * Compiles and runs the load generators, C programs below `test/compat/load`. The binaries are
 * cached outside the clone by the content of their sources. Each run prints one line of JSON, which
 * is returned as an object.
 */
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from "node:fs";
import path from "node:path";
import { compileC } from "../test/c-compiler.ts";
import { oracleCacheDir } from "../test/compat/oracles/oracles.ts";

const SOURCE_DIR = path.join(import.meta.dirname, "..", "test", "compat", "load");

/** A run is killed when it takes this much longer than its measured time. */
const GRACE_MS = 90_000;

/**
 * The result that skein-load prints. Times are in µs; `cpu_us_per_op` is the server's user and
 * system time.
 */
export interface LoadResult {
  readonly workload: string;
  readonly conns: number;
  readonly inflight: number;
  readonly seconds: number;
  /** Number of calls that returned grpc-status 0 and a right answer within the measured time. */
  readonly ok: number;
  readonly throughput: number;
  readonly p50_us: number;
  readonly p90_us: number;
  readonly p99_us: number;
  readonly p999_us: number;
  readonly max_us: number;
  readonly cpu_us_per_op: number;
  readonly client_cpu_us_per_op: number;
  /** Bytes that the server sent, with all framing. */
  readonly bytes_in: number;
  /** The puts of a mixed load that were still waiting for a call to one of the `writers`. */
  readonly owed_puts: number;
  readonly all_ok: number;
  readonly kvs: number;
  readonly next: number;
  readonly revision: number;
  readonly rise: number;
  readonly rise_wanted: number;
  readonly reread: number;
  readonly reread_bad: number;
  readonly errors: Readonly<Record<string, number>>;
  /**
   * True when the revision rose by exactly the number of writes, and the values read back are those
   * written.
   */
  readonly verified: boolean;
}

/** Flags of skein-load without the leading dashes; its usage() describes them. */
export type LoadFlags = Readonly<Record<string, string | number>>;

/** Sources that skein-streams shares with skein-load. */
const SHARED_CODE = ["cpu.c", "h2.c", "hpack.c", "pb.c", "transport.c"];

function sources(dir: string): readonly string[] {
  const names = readdirSync(dir).filter((name) => /\.[ch]$/.test(name));
  return names.toSorted().map((name) => path.join(dir, name));
}

/**
 * Returns the path of the compiled skein-load. Compiles it first, with the environment's CC or else
 * cc, when its sources have changed. `withTls` needs OpenSSL's headers (libssl-dev).
 */
export function buildLoader({ withTls = false } = {}): string {
  return build("skein-load", sources(SOURCE_DIR), withTls);
}

/** The same for `streams/skein-streams.c`, the generator of watches and keep-alives. */
export function buildStreams({ withTls = false } = {}): string {
  const isShared = (file: string) =>
    file.endsWith(".h") || SHARED_CODE.includes(path.basename(file));
  const own = sources(path.join(SOURCE_DIR, "streams"));
  return build("skein-streams", [...sources(SOURCE_DIR).filter(isShared), ...own], withTls);
}

function build(program: string, files: readonly string[], withTls: boolean): string {
  const extraFlags = withTls ? ["-DWITH_TLS", "-lssl", "-lcrypto"] : [];
  const hash = createHash("sha256");
  for (const file of files) hash.update(readFileSync(file));
  const name = `${program}${withTls ? "-tls" : ""}-${hash.digest("hex").slice(0, 12)}`;
  const target = path.join(oracleCacheDir(), name);
  if (existsSync(target)) return target;
  mkdirSync(oracleCacheDir(), { recursive: true });
  const partial = `${target}.partial-${process.pid}`;
  const code = files.filter((file) => file.endsWith(".c"));
  const flags = ["-O2", "-std=gnu23", "-Wall", "-Wextra", "-o", partial];
  compileC([...flags, ...code, ...extraFlags]);
  renameSync(partial, target);
  return target;
}

/** A load generator that is running. */
export interface RunningLoad {
  readonly child: ChildProcess;
  /** Its result. Rejects when the generator cannot connect, is killed, or prints none. */
  readonly result: Promise<LoadResult>;
}

/** Starts skein-load without waiting for it. It ends by itself. */
export function startLoad(flags: LoadFlags): RunningLoad {
  const args = Object.entries(flags).flatMap(([key, value]) => [`--${key}`, String(value)]);
  const program = buildLoader({ withTls: "cacert" in flags });
  const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
  const seconds = Number(flags["seconds"] ?? 5) + Number(flags["warmup"] ?? 1);
  const watchdog = setTimeout(() => child.kill("SIGKILL"), seconds * 1000 + GRACE_MS);
  let out = "";
  let err = "";
  child.stdout.setEncoding("utf8").on("data", (text: string) => (out += text));
  child.stderr.setEncoding("utf8").on("data", (text: string) => (err += text));
  const result = new Promise<LoadResult>((resolve, reject) => {
    child.on("error", reject);
    child.on("close", (code, signal) => {
      clearTimeout(watchdog);
      if (code === 0 && out.startsWith("{")) resolve(JSON.parse(out) as LoadResult);
      else reject(new Error(`skein-load ${args.join(" ")}: ${signal ?? code} ${err.trim()}`));
    });
  });
  return { child, result };
}

/** Runs skein-load and returns its result. */
export function load(flags: LoadFlags): Promise<LoadResult> {
  return startLoad(flags).result;
}
