import type { LongOptions, LongResult } from "../../../scripts/test/long.ts";
import { Prng } from "../../../src/base/prng.ts";
import { skeinProgram, startServer } from "../ctl/servers.ts";
import type { RunningServer, ServerProgram } from "../ctl/servers.ts";
import { oraclePath } from "../oracles/oracles.ts";
import { randomProgram, SCRIPTED } from "./programs.ts";
import { LockDriver, type Step } from "./driver.ts";

const SIZES = {
  ci: { programs: 6, steps: 60 },
  full: { programs: 200, steps: 200 },
} as const;

/** Number of pairs of servers that run at the same time. They spend most of their time waiting. */
const LANES = { ci: 1, full: 4 } as const;

/**
 * Sends the same calls of locks and elections to etcd 3.7 and to Skein. The answers, the order of
 * the owners, the keys after each step and what observers receive must be equal. `--programs N`
 * sets the number of random programs.
 */
export async function run({ seed, size, args }: LongOptions): Promise<LongResult> {
  const { steps } = SIZES[size];
  const at = args.indexOf("--programs");
  const programs = at < 0 ? SIZES[size].programs : Number(args[at + 1]);
  const scripted = Object.entries(SCRIPTED).map(([name, script]) => ({ name, make: () => script }));
  const random = Array.from({ length: programs }, (_, at) => ({
    name: `random ${seed + at}`,
    make: () => randomProgram(new Prng(seed + at), steps),
  }));
  const left = [...scripted, ...random];
  const differences: string[] = [];
  let passed = 0;
  const lane = async (): Promise<void> => {
    const both = await startBoth();
    const [etcd, skein] = both.map(({ endpoint }) => endpoint);
    try {
      while (left.length > 0 && differences.length === 0) {
        const { name, make } = left.shift()!;
        const difference = await compare(make(), etcd!, skein!);
        if (difference === null) passed += 1;
        else differences.push(`${name}: ${difference}`);
      }
    } finally {
      await Promise.all(both.map((server) => server.stop()));
    }
  };
  await Promise.all(Array.from({ length: LANES[size] }, lane));
  for (const difference of differences) console.log(difference);
  return { passed, failed: differences.length };
}

function startBoth(): Promise<RunningServer[]> {
  const etcd = oraclePath("etcd", "3.7");
  if (etcd === undefined) throw new Error("etcd 3.7 is missing: npm run oracles");
  const oracle = { label: "etcd 3.7", command: etcd, prefix: ["--log-level=error"] };
  // Nothing that is compared depends on the disk.
  const start = (program: ServerProgram): Promise<RunningServer> =>
    startServer(program, ["--unsafe-no-fsync"]);
  return Promise.all([start(oracle), start(skeinProgram())]);
}

/** Runs a program on both servers and returns the first difference, or null. */
async function compare(
  steps: readonly Step[],
  etcd: string,
  skein: string,
): Promise<string | null> {
  const drivers = [new LockDriver(etcd, true), new LockDriver(skein, false)];
  let broken = 0;
  // Numbers the errors, so that two servers that are both stuck do not count as equal.
  const say = (driver: LockDriver, step: Step): Promise<string> =>
    driver.say(step).catch((error: unknown) => `${(broken += 1)}: ${String(error)}`);
  for (const [at, step] of steps.entries()) {
    const [left, right] = await Promise.all(drivers.map((driver) => say(driver, step)));
    if (left === right) continue;
    for (const driver of drivers) driver.close();
    return `step ${at} ${shown(step)}:\n  etcd  ${left}\n  skein ${right}`;
  }
  const [left, right] = drivers.map((driver) => driver.close().join("\n    "));
  return left === right ? null : `observers:\n  etcd  ${left}\n  skein ${right}`;
}

function shown(step: Step): string {
  return JSON.stringify(step, (_, value: unknown) =>
    typeof value === "bigint" ? String(value) : value,
  );
}
