import type { CallOptions, RangeOptions, RangeResult } from "../../client/index.ts";

/** The size that a page should have. One that is twice as large is not received. */
const PAGE_BYTES = 1024 * 1024;

/** Reads the pages of a range, with as many keys as make a page small, whatever their values. */
export class Pager {
  /** The most keys in a page. It may be changed between pages. */
  keysMax: number;
  #fittingKeys = Infinity;

  constructor(keysMax: number) {
    this.keysMax = keysMax;
  }

  /** Calls `range` with `options` and a limit; again with a lower one if the page is too large. */
  async read(
    options: RangeOptions & CallOptions,
    range: (options: RangeOptions & CallOptions) => Promise<RangeResult>,
  ): Promise<RangeResult> {
    for (;;) {
      const limit = Math.min(this.#fittingKeys, this.keysMax);
      let isTooLarge = false;
      const admitsResponse = (bytes: number): boolean => {
        this.#fittingKeys = Math.max(Math.floor((limit * PAGE_BYTES) / bytes), 1);
        isTooLarge = limit > 1 && bytes > 2 * PAGE_BYTES;
        return !isTooLarge && (options.admitsResponse?.(bytes) ?? true);
      };
      try {
        return await range({ ...options, limit, admitsResponse });
      } catch (error) {
        if (!isTooLarge) throw error;
      }
    }
  }
}
