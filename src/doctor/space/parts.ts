// The parts of a database file, for the bar that skeinctl and the console draw.

import type { Database } from "../facts.ts";
import type { Space } from "./tally.ts";
import type { Usage } from "./usage.ts";

/** Which sizes of `usage` are estimates. It is the total of `space`, or one of its rows. */
export function estimatesOf(
  { coverage }: Pick<Space, "coverage">,
  usage: Usage,
): Record<"live" | "history" | "other" | "free", boolean> {
  const history = !coverage.isExact;
  return { live: usage.unreadValues !== undefined, history, other: history, free: false };
}

/**
 * `other` is what is in use but belongs to no key that was found: mostly partly filled pages.
 * With shards, the keys are those of all members, so their share of this file is unknown.
 */
export function partsOf(
  { fileBytes, inUseBytes }: Database,
  space: Pick<Space, "total"> | null,
  isSharded: boolean,
): Partial<Record<"live" | "history" | "other" | "free", number>> {
  const free = fileBytes - inUseBytes;
  if (space === null) return { other: inUseBytes, free };
  const { liveBytes: live, historyBytes: history } = space.total;
  if (isSharded) return { live, history, free };
  return { live, history, other: Math.max(0, inUseBytes - live - history), free };
}

/**
 * The size in bytes at which the bar of these parts is full. That is the quota, so that a database
 * with room never looks full. Without a quota (0), or above it, the parts fill the bar.
 */
export function fullBarBytes(parts: ReturnType<typeof partsOf>, quotaBytes: number): number {
  const allBytes = Object.values(parts).reduce((a, b) => a + b);
  return Math.max(allBytes, quotaBytes);
}
