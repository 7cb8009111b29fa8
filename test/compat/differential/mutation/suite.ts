import type { LongOptions, LongResult } from "../../../../scripts/test/long.ts";
import { type Failure, testMutants } from "../../../mutation/kills.ts";
import { skeinAt } from "../../ctl/servers.ts";
import { programsOf } from "../programs/program.ts";
import { Pair, printDifference } from "../pair.ts";
import { type DifferentialMutant, MUTANTS } from "./mutants.ts";

/**
 * The numbers of programs in a mutant's trials. Each trial begins with the first program, because
 * a program depends on the data of those before it. Most mutants need only the short trial.
 */
const PROGRAM_COUNTS = [25, 200];

interface Trial {
  readonly seed: number;
  readonly programs: number;
  readonly members: number;
}

/** Tests the differential tester: random programs must show each mutant. */
export function run({ seed, args }: LongOptions): Promise<LongResult> {
  const trialsOf = ({ members }: DifferentialMutant): Trial[] =>
    PROGRAM_COUNTS.map((programs) => ({ seed, programs, members }));
  return testMutants({ mutants: MUTANTS, trialsOf, search }, args);
}

async function search(root: string, trials: readonly Trial[]): Promise<Failure<Trial> | null> {
  for (const trial of trials) {
    const text = await firstDifference(root, trial);
    if (text !== null) return { trial, text };
  }
  return null;
}

async function firstDifference(root: string, trial: Trial): Promise<string | null> {
  const { seed, programs, members } = trial;
  let pair = await Pair.start(skeinAt(root), members);
  try {
    for (const [number, program] of programsOf(seed, programs, members).entries()) {
      const { difference, etcdDied } = await pair.run(program());
      if (difference !== null) {
        const summary = `program ${number}, step ${difference.at} (${difference.step.call})`;
        return [summary, ...printDifference(difference)].join("\n");
      }
      if (!etcdDied) continue;
      await pair.stop();
      pair = await Pair.start(skeinAt(root), members);
    }
    return null;
  } finally {
    await pair.stop();
  }
}
