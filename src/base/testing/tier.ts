/**
 * Lets a costly test do less in the quick tier, which is plain `npm test`. Every other way to run
 * a test file, including CI, runs all of its tests at full size.
 */

const IS_QUICK = process.env["SKEIN_TEST_TIER"] === "quick";

/** The reason for which the quick tier skips a test. The runner does not list these skips. */
export const LEFT_TO_FULL_TIER = "left to the full tier";

/** Options for a test that the quick tier skips, such as a costly one without a smaller size. */
export const FULL_TIER = { skip: IS_QUICK && LEFT_TO_FULL_TIER } as const;

/** Chooses the size of a sweep or a property test, such as its number of seeds. */
export function sized<T>(sizes: { readonly quick: T; readonly full: T }): T {
  return IS_QUICK ? sizes.quick : sizes.full;
}
