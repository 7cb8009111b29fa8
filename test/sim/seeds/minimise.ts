import type { Outcome, Plan, RunPlan } from "./plan.ts";
import type { Done } from "./worker.ts";

/** Most runs to reduce a failure. Each takes about a second. */
const ATTEMPTS_MAX = 40;

/**
 * The kinds of faults that have happened in the run, and the operator: everything that can be left
 * out.
 */
function kindsOf({ counts }: Outcome, kinds: ReadonlySet<string>): readonly string[] {
  return ["operator", ...counts.map(([what]) => what).filter((what) => kinds.has(what))];
}

/** Looks for a plan with fewer kinds of faults and a shorter time that fails in the same way. */
export async function minimise(
  runPlan: RunPlan,
  { plan, outcome }: Done,
  kinds: ReadonlySet<string>,
): Promise<Plan> {
  let best = plan;
  let attempts = 0;
  const attempt = async (smaller: Plan): Promise<boolean> => {
    attempts += 1;
    if (attempts > ATTEMPTS_MAX || (await runPlan(smaller)).wrong !== outcome.wrong) return false;
    best = smaller;
    return true;
  };
  await attempt({ ...best, troubleMsMax: Math.min(plan.troubleMsMax, Math.ceil(outcome.atMs)) });
  for (const kind of kindsOf(outcome, kinds)) {
    await attempt({ ...best, without: [...best.without, kind] });
  }
  // Starts with the shortest time and takes the first that still fails.
  for (const part of [0.05, 0.1, 0.2, 0.35, 0.5, 0.75]) {
    if (await attempt({ ...best, troubleMsMax: Math.ceil(outcome.atMs * part) })) break;
  }
  return best;
}

/** The command that repeats `plan`. */
export function commandOf(suite: string, { seed, without, troubleMsMax }: Plan): string {
  const left = without.length === 0 ? "" : ` --without "${without.join(",")}"`;
  return `npm run long -- ${suite} --from ${seed} --to ${seed + 1} --ms ${troubleMsMax}${left}`;
}
