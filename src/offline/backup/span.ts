// Decides which backups and changes belong to a span of revisions and time.

import { type Backup, hasGap } from "../../programs/backup/catalog.ts";
import type { ChangeTime } from "../../programs/backup/change-time.ts";

/** All four bounds are included. An open bound is 0 or Infinity. */
export interface Span {
  readonly fromRevision: number;
  readonly toRevision: number;
  readonly sinceMs: number;
  readonly untilMs: number;
}

/** The span without bounds. */
export const ALWAYS: Span = {
  fromRevision: 0,
  toRevision: Infinity,
  sinceMs: 0,
  untilMs: Infinity,
};

/** The revisions to read from one backup. */
export interface Reading extends Pick<Span, "fromRevision" | "toRevision"> {
  readonly backup: Backup;
  /** They were committed after this time, or the backup before would have them. 0 if unknown. */
  readonly earliestMs: number;
}

/**
 * True if the change may have been committed in the span's time. A change that was caught up late
 * counts for each time within its bounds. Without a lower bound, it would count for every time.
 */
export function mayBeWithin({ sinceMs, untilMs }: Span, time: ChangeTime): boolean {
  const { earliestMs, latestMs, isLive } = time;
  if (earliestMs === 0 && sinceMs > 0) return false;
  return latestMs >= sinceMs && (isLive ? latestMs : earliestMs) <= untilMs;
}

/** Backups overlap. Assigns each revision of a history to the first backup that has it. */
export function readingsOf(backups: readonly Backup[], span: Span): Reading[] {
  const readings: Reading[] = [];
  let next = 0;
  let earliestMs = 0;
  for (const [at, backup] of backups.entries()) {
    const { history, start, end } = backup;
    if (backups[at - 1]?.history !== history) {
      next = 0;
      earliestMs = 0;
    }
    const fromRevision = Math.max(span.fromRevision, next);
    const toRevision = Math.min(span.toRevision, end.revision);
    const isInTime =
      Math.max(start.timeMs, end.timeMs) >= span.sinceMs && earliestMs <= span.untilMs;
    if (isInTime && fromRevision <= toRevision)
      readings.push({ backup, fromRevision, toRevision, earliestMs });
    next = Math.max(next, end.revision + 1);
    earliestMs = end.completeMs;
  }
  return readings;
}

/** A sentence for each part of the span in which the backups may lack changes. */
export function uncoveredParts(
  backups: readonly Backup[],
  span: Span,
  timeText: (timeMs: number) => string,
): string[] {
  const { fromRevision, toRevision, sinceMs, untilMs } = span;
  const parts: string[] = [];
  const { start } = backups[0]!;
  const { end } = backups.at(-1)!;
  if (sinceMs > 0 && sinceMs < start.timeMs)
    parts.push(`The backup has no times before ${timeText(start.timeMs)}.`);
  for (const [at, next] of backups.slice(1).entries()) {
    const previous = backups[at]!;
    const fromMs = previous.end.completeMs;
    const toMs = next.start.timeMs;
    if (!hasGap(previous, next) || untilMs < fromMs || sinceMs > toMs) continue;
    const gap = `The backup has a gap from ${timeText(fromMs)} to ${timeText(toMs)}`;
    if (previous.history !== next.history)
      parts.push(`${gap}, in which the cluster was restored or replaced. Revisions may repeat.`);
    else if (toRevision > previous.end.revision && fromRevision <= next.start.revision)
      parts.push(`${gap}. Changes from that time may be missing.`);
  }
  if (untilMs >= end.completeMs && toRevision > end.revision)
    parts.push(`The backup ends at ${timeText(end.completeMs)}, with revision ${end.revision}.`);
  return parts;
}
