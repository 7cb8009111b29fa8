/**
 * A fuzzer for the network side of a server. It sends mutations of recorded connections. The server
 * must not crash, must keep answering correct clients, must release everything when the connections
 * are closed, and must not grow. One connection in fifty goes to a whole member, which also decodes
 * and applies the messages.
 *
 * Growth is judged by live memory: the heap and the external memory that the garbage collector
 * knows of, after a collection while no connection is open. Resident memory is printed but not
 * judged, because the allocator keeps memory after a burst.
 */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import * as grpc from "@grpc/grpc-js";
import { Prng } from "../../../src/base/prng.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { freePort, ServerProcess } from "../../integration/server-process.ts";
import { type Answers, FRAME_NAMES, frameName, shoot } from "./driver.ts";
import { countTypes, mutate } from "./mutate.ts";
import { readRecordings } from "./recordings.ts";
import type { TargetReport } from "./target.ts";

/** In seconds: length of the run, when growth starts to count, and the time between two checks. */
const TIMES = {
  ci: { totalS: 20, settledS: 10, lookS: 5 },
  full: { totalS: 600, settledS: 120, lookS: 20 },
} as const;
/** How much live memory may have grown at the end, in bytes. */
const GROWTH_MAX_BYTES = 5 * 1024 * 1024;
/** Number of connections that are open at the same time. */
const PARALLEL = 24;
/**
 * Share of the connections that go to the whole member. Few, since its history grows with each put.
 */
const MEMBER_SHARE = 0.02;
/** Time limit for the call of a correct client, in ms. Long enough for a busy machine. */
const HONEST_MS = 60_000;

/**
 * An encoded serializable range of one key with an unknown field. The target is known to answer
 * these bytes at once.
 */
const HONEST_REQUEST = Buffer.from("0a01613801980100", "hex");

/** A server that does not report within this time hangs, in ms. */
const HANG_MS = 60_000;

/** Statistics of a run. */
interface Totals {
  connections: number;
  bytes: number;
  readonly types: number[];
  readonly changes: Map<string, number>;
  readonly answers: Answers;
}

/** Runs the fuzzer. Each check that finds the server healthy counts as passed. */
export async function run({ seed, size }: LongOptions): Promise<LongResult> {
  const dir = mkdtempSync(path.join(tmpdir(), "skein-fuzz-"));
  const member = await ServerProcess.start(path.join(dir, "data"), await freePort());
  const target = await Target.start();
  try {
    return await fire(new Prng(seed), TIMES[size], target, member.port);
  } finally {
    await member.end("SIGKILL");
    rmSync(dir, { recursive: true, force: true });
  }
}

async function fire(
  prng: Prng,
  times: { readonly totalS: number; readonly settledS: number; readonly lookS: number },
  target: Target,
  memberPort: number,
): Promise<LongResult> {
  const totals: Totals = {
    connections: 0,
    bytes: 0,
    types: [],
    changes: new Map(),
    answers: new Map(),
  };
  const problems: string[] = [];
  let passed = 0;
  let baseline: TargetReport | null = null;
  let last: TargetReport | null = null;
  const startedMs = performance.now();
  const elapsedS = (): number => (performance.now() - startedMs) / 1000;
  try {
    while (elapsedS() < times.totalS && problems.length === 0) {
      await volley(prng, [target.port, memberPort], totals, times.lookS * 1000);
      for (const port of [target.port, memberPort]) {
        const honest = await honestCall(port);
        if (honest !== null) problems.push(`an honest call: ${honest}`);
      }
      last = await target.quiet();
      problems.push(...leftovers(last));
      if (baseline === null && elapsedS() >= times.settledS) baseline = last;
      if (problems.length === 0) passed++;
    }
  } catch (error) {
    problems.push(error instanceof Error ? error.message : String(error));
  }
  problems.push(...target.end());
  const grown = baseline === null || last === null ? 0 : last.heapBytes - baseline.heapBytes;
  if (grown > GROWTH_MAX_BYTES) problems.push(`live memory grew by ${grown} bytes`);
  if (last !== null) problems.push(...unreached(last));
  print(totals, baseline, last);
  for (const problem of problems) console.log(`FAIL ${problem}`);
  return { passed, failed: problems.length };
}

/**
 * Sends mutants for `durationMs`, `PARALLEL` at a time. Resolves when all connections are closed.
 */
async function volley(
  prng: Prng,
  [targetPort, memberPort]: readonly [number, number],
  totals: Totals,
  durationMs: number,
): Promise<void> {
  const recordings = readRecordings();
  const untilMs = performance.now() + durationMs;
  const lane = async (own: Prng): Promise<void> => {
    while (performance.now() < untilMs) {
      const mutant = mutate(own, recordings);
      totals.connections++;
      totals.bytes += mutant.bytes.length;
      if (mutant.isHttp2) countTypes(mutant.bytes, totals.types);
      for (const name of mutant.changes) {
        totals.changes.set(name, (totals.changes.get(name) ?? 0) + 1);
      }
      const port = own.chance(MEMBER_SHARE) ? memberPort : targetPort;
      await shoot(own, port, mutant, totals.answers);
    }
  };
  await Promise.all(Array.from({ length: PARALLEL }, () => lane(prng.fork())));
}

/** Lists what the server still holds although no connection is open. */
function leftovers(report: TargetReport): string[] {
  const { connections, calls, memoryUsedBytes, headerBytes, serviceCalls, sources } = report;
  const held = { connections, calls, memoryUsedBytes, headerBytes, serviceCalls, sources };
  return Object.entries(held)
    .filter(([, count]) => count !== 0)
    .map(([name, count]) => `${count} ${name} left over`);
}

/**
 * Lists the frame types that never reached the HTTP/2 engine. Without these, the fuzzer would not
 * test much.
 */
function unreached(report: TargetReport): string[] {
  return FRAME_NAMES.filter((_, type) => report.framesReached[type] === 0).map(
    (name) => `no ${name} frame reached the engine`,
  );
}

function byName(counts: readonly number[]): Map<string, number> {
  const named = new Map<string, number>();
  counts.forEach((count, type) => {
    if (count > 0) named.set(frameName(type), (named.get(frameName(type)) ?? 0) + count);
  });
  return named;
}

function print(totals: Totals, baseline: TargetReport | null, last: TargetReport | null): void {
  const list = (entries: Iterable<[string, number]>): string =>
    [...entries]
      .sort(([, a], [, b]) => b - a)
      .map(([name, count]) => `${name} ${count}`)
      .join(", ");
  console.log(`${totals.connections} connections, ${totals.bytes} bytes`);
  console.log(`frames sent: ${list(byName(totals.types))}`);
  console.log(`changes: ${list(totals.changes)}`);
  console.log(`answers: ${list(totals.answers)}`);
  if (last === null) return;
  console.log(`frame types reached: ${list(byName(last.framesReached))}`);
  console.log(`of these without ending the connection: ${list(byName(last.framesTaken))}`);
  console.log(`calls handled: ${last.handled}; dropped: ${list(Object.entries(last.dropped))}`);
  const mib = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`;
  const before = baseline ?? last;
  console.log(`live memory ${mib(before.heapBytes)} → ${mib(last.heapBytes)}`);
  console.log(`resident ${mib(before.rssBytes)} → ${mib(last.rssBytes)}`);
}

/** The process with the server under test. */
class Target {
  readonly port: number;
  readonly #child: ChildProcess;
  #errors = "";
  #exit: string | null = null;

  private constructor(port: number, child: ChildProcess) {
    this.port = port;
    this.#child = child;
    child.stderr?.setEncoding("utf8").on("data", (chunk: string) => {
      this.#errors = (this.#errors + chunk).slice(-4000);
    });
    child.once("exit", (code, signal) => {
      this.#exit = `the server ended with ${code ?? signal}`;
    });
  }

  static async start(): Promise<Target> {
    const child = fork(path.join(import.meta.dirname, "target.ts"), {
      execArgv: ["--expose-gc"],
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    const [port] = (await once(child, "message")) as [number];
    return new Target(port, child);
  }

  /**
   * Asks for reports until the server has released everything, for at most about a minute, and
   * returns the last one.
   */
  async quiet(): Promise<TargetReport> {
    let report = await this.report();
    for (let i = 0; i < 600 && leftovers(report).length > 0; i++) {
      await new Promise((resolve) => setTimeout(resolve, 100));
      report = await this.report();
    }
    return report;
  }

  report(): Promise<TargetReport> {
    return new Promise((resolve, reject) => {
      if (this.#exit !== null) return reject(new Error(`${this.#exit}\n${this.#errors}`));
      const gone = (): void => reject(new Error(`${this.#exit ?? "gone"}\n${this.#errors}`));
      const hangs = setTimeout(() => reject(new Error("the server hangs")), HANG_MS);
      this.#child.once("exit", gone);
      this.#child.once("message", (report) => {
        clearTimeout(hangs);
        this.#child.off("exit", gone);
        resolve(report as TargetReport);
      });
      this.#child.send("report");
    });
  }

  /** Ends the process. Returns a problem when it had ended before. */
  end(): string[] {
    const problem = this.#exit;
    this.#child.kill("SIGKILL");
    return problem === null ? [] : [`${problem}\n${this.#errors}`];
  }
}

/** Makes a call as a correct client. Returns null when it is answered, else the reason. */
function honestCall(port: number): Promise<string | null> {
  const client = new grpc.Client(`127.0.0.1:${port}`, grpc.credentials.createInsecure());
  const same = (bytes: Buffer): Buffer => bytes;
  const options = { deadline: Date.now() + HONEST_MS };
  const route = "/etcdserverpb.KV/Range";
  return new Promise((resolve) => {
    client.makeUnaryRequest(route, same, same, HONEST_REQUEST, options, (error, reply) => {
      client.close();
      if (error !== null) resolve(error.message);
      else resolve((reply?.length ?? 0) > 0 ? null : "an empty reply");
    });
  });
}
