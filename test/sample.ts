import type { LongOptions } from "../scripts/test/long.ts";

/** The variants that a suite runs: all at full size, and one chosen by the seed at CI size. */
export function variantsFor<T>(
  all: readonly T[],
  { seed, size }: Pick<LongOptions, "seed" | "size">,
): readonly T[] {
  return size === "full" ? all : [all[seed % all.length]!];
}
