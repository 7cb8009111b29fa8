/** A time in UTC, rounded down to seconds. `--to-time` accepts it. */
export function timeText(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/\.\d+Z$/, "Z");
}

/** RFC 3339. The zone is required, because the hosts of a cluster may differ in theirs. */
const TIME = /^(\d{4}-\d\d-\d\d)[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/;

/** Parses a time with a zone to ms since the epoch; null if it is invalid. */
export function parseTime(text: string): number | null {
  const timeMs = Date.parse(text);
  const day = TIME.exec(text)?.[1];
  if (day === undefined || Number.isNaN(timeMs)) return null;
  // Date.parse turns February 30 into a day of March.
  return timeText(Date.parse(day)).startsWith(day) ? timeMs : null;
}
