import { execFileSync, spawn, spawnSync } from "node:child_process";
import { cpSync } from "node:fs";
import path from "node:path";
import { createInterface } from "node:readline";
import type { LoadFlags } from "../loader.ts";
import { cpuSeconds, memoryOf } from "../proc.ts";
import type { Target } from "../servers.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
const RSS_INTERVAL_MS = 5000;
/** Ends a generator whose cluster hangs. Loading and the run take about seven minutes. */
const GENERATOR_TIMEOUT_MS = 1_800_000;

/**
 * Builds a Go file below `bench` together with objects.go, and returns the program's path. It gets
 * etcd's client of the release series `client`, such as "3.5", or else the newest.
 * @throws Error if Go is not installed.
 */
export function buildGenerator(source: string, client?: string): string {
  if (spawnSync("go", ["version"]).error !== undefined) {
    throw new Error("this benchmark needs Go: install Go 1.27 or newer, and add it to PATH");
  }
  const dir = path.join(ROOT, ".cache", `generator-${path.basename(source, ".go")}${client ?? ""}`);
  // Go builds a list of files only if they are in one folder.
  const files = [source, "kubernetes/objects.go"].map((file) => {
    const copy = path.join(dir, path.basename(file));
    cpSync(path.join(ROOT, "bench", file), copy);
    return copy;
  });
  const program = path.join(dir, "generator");
  // The module pins the version of etcd's client.
  execFileSync("go", ["build", "-o", program, ...files], {
    cwd: path.join(
      ROOT,
      "test/compat",
      client === undefined ? "clients/go" : `oracles/etcd-${client}`,
    ),
  });
  return program;
}

/**
 * Runs a generator that prints "loaded" and later its figures, and then stops `cluster`. Adds `cpu`
 * in ms/s, and `rss`, `anonymous` and `peakRss` of a member in MiB.
 * @throws Error if a request keeps failing or an answer is wrong.
 */
export async function runGenerator<Values>(
  generator: string,
  name: string,
  cluster: Omit<Target, "name">,
  flags: LoadFlags,
): Promise<Values> {
  const { pids } = cluster;
  const args = Object.entries({ addr: cluster.address, ...flags }).map(
    (flag) => `--${flag.join("=")}`,
  );
  const child = spawn(generator, args, {
    stdio: ["ignore", "pipe", "inherit"],
    timeout: GENERATOR_TIMEOUT_MS,
  });
  try {
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const cpuMs = (): number => 1000 * pids.reduce((sum, pid) => sum + cpuSeconds(pid), 0);
    const nextLine = async (): Promise<string> => {
      const line = await lines.next();
      if (line.done !== true && cluster.alive()) return line.value;
      throw new Error(`the load on ${name} has failed`);
    };
    await nextLine();
    console.log(`${name} is loaded; processes ${pids.join(" ")}`);
    const before = cpuMs();
    const startMs = performance.now();
    const samples = pids.map(memoryOf);
    using _timer = setInterval(() => samples.push(...pids.map(memoryOf)), RSS_INTERVAL_MS);
    const last = await nextLine();
    const mean = (field: "rssMib" | "anonMib"): number =>
      samples.reduce((sum, each) => sum + each[field], 0) / samples.length;
    return {
      ...(JSON.parse(last) as object),
      cpu: (1000 * (cpuMs() - before)) / (performance.now() - startMs),
      rss: mean("rssMib"),
      anonymous: mean("anonMib"),
      peakRss: Math.max(...pids.map((pid) => memoryOf(pid).peakMib)),
    } as Values;
  } finally {
    child.kill();
    await cluster.stop();
  }
}
