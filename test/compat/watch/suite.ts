import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { until } from "../../until.ts";
import { message } from "../errors/proto-writer.ts";
import { generateProgram, type Step } from "./program.ts";
import { WatchPair } from "./watch-pair.ts";

const PROGRAMS = { ci: 5, full: 300 } as const;
const STEPS = 40;
const FAILURES_MAX = 5;
/**
 * Sizes of values in bytes. The events of one revision with them exceed a fragment, which has at
 * most 2 MiB.
 */
const LARGE_VALUES = [700_000, 800_000, 900_000, 500_000, 100, 1_400_000];
/** Time in which a surplus response would arrive, in ms. */
const LARGE_WAIT_MS = 300;

/**
 * Runs the same random programs of writes and watches on etcd 3.7 and on Skein. Each watcher must
 * receive the same events in the same responses. `--from A --to B` runs programs A to B
 * (inclusive).
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const from = argument(args, "--from") ?? 0;
  const to = argument(args, "--to") ?? PROGRAMS[size] - 1;
  const prng = new Prng(seed);
  const seeds = Array.from({ length: to + 1 }, () => prng.uint32());
  let passed = 0;
  let failed = 0;
  const tell = (name: string, difference: string | null): void => {
    if (difference === null) passed += 1;
    else {
      failed += 1;
      console.log(`${name} differs at ${difference}`);
    }
  };
  let pair = await WatchPair.start();
  try {
    for (let number = from; number <= to && failed < FAILURES_MAX; number += 1) {
      const difference = await runProgram(pair, generateProgram(seeds[number]!, STEPS));
      const again = `npm run long -- watch --seed ${seed} --from ${number} --to ${number}`;
      tell(`program ${number} (again: ${again})`, difference);
      if (difference === null) continue;
      await pair.stop();
      pair = await WatchPair.start();
    }
    // Last, because Skein sends a watcher that catches up on these revisions shorter responses than
    // etcd (docs/concepts/watches.md).
    tell("large revisions", await largeRevisions(pair));
  } finally {
    await pair.stop();
  }
  console.log(`watch: ${passed} programs agree, ${failed} differ`);
  return { passed, failed };
}

function argument(args: readonly string[], name: string): number | undefined {
  const at = args.indexOf(name);
  return at < 0 ? undefined : Number(args[at + 1]);
}

async function runProgram(pair: WatchPair, steps: readonly Step[]): Promise<string | null> {
  pair.begin();
  for (const [at, step] of steps.entries()) {
    const difference = await pair.step(step);
    if (difference !== null) return `step ${at}, ${JSON.stringify(step, printable)}: ${difference}`;
  }
  const difference = await pair.settle(100);
  return difference === null ? null : `the end: ${difference}`;
}

function printable(_name: string, value: unknown): unknown {
  if (typeof value === "bigint") return String(value);
  if (value instanceof Uint8Array) return Buffer.from(value).toString("latin1");
  return value;
}

/**
 * Deletes large keys while four watchers are open: with and without the previous values, which make
 * the events 4 MB large, and with and without fragments.
 */
async function largeRevisions(pair: WatchPair): Promise<string | null> {
  pair.begin();
  for (const [at, bytes] of LARGE_VALUES.entries()) {
    const request = message([1, `large${at}`], [2, "v".repeat(bytes)]);
    await pair.write("/etcdserverpb.KV/Put", request);
  }
  const range = { key: "large", rangeEnd: "largf", startRevision: 0 };
  for (const fragment of [false, true]) {
    for (const prevKv of [false, true]) {
      const fields = { ...range, fragment, prevKv };
      const difference = await pair.step({ kind: "create", stream: 0, fields });
      if (difference !== null) return `creating: ${difference}`;
    }
  }
  await pair.write("/etcdserverpb.KV/DeleteRange", message([1, "large"], [2, "largf"]));
  const [fromEtcd, fromSkein] = pair.told(0);
  const eventCount = fromEtcd.filter(({ isCreated }) => isCreated).length * LARGE_VALUES.length;
  await until(() => fromEtcd.flatMap(({ events }) => events).length >= eventCount, {
    what: "etcd's events of the deletion",
  });
  const difference = await pair.settle(LARGE_WAIT_MS);
  if (difference !== null) return `the deletion: ${difference}`;
  const fragments = fromSkein.filter(({ isFragment }) => isFragment).length;
  return fragments > 1 ? null : `the deletion: ${fragments} fragments`;
}
