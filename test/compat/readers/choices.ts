import { Prng } from "../../../src/base/prng.ts";

/** Seeded choices for generators, whose inputs are mostly ordinary and odd in a few places. */
export class Choices extends Prng {
  /** The probability of each odd choice. */
  oddness = 0.1;

  isOdd(): boolean {
    return this.chance(this.oddness);
  }

  /** `ordinary`, or sometimes one of `odd`. */
  usually<T>(ordinary: T, odd: readonly T[]): T {
    return this.isOdd() ? this.pick(odd) : ordinary;
  }

  /** Between `min` and `max` results of `make`. */
  several<T>(min: number, max: number, make: () => T): T[] {
    return Array.from({ length: min + this.below(max - min + 1) }, make);
  }

  shuffled<T>(items: readonly T[]): T[] {
    const left = [...items];
    return items.flatMap(() => left.splice(this.below(left.length), 1));
  }

  /**
   * Inserts one of `pieces`, possibly in place of a character. The ends are the likeliest places.
   */
  mutated(text: string, pieces: readonly string[]): string {
    const at = this.chance(0.3) ? this.pick([0, text.length]) : this.below(text.length + 1);
    return (text.slice(0, at) + this.pick(pieces) + text.slice(at + this.below(2))).toWellFormed();
  }
}
