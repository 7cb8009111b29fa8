import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { damageDatabase, damageChecksums, isContent } from "./database.ts";
import { sampleDatabase, sampleLog } from "./large-values.ts";
import { damageLog } from "./log.ts";
import { Tally } from "./tally.ts";
import { makeTarget } from "./target.ts";

/** One byte in this many is damaged, starting from one that the seed determines. */
const STRIDES = {
  ci: { log: 199, database: 599, checksums: 7 },
  full: { log: 1, database: 1, checksums: 1 },
} as const;
/** How many bytes are damaged in each file of the directory with large values. */
const SAMPLES = { ci: 8, full: 1000 } as const;
/** That directory has about nine large values, some of them only in the log. */
const LARGE_CHANCE = 0.15;

/**
 * Damages each byte of a small log and of a small database in turn, and cuts both at each length.
 * Then does the same at a sample of the bytes of a directory with large values.
 *
 * Damage of the log must be reported, or may cost the newest entries, but none that is in the
 * database. Damage of the database must be reported or have no effect on any bucket. Without the
 * checksums of its pages, which are missing after etcd has written, changed keys and values may be
 * served, as nothing in the format reveals them. A report must name the file, the place in it, and
 * a remedy; no damage may end in an error of another kind, such as a failed assert.
 *
 * The argument `log`, `database` or `large` runs only that part. An argument such as `2/8` runs the
 * second of eight equal shares, which together try every case if they have the same seed.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const target = makeTarget(seed);
  const tally = new Tally(isContent);
  const strides = STRIDES[size];
  const parts = args.filter((arg) => !arg.includes("/"));
  const share = shareOf(args.find((arg) => arg.includes("/")) ?? "1/1");
  const isWanted = (part: string): boolean => parts.length === 0 || parts.includes(part);
  if (isWanted("log")) damageLog(target, tally, offsets(seed, strides.log, share));
  if (isWanted("database")) {
    for (const hasChecksums of [true, false]) {
      damageDatabase(target, tally, {
        offsets: offsets(seed, strides.database, share),
        hasChecksums,
      });
    }
    damageChecksums(target, tally, offsets(seed, strides.checksums, share));
  }
  if (isWanted("large")) {
    const large = makeTarget(seed, LARGE_CHANCE);
    const prng = new Prng(seed + share.place);
    const count = Math.ceil(SAMPLES[size] / share.count);
    damageLog(large, tally, sampleLog(large, prng, count));
    for (const hasChecksums of [true, false]) {
      damageDatabase(large, tally, { offsets: sampleDatabase(large, prng, count), hasChecksums });
    }
  }
  return tally.finish();
}

/** One of `count` shares of the cases; `place` counts from 0. */
interface Share {
  readonly place: number;
  readonly count: number;
}

function shareOf(text: string): Share {
  const [, number = 0, count = 0] = /^(\d+)\/(\d+)$/.exec(text)?.map(Number) ?? [];
  if (number < 1 || number > count) throw new Error(`${text} is no share such as 2/8`);
  return { place: number - 1, count };
}

function* offsets(seed: number, stride: number, { place, count }: Share): Generator<number> {
  for (let at = (seed % stride) + place * stride; ; at += stride * count) yield at;
}
