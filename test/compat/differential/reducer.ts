import type { Difference, Pair } from "./pair.ts";
import { shrink } from "./shrink.ts";
import type { Step } from "./steps.ts";

/** Time limit for reducing one program, in ms. */
const SHRINK_LIMIT_MS = 60_000;
/** Time limit for reducing it further with fresh servers for each attempt, in ms. */
const FRESH_LIMIT_MS = 20_000;

/**
 * The smallest program that was found, and the difference it shows; null when the difference did
 * not show again.
 */
export interface Finding {
  readonly steps: readonly Step[];
  readonly difference: Difference | null;
}

/**
 * Reduces a program that shows a difference, by running smaller variants of it on fresh servers.
 */
export class Reducer {
  readonly #startPair: () => Promise<Pair>;
  #pair: Pair | null = null;
  /**
   * True when servers are emptied between attempts instead of being started anew. That is much
   * faster, but only possible when the difference also shows on emptied servers.
   */
  #reuses = false;

  constructor(startPair: () => Promise<Pair>) {
    this.#startPair = startPair;
  }

  /**
   * Reduces the last of `programs`, whose last step showed a difference. If that program does not
   * show it alone, the ones that ran before it are included.
   */
  async examine(programs: readonly (readonly Step[])[]): Promise<Finding> {
    try {
      const alone = programs.at(-1)!;
      const all = programs.flat();
      if (await this.#fails(alone)) return await this.#small(alone);
      if (all.length > alone.length && (await this.#fails(all))) return await this.#small(all);
      return { steps: alone, difference: null };
    } finally {
      await this.#drop();
    }
  }

  async #small(steps: readonly Step[]): Promise<Finding> {
    this.#reuses = true;
    this.#reuses = await this.#fails(steps);
    const deadlineMs = performance.now() + SHRINK_LIMIT_MS;
    const fails = (candidate: readonly Step[]): Promise<boolean> => this.#fails(candidate);
    const small = await shrink(steps, fails, () => performance.now() < deadlineMs);
    // A difference that shows on emptied servers may not show on fresh ones.
    this.#reuses = false;
    if (!(await this.#fails(small))) return { steps: small, difference: null };
    const freshDeadlineMs = performance.now() + FRESH_LIMIT_MS;
    const smallest = await shrink(small, fails, () => performance.now() < freshDeadlineMs);
    return { steps: smallest, difference: (await this.#run(smallest)).difference };
  }

  async #fails(steps: readonly Step[]): Promise<boolean> {
    return (await this.#run(steps)).difference !== null;
  }

  async #run(steps: readonly Step[]): Promise<{ difference: Difference | null }> {
    if (!this.#reuses) await this.#drop();
    this.#pair ??= await this.#startPair();
    if (this.#reuses && !(await this.#pair.reset())) {
      await this.#drop();
      this.#pair = await this.#startPair();
      await this.#pair.reset();
    }
    const result = await this.#pair.run(steps);
    if (result.etcdDied) await this.#drop();
    return result;
  }

  async #drop(): Promise<void> {
    await this.#pair?.stop();
    this.#pair = null;
  }
}
