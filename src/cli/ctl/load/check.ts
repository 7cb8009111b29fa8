// `check perf` and `check datascale`, with etcdctl's workloads, thresholds and texts.
import { randomFillSync } from "node:crypto";
import type { Client } from "../../../client/index.ts";
import { Exit, ToolError } from "../../../base/terminal/exit.ts";
import type { FlagSpec } from "../../common/flags.ts";
import { ProgressBar } from "../../../base/terminal/progress.ts";
import { goQuote } from "../../../base/go/go-text.ts";
import { certificates } from "../access.ts";
import { rawBytes } from "../../../base/text.ts";
import { errorText, type Session, withErrorTexts, withSession } from "../command/session.ts";
import type { Command, Invocation } from "../io.ts";
import { CLEANUP_TIMEOUT_MS, connectAll, type Measurement, runLoad, throughput } from "./load.ts";
import { residentBytes } from "./resident-bytes.ts";

/** `rate` is for `perf`, in writes per second. `keys` is for `datascale`. */
const MODELS = [
  { names: ["s", "small"], concurrency: 50, rate: 150, keys: 10_000 },
  { names: ["m", "medium"], concurrency: 200, rate: 1000, keys: 100_000 },
  { names: ["l", "large"], concurrency: 500, rate: 8000, keys: 1_000_000 },
  { names: ["xl", "xLarge"], concurrency: 1000, rate: 15_000, keys: 3_000_000 },
] as const;
const PERF = { durationMs: 60_000, keyBytes: 256, valueBytes: 1024 } as const;
const DATASCALE = { keyBytes: 512, valueBytes: 512 } as const;
/** `perf` passes above this share of the rate, and within these latencies. */
const LIMITS = { rateShare: 0.9, slowestMs: 500, stddevMs: 100 } as const;
/** A key begins with this many random bytes. The rest is zeros. */
const RANDOM_KEY_BYTES = 10;
/** Requests share connections. One for each, as in etcdctl, would need up to 1000 logins. */
const CONNECTIONS = 8;

/** What both checks work with. */
interface Check extends Invocation {
  readonly session: Session;
  readonly model: (typeof MODELS)[number];
  readonly prefix: Uint8Array;
  readonly clientFor: (index: number) => Client;
}

/** Runs `body` if the prefix has no keys, because the check deletes all keys under it. */
function withCheck(
  invocation: Invocation,
  remedy: (command: string) => string,
  body: (check: Check) => Promise<number>,
): Promise<number> {
  const load = invocation.flags.text("load");
  const text = invocation.flags.text("prefix");
  const model = MODELS.find(({ names }) => names.some((name) => name === load));
  if (model === undefined) throw new ToolError(Exit.badFeature, `unknown load option ${load}`);
  const prefix = rawBytes(text);
  return withSession(invocation, (session) =>
    withErrorTexts(async () => {
      const clientFor = await connectAll(session, CONNECTIONS);
      const probe = { prefix: true, limit: 1, keysOnly: true, timeoutMs: session.timeoutMs };
      if ((await clientFor(0).kv.range(prefix, probe)).kvs.length > 0) {
        const how = remedy(`skeinctl del --prefix ${text}`);
        throw new ToolError(
          Exit.badInput,
          `prefix ${goQuote(text)} has keys. Delete with ${how} first`,
        );
      }
      return body({ ...invocation, session, model, prefix, clientFor });
    }),
  );
}

/** Returns a function that puts a new random key. */
function randomPuts(check: Check, sizes: { keyBytes: number; valueBytes: number }) {
  const { prefix, clientFor, session } = check;
  const value = new Uint8Array(sizes.valueBytes);
  return (index: number): Promise<unknown> => {
    const key = new Uint8Array(prefix.length + sizes.keyBytes);
    key.set(prefix);
    randomFillSync(key, prefix.length, RANDOM_KEY_BYTES);
    return clientFor(index).kv.put(key, value, { timeoutMs: session.timeoutMs });
  };
}

/** Deletes the keys, then compacts and defragments if the flags say so. False if keys remain. */
async function cleanUp({ flags, io, session, prefix, clientFor }: Check): Promise<boolean> {
  const { kv } = clientFor(0);
  const limit = { timeoutMs: CLEANUP_TIMEOUT_MS };
  const progress = new ProgressBar(io);
  let revision: number;
  try {
    const deleting = kv.delete(prefix, { prefix: true, ...limit });
    ({ revision } = (await progress.during("deleting keys", deleting)).header);
  } catch (error) {
    io.out(`FAIL: Cleanup failed during key deletion: ERROR(${errorText(error)})\n`);
    return false;
  }
  if (flags.flag("auto-compact")) {
    io.out(`Compacting with revision ${revision}\n`);
    await progress.during("compacting", kv.compact(revision, { physical: true, ...limit }));
    io.out(`Compacted with revision ${revision}\n`);
  }
  for (const endpoint of flags.flag("auto-defrag") ? session.endpoints : []) {
    io.out(`Defragmenting ${goQuote(endpoint)}\n`);
    const { maintenance } = await session.client([endpoint]);
    await progress.during("defragmenting", maintenance.defragment(limit));
    io.out(`Defragmented ${goQuote(endpoint)}\n`);
  }
  return true;
}

function errorLines({ errors }: Measurement): string[] {
  if (errors.size === 0) return [];
  const lines = [...errors].map(([text, count]) => `FAIL: ERROR(${text}) -> ${count}`);
  return ["FAIL: too many errors", ...lines];
}

/** The report of `check perf` for a load at `rate` writes per second. It ends with PASS or FAIL. */
export function perfVerdict(measurement: Measurement, rate: number): readonly string[] {
  const { latencies } = measurement;
  const slowestMs = latencies.percentileMs(100);
  const stddevMs = latencies.stddevMs;
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(6)}s`;
  const writes = `${Math.floor(throughput(measurement)) + 1} writes/s`;
  const lines = [
    ...errorLines(measurement),
    throughput(measurement) > LIMITS.rateShare * rate
      ? `PASS: Throughput is ${writes}`
      : `FAIL: Throughput too low: ${writes}`,
    slowestMs <= LIMITS.slowestMs
      ? `PASS: Slowest request took ${seconds(slowestMs)}`
      : `Slowest request took too long: ${seconds(slowestMs)}`,
    stddevMs <= LIMITS.stddevMs
      ? `PASS: Stddev is ${seconds(stddevMs)}`
      : `Stddev too high: ${seconds(stddevMs)}`,
  ];
  return [...lines, lines.every((line) => line.startsWith("PASS")) ? "PASS" : "FAIL"];
}

async function checkPerf(check: Check): Promise<number> {
  const { io, model } = check;
  const { concurrency, rate } = model;
  const load = { name: "writing", total: Infinity, durationMs: PERF.durationMs, concurrency, rate };
  const signal = io.interruption();
  const measured = await runLoad({ ...load, send: randomPuts(check, PERF) }, io, signal);
  await cleanUp(check);
  // The first seconds of a check prove too little for a PASS.
  if (signal.aborted) throw new ToolError(Exit.error, "interrupted");
  const lines = perfVerdict(measured, rate);
  io.out(`${lines.join("\n")}\n`);
  return lines.at(-1) === "PASS" ? Exit.ok : Exit.error;
}

/** The resident memory of the first endpoint. If it cannot be read, says why and returns null. */
async function memoryOf({ flags, io, session }: Check, when: string): Promise<number | null> {
  const found = await residentBytes(session.endpoints[0]!, certificates(flags), session.timeoutMs);
  if ("value" in found) return found.value;
  const failure = `Could not read process_resident_memory_bytes ${when} the put operations.`;
  io.out(`${found.error}\nFAIL: ${failure}\n`);
  return null;
}

async function checkDatascale(check: Check): Promise<number> {
  const { io, model } = check;
  const { concurrency, keys } = model;
  const before = await memoryOf(check, "before");
  if (before === null) return Exit.error;
  const pairs = `${keys} key-value pairs`;
  const size = `${DATASCALE.keyBytes + DATASCALE.valueBytes} bytes per key-value`;
  const clients = `${concurrency} concurrent clients`;
  io.out(`Start data scale check for work load [${pairs}, ${size}, ${clients}].\n`);
  const signal = io.interruption();
  const load = { name: "writing", total: keys, concurrency, rate: 0 };
  const measured = await runLoad({ ...load, send: randomPuts(check, DATASCALE) }, io, signal);
  const after = await memoryOf(check, "after");
  const isClean = await cleanUp(check);
  for (const line of errorLines(measured)) io.out(`${line}\n`);
  if (signal.aborted) throw new ToolError(Exit.error, "interrupted");
  if (after === null || !isClean || measured.errors.size > 0) return Exit.error;
  io.out(`PASS: Approximate system memory used : ${((after - before) / 2 ** 20).toFixed(2)} MB.\n`);
  return Exit.ok;
}

function flagsOf(prefix: string): readonly FlagSpec[] {
  return [
    { name: "load", type: "string", fallback: "s", usage: "size of the workload: s, m, l or xl" },
    { name: "prefix", type: "string", fallback: prefix, usage: "unused prefix for the keys" },
    {
      name: "auto-compact",
      type: "bool",
      fallback: "false",
      usage: "compact all history afterwards",
    },
    { name: "auto-defrag", type: "bool", fallback: "false", usage: "defragment afterwards" },
  ];
}

/** The commands `check datascale` and `check perf`. */
export const CHECK: Command = {
  name: "check",
  summary: "Commands that test a cluster against fixed workloads",
  group: "Utility commands",
  children: [
    {
      name: "datascale",
      summary: "Measures how much memory the first endpoint needs for many keys",
      flags: flagsOf("/etcdctl-check-datascale/"),
      run: (invocation) => withCheck(invocation, (command) => command, checkDatascale),
    },
    {
      name: "perf",
      summary: "Writes for a minute, and checks throughput and latency",
      flags: flagsOf("/etcdctl-check-perf/"),
      run: (invocation) => withCheck(invocation, (command) => `'${command}'`, checkPerf),
    },
  ],
};
