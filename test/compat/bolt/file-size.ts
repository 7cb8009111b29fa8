// Sends the same requests to etcd and to Skein, and compares the sizes that their quotas count.
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { median } from "../../../bench/proc.ts";
import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { Client, ops } from "../../../src/client/index.ts";
import { type ServerProgram, startServer } from "../ctl/servers.ts";
import { programs, QUICK_START } from "../handover/programs.ts";

/** Skein's database may be this many times as large as etcd's. */
const RATIO_MAX = 1.05;
/**
 * docs/design/small-differences.md states this ratio for random updates of values of such sizes.
 */
const RANDOM_UPDATES = { ratioMax: 1.09, bytesMin: 1000, bytesMax: 5 * 1024 } as const;
const PAGE_BYTES = 4096;
/**
 * The live data of a case, within limits on its keys. The fixed pages of a file do not count then.
 */
const LIVE_BYTES = 8_000_000;
const KEYS = { min: 40, max: 2000 } as const;
/**
 * The updates between two compactions, as a share of the keys. Many small compactions leave the
 * surviving values scattered, and large ones need long free runs.
 */
const ROUNDS = [...new Array<number>(12).fill(0.2), 1, 1];
/** A transaction stays within the default limits of a request. */
const TXN_BYTES_MAX = 1_400_000;
const TXN_PUTS_MAX = 128;
/** Both servers have committed after this time without a write. */
const COMMIT_WAIT_MS = 250;
/**
 * With random updates of values of about a page, the size of each server varies between runs by
 * more than the limit. Such a case always has this many runs, whatever their results are.
 */
const NOISY_RUNS = 5;

interface Case {
  /** The sizes of the values are spread between these two, evenly in their logarithm. */
  readonly bytesMin: number;
  readonly bytesMax: number;
  /** "puts": single puts, with a commit after each few. "txns": large transactions. */
  readonly requests: "puts" | "txns";
  readonly order: "sequential" | "random";
}

/** Sizes as `--sizes` takes them: a number of bytes, or `MIN-MAX` for a mix. */
function sizesOf(prng: Prng): string[] {
  const usual = [256, 1000, 1900, 2100, 3000, 4096, 20_000, 65_536, 100_000, 1_000_000];
  const mixes = ["100-3000", "1000-8000", "200-30000", "10000-200000", "100-1000000"];
  const seeded = Array.from({ length: 3 }, () => [
    prng.between(2, 16) * PAGE_BYTES,
    // Two of these fill their pages, which is the best case for bbolt.
    prng.between(1, 20) * PAGE_BYTES + PAGE_BYTES / 2 - 100,
    sizeBetween(prng, 100, 10_000),
    sizeBetween(prng, 4000, 200_000),
  ]);
  return [...usual, ...mixes, ...seeded.flat()].map(String);
}

function sizeBetween(prng: Prng, min: number, max: number): number {
  return Math.round(min * (max / min) ** prng.float());
}

function keysOf({ bytesMin, bytesMax }: Case): number {
  const isMix = bytesMin < bytesMax;
  const meanBytes = isMix ? (bytesMax - bytesMin) / Math.log(bytesMax / bytesMin) : bytesMin;
  return Math.min(KEYS.max, Math.max(KEYS.min, Math.round(LIVE_BYTES / meanBytes)));
}

/** Puts a value for each of `keys`. Returns the last revision. */
async function writeRound({ kv }: Client, load: Case, keys: number[], prng: Prng): Promise<number> {
  const putsMax = load.requests === "puts" ? 1 : TXN_PUTS_MAX;
  const puts = new Map<string, Uint8Array>();
  let txnBytes = 0;
  const send = async (): Promise<void> => {
    await kv.runTxn({ success: [...puts].map(([key, value]) => ops.put(key, value)) });
    puts.clear();
    txnBytes = 0;
  };
  for (const number of keys) {
    const key = `/objects/${number}`;
    const bytes = sizeBetween(prng, load.bytesMin, load.bytesMax);
    if (puts.size === putsMax || puts.has(key) || txnBytes + bytes > TXN_BYTES_MAX) await send();
    puts.set(key, new Uint8Array(bytes));
    txnBytes += bytes;
  }
  await send();
  return (await kv.put("/round", "")).header.revision;
}

/**
 * The size of the database with one version of each key, then its largest size up to each round.
 */
async function measure(program: ServerProgram, load: Case, seed: number): Promise<number[]> {
  const flags = [...QUICK_START, "--unsafe-no-fsync"];
  if (load.requests === "puts") flags.push("--backend-batch-limit=5");
  const server = await startServer(program, flags);
  const client = new Client({ endpoints: [server.endpoint] });
  const committedBytes = async (): Promise<number> => {
    await sleep(COMMIT_WAIT_MS);
    return (await client.maintenance.status()).dbSize;
  };
  try {
    const prng = new Prng(seed);
    const count = keysOf(load);
    let puts = 0;
    const nextKeys = (share: number): number[] =>
      Array.from({ length: Math.round(count * share) }, () => {
        return load.order === "random" && puts >= count ? prng.below(count) : puts++ % count;
      });
    await writeRound(client, load, nextKeys(1), prng);
    const sizes = [await committedBytes()];
    for (const share of ROUNDS) {
      const revision = await writeRound(client, load, nextKeys(share), prng);
      const before = await committedBytes();
      await client.kv.compact(revision, { physical: true });
      const after = (await client.maintenance.status()).dbSize;
      sizes.push(Math.max(sizes.at(-1)!, before, after));
    }
    return sizes;
  } finally {
    client.close();
    await server.stop();
  }
}

/** The number of runs of each server. Five for all cases would take an hour and a half. */
function runsOf({ order, bytesMax }: Case): number {
  const isAboutOnePage = bytesMax >= PAGE_BYTES / 2 && bytesMax <= 2 * PAGE_BYTES;
  return order === "random" && isAboutOnePage ? NOISY_RUNS : 1;
}

function steadyRatioMaxOf({ order, bytesMin, bytesMax }: Case): number {
  const isWithin = bytesMin >= RANDOM_UPDATES.bytesMin && bytesMax <= RANDOM_UPDATES.bytesMax;
  return order === "random" && isWithin ? RANDOM_UPDATES.ratioMax : RATIO_MAX;
}

/** For each of the sizes that `measure` returns, its median over `runs`. */
function mediansOf(runs: readonly (readonly number[])[]): number[] {
  return runs[0].map((_, at) => median(runs.map((sizes) => sizes[at])));
}

/** Prints the ratios of one case. Returns true if both are within the limit. */
async function compare(name: string, load: Case, seed: number): Promise<boolean> {
  const [etcd, skein] = programs("3.7");
  const theirRuns: number[][] = [];
  const ourRuns: number[][] = [];
  while (ourRuns.length < runsOf(load)) {
    theirRuns.push(await measure(etcd, load, seed));
    ourRuns.push(await measure(skein, load, seed));
  }
  const theirs = mediansOf(theirRuns);
  const [fresh, ...rounds] = mediansOf(ourRuns).map((bytes, at) => bytes / theirs[at]);
  const steady = Math.max(...rounds);
  const isOk = fresh <= RATIO_MAX && steady <= steadyRatioMaxOf(load);
  const ratios = `fresh ${fresh.toFixed(3)}, steady ${steady.toFixed(3)}, runs ${ourRuns.length}`;
  console.log(`${isOk ? "ok" : "FAILED"} ${name} B, ${load.requests}, ${load.order}: ${ratios}`);
  return isOk;
}

/** Runs each size with both orders of updates. The seed chooses which of them has single puts. */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { values } = parseArgs({ args: [...args], options: { sizes: { type: "string" } } });
  const sizes = values.sizes?.split(",") ?? (size === "ci" ? ["4096"] : sizesOf(new Prng(seed)));
  const result = { passed: 0, failed: 0 };
  for (const name of sizes) {
    const [bytesMin, bytesMax = bytesMin] = name.split("-").map(Number);
    const orderOfPuts = seed % 2 === 0 ? "random" : "sequential";
    for (const order of ["sequential", "random"] as const) {
      const requests = order === orderOfPuts ? "puts" : "txns";
      const isOk = await compare(name, { bytesMin, bytesMax, requests, order }, seed);
      result[isOk ? "passed" : "failed"] += 1;
    }
  }
  return result;
}
