import type { ViolationKind } from "./violation.ts";

/** Everything that determines a run. With the same commit, equal plans give equal runs. */
export interface Plan {
  readonly seed: number;
  /** Kinds of faults to leave out; "operator" leaves out the operator. */
  readonly without: readonly string[];
  /** The time of faults ends at the latest after this many virtual ms. */
  readonly troubleMsMax: number;
}

/** The result of a run. */
export interface Outcome {
  readonly wrong: ViolationKind | null;
  readonly message: string;
  readonly atMs: number;
  readonly counts: readonly (readonly [string, number])[];
  /** A hash over all steps, which is equal for equal runs. */
  readonly hash: number;
}

/** Runs a plan to its end or to the first violation. */
export type RunPlan = (plan: Plan) => Outcome | Promise<Outcome>;
