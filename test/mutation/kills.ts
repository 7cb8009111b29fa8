// The rule for what kills a mutant. Every suite with a fixed list of mutants uses it.
//
// A trial is one seed, one test file, or the like. A failed trial kills a mutant only if the same
// trial passes with the harmless control, and the failure does not come from a malformed mutant.
import { inspect } from "node:util";
import { mapConcurrently } from "../../scripts/test/job.ts";
import type { LongResult } from "../../scripts/test/long.ts";
import { CONTROL, type Mutant, ROOT, withMutant } from "./mutant.ts";

/** These errors show that a mutant no longer fits the code around it. Any suite would meet them. */
const MALFORMED =
  /ReferenceError|SyntaxError|ERR_MODULE_NOT_FOUND|is not (?:defined|a function|a constructor)/u;

/** A failed trial. */
export interface Failure<Trial> {
  readonly trial: Trial;
  /** A summary in the first line, and then all that is known, such as stacks and members' logs. */
  readonly text: string;
  /** True if no check of the suite has failed, as when a member did not start. */
  readonly isUnrelated?: boolean;
}

/** How a suite looks for its mutants. A `Trial` is plain data, which is printed as its name. */
export interface MutantSuite<Trial, M extends Mutant = Mutant> {
  readonly mutants: readonly M[];
  /** The number of mutants that are tested at the same time; by default one. */
  readonly jobs?: number;
  /** The trials of which one must kill the mutant. */
  trialsOf(mutant: M): readonly Trial[];
  /** Runs the trials in order on the sources in `root`, until one fails. */
  search(root: string, trials: readonly Trial[]): Promise<Failure<Trial> | null>;
}

/** Makes copies of the sources, and prints. Tests replace both. */
export interface Surroundings {
  readonly withMutant: typeof withMutant;
  readonly print: (line: string) => void;
}

/**
 * Tests the mutants that match `--only PATTERN` in `args`, and the control. `--only control` runs
 * just the control, with the first trial of each mutant.
 * @throws Error if the pattern matches nothing.
 */
export function testMutants<Trial, M extends Mutant>(
  suite: MutantSuite<Trial, M>,
  args: readonly string[],
  surroundings: Surroundings = { withMutant, print: console.log },
): Promise<LongResult> {
  const only = args.includes("--only") ? args[args.indexOf("--only") + 1]! : "";
  const isControlOnly = only === CONTROL.name;
  const mutants = suite.mutants.filter(({ name }) => isControlOnly || new RegExp(only).test(name));
  if (mutants.length === 0) throw new Error(`--only ${only} matches no mutant`);
  return surroundings.withMutant(CONTROL, async (controlRoot) => {
    const judge = new Judge(suite, controlRoot, surroundings);
    for (const mutant of mutants) await judge.passesWithControl(suite.trialsOf(mutant)[0]!);
    const tested = isControlOnly ? [] : mutants;
    const kills = await mapConcurrently(tested, suite.jobs ?? 1, (each) => judge.isKilled(each));
    const results = [...kills, await judge.hasControlSurvived()];
    const passed = results.filter(Boolean).length;
    return { passed, failed: results.length - passed };
  });
}

/** `failed anyway`: the trial also fails on the original sources, as an open seed does. */
type ControlOutcome = "passed" | "killed" | "failed anyway";

class Judge<Trial, M extends Mutant> {
  readonly #suite: MutantSuite<Trial, M>;
  readonly #controlRoot: string;
  readonly #surroundings: Surroundings;
  /** By the name of the trial. */
  readonly #controlOutcomes = new Map<string, Promise<ControlOutcome>>();

  constructor(suite: MutantSuite<Trial, M>, controlRoot: string, surroundings: Surroundings) {
    this.#suite = suite;
    this.#controlRoot = controlRoot;
    this.#surroundings = surroundings;
  }

  async isKilled(mutant: M): Promise<boolean> {
    const { print } = this.#surroundings;
    const failure = await this.#surroundings.withMutant(mutant, (root) =>
      this.#ownFailure(root, this.#suite.trialsOf(mutant), mutant.fires),
    );
    if (failure === null) {
      print(`NOT FOUND  ${mutant.name}: ${mutant.what}`);
      return false;
    }
    if (failure.isUnrelated === true || MALFORMED.test(failure.text)) {
      print(`MALFORMED  ${mutant.name}: ${nameOf(failure.trial)}: ${failure.text}`);
      return false;
    }
    print(`found  ${mutant.name}: ${summaryOf(failure)}`);
    return true;
  }

  async passesWithControl(trial: Trial): Promise<boolean> {
    const outcome = this.#controlOutcomes.get(nameOf(trial)) ?? this.#runControl(trial);
    this.#controlOutcomes.set(nameOf(trial), outcome);
    return (await outcome) === "passed";
  }

  async hasControlSurvived(): Promise<boolean> {
    const outcomes = await Promise.all(this.#controlOutcomes.values());
    const passed = outcomes.filter((outcome) => outcome === "passed").length;
    const hasSurvived = passed > 0 && !outcomes.includes("killed");
    const verdict = hasSurvived ? "survived" : "FAILED";
    this.#surroundings.print(`${verdict}  control: passed ${passed} of ${outcomes.length} trials`);
    return hasSurvived;
  }

  /** The first failure that contains the text `fires`, and that the control does not share. */
  async #ownFailure(
    root: string,
    trials: readonly Trial[],
    fires = "",
  ): Promise<Failure<Trial> | null> {
    const failure = trials.length === 0 ? null : await this.#suite.search(root, trials);
    if (failure === null) return null;
    const isWanted = failure.text.includes(fires);
    if (isWanted && (await this.passesWithControl(failure.trial))) return failure;
    return this.#ownFailure(root, trials.slice(trials.indexOf(failure.trial) + 1), fires);
  }

  async #runControl(trial: Trial): Promise<ControlOutcome> {
    const failure = await this.#suite.search(this.#controlRoot, [trial]);
    if (failure === null) return "passed";
    if ((await this.#suite.search(ROOT, [trial])) !== null) {
      this.#surroundings.print(`FAILS WITHOUT A MUTANT  ${summaryOf(failure)}`);
      return "failed anyway";
    }
    this.#surroundings.print(`FAILS WITH THE CONTROL  ${nameOf(trial)}: ${failure.text}`);
    return "killed";
  }
}

function nameOf(trial: unknown): string {
  return inspect(trial, { breakLength: Number.POSITIVE_INFINITY });
}

function summaryOf({ trial, text }: Failure<unknown>): string {
  return `${nameOf(trial)}: ${text.split("\n", 1)[0]}`;
}
