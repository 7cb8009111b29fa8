/** The registry of suites as a flat list of runs: one for each suite, and one for each variant. */
import { type Lane, type LongSize, type Need, SUITES, type Variant } from "./suites.ts";

/** A step of CI, a job of the nightly workflow, and an entry of test/results.json. */
export interface Run {
  /** The suite, and for a variant the option that selects it. */
  readonly name: string;
  readonly needs: readonly Need[];
  /** The size in the qualification. */
  readonly size: LongSize;
  /** Arguments that set that size more exactly. */
  readonly amount: string;
  readonly lane: Lane;
  readonly minutes: number;
}

/**
 * The seed of CI and of the qualification. Never change it to avoid a failure
 * (docs/design/testing.md#seeds).
 */
export const SEED = 1;
/** Every seed is below this number. */
export const SEED_MAX = 2 ** 32;

function runOf(name: string, { release }: Variant, needs: readonly Need[] = []): Run {
  const [size, ...amount] = release.size.split(" ") as [LongSize, ...string[]];
  const { lane, minutes } = release;
  return { name, needs, size, amount: amount.join(" "), lane, minutes };
}

/** Every suite, followed by its variants. */
export const RUNS: readonly Run[] = Object.entries(SUITES).flatMap(([name, suite]) => [
  runOf(name, suite, suite.needs),
  ...Object.entries(suite.variants ?? {}).map(([option, variant]) =>
    runOf(`${name} ${option}`, variant, suite.needs),
  ),
]);

/** The names of the runs in virtual time. No delay can change their outcome. */
export const SIMULATIONS = RUNS.filter(({ lane }) => lane === "simulation").map(({ name }) => name);

/** What `npm run long` starts for a command line. */
export interface Invocation {
  readonly module: string;
  /** The arguments that the module receives. */
  readonly args: readonly string[];
  readonly hasIoThreads: boolean;
}

/**
 * Applies the variants of the suite `name` that `args` select.
 * @throws Error if one of several variants has its own module, which would ignore the others.
 */
export function invocationOf(name: string, args: readonly string[]): Invocation {
  const suite = SUITES[name]!;
  const selected = Object.entries(suite.variants ?? {}).filter(([option]) =>
    ` ${args.join(" ")} `.includes(` ${option} `),
  );
  const hasIoThreads = suite.hasIoThreads ?? selected.some(([, variant]) => variant.hasIoThreads);
  for (const [option, { module }] of selected) {
    if (module === undefined) continue;
    if (selected.length > 1) throw new Error(`run ${option} without the other variants of ${name}`);
    return { module, args: args.filter((arg) => arg !== option), hasIoThreads };
  }
  return { module: suite.module, args, hasIoThreads };
}
