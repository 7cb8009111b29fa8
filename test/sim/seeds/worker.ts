import type { Outcome, Plan, RunPlan } from "./plan.ts";

/** A plan to run. With `isTwice`, it runs again to check that both runs are equal. */
export interface Job {
  readonly plan: Plan;
  readonly isTwice: boolean;
}

/**
 * Options of V8 for a worker. All cores are busy with workers, so helper threads for the garbage
 * collector would only compete with them. A larger space for young objects means that fewer of them
 * live long enough to be copied. Workers run for long, so larger compiled functions pay off.
 */
export const WORKER_FLAGS: readonly string[] = [
  "--single-threaded-gc",
  "--min-semi-space-size=128",
  "--max-semi-space-size=128",
  // Nothing outlives its seed, so little belongs into the old space, and it is rarely collected.
  "--no-allocation-site-pretenuring",
  "--initial-old-space-size=600",
  "--external-memory-accounted-in-global-limit",
  "--no-flush-bytecode",
  "--max-inlined-bytecode-size-cumulative=3000",
];

export interface Done {
  readonly plan: Plan;
  readonly outcome: Outcome;
}

/** Makes this process a worker, which runs each plan that it receives. */
export function serve(runPlan: RunPlan): void {
  const work = async ({ plan, isTwice }: Job): Promise<Done> => {
    const outcome = await runPlan(plan);
    if (!isTwice || outcome.wrong !== null) return { plan, outcome };
    const again = await runPlan(plan);
    if (again.hash === outcome.hash) return { plan, outcome };
    const message = "the same seed gave another run: something besides the seed got in";
    return { plan, outcome: { ...outcome, wrong: "crash", message } };
  };
  process.on("message", (job: Job) => void work(job).then((done) => process.send!(done)));
}
