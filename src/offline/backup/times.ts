// Times as people type them in all programs. A time without a zone is in this machine's zone.

import { parseFlagDurationMs } from "../../base/go/go-number.ts";

const TIME = /^(?:(\d{4}-\d\d-\d\d)[T ])?(\d\d?:\d\d)(:\d\d)?(\.\d+)?(Z|[+-]\d\d:\d\d)?$/;
const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const DAY_MS = 24 * 60 * MINUTE_MS;

/** What `parsePeriod` takes, for error messages. */
export const TIME_FORMS =
  "a time such as 03:12 or 2026-01-02T03:12:30Z, a day, or an age such as 10m";

function dayOf(timeMs: number): string | undefined {
  return Number.isNaN(timeMs) ? undefined : new Date(timeMs).toISOString().split("T")[0];
}

/** Date.parse alone would turn February 30 into a day of March. */
function isDay(text: string): boolean {
  return dayOf(Date.parse(text)) === text;
}

/** The first and the last millisecond. */
export type Period = readonly [number, number];

/** Where a time without a date lies: the last that begins by `byMs`, or the first from `fromMs`. */
type Anchor = { readonly byMs: number } | { readonly fromMs: number };

/** True for a time of day, such as `03:12`. */
export function lacksDate(text: string): boolean {
  return TIME.test(text) && TIME.exec(text)![1] === undefined;
}

/**
 * The period that a text means: `03:12` is a whole minute, `2026-01-02` a whole day, and `10m` the
 * instant ten minutes ago. Null if the text is invalid.
 */
export function parsePeriod(
  text: string,
  nowMs: number,
  anchor: Anchor = { byMs: nowMs },
): Period | null {
  const age = parseFlagDurationMs(text, text);
  if ("value" in age) return age.value < 0 ? null : [nowMs - age.value, nowMs - age.value];
  if (isDay(text)) return [Date.parse(`${text}T00:00`), Date.parse(`${text}T24:00`) - 1];
  const [, day, minutes, seconds = "", fraction = "", zone = ""] = TIME.exec(text) ?? [];
  if (minutes === undefined || (day !== undefined && !isDay(day))) return null;
  const clock = `T${minutes.padStart(5, "0")}${seconds}${fraction}${zone}`;
  const lengthMs = fraction !== "" ? 1 : seconds !== "" ? SECOND_MS : MINUTE_MS;
  // The day in another zone differs from that in UTC by at most one.
  const around = (timeMs: number): number[] =>
    [-2, -1, 0, 1, 2].map((days) => Date.parse(dayOf(timeMs + days * DAY_MS) + clock));
  const anchored =
    "byMs" in anchor
      ? around(anchor.byMs).findLast((ms) => ms <= anchor.byMs)
      : around(anchor.fromMs).find((ms) => ms + lengthMs > anchor.fromMs);
  const startMs = day === undefined ? anchored : Date.parse(day + clock);
  if (startMs === undefined || Number.isNaN(startMs)) return null;
  return [startMs, startMs + lengthMs - 1];
}

/** A time in UTC, rounded down to seconds. `--to-time` accepts it. */
export function timeText(timeMs: number): string {
  return new Date(timeMs).toISOString().replace(/\.\d+Z$/, "Z");
}

/** True for a time with a date and a zone, which means the same on every host and on every day. */
export function isAbsoluteTime(text: string): boolean {
  return !lacksDate(text) && TIME.exec(text)?.[5] !== undefined;
}
