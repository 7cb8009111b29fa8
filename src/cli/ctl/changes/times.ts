// Times as people type and read them. A time without a zone is in this machine's zone.

import { parseFlagDurationMs } from "../../../base/go/go-number.ts";
import type { RecordedChange } from "../../utl/backup/read-changes.ts";

const TIME = /^(?:(\d{4}-\d\d-\d\d)[T ])?(\d\d?:\d\d)(:\d\d)?(\.\d+)?(Z|[+-]\d\d:\d\d)?$/;
const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;
const DAY_MS = 24 * 60 * MINUTE_MS;

type ChangeTime = RecordedChange["time"];

function dayOf(timeMs: number): string | undefined {
  return Number.isNaN(timeMs) ? undefined : new Date(timeMs).toISOString().split("T")[0];
}

/**
 * The first and last millisecond that a text means: `03:12` is a whole minute, the last one of that
 * name that has begun. `10m` is the instant ten minutes ago. Null if the text is invalid.
 */
export function parsePeriod(text: string, nowMs: number): [number, number] | null {
  const age = parseFlagDurationMs(text, text);
  if ("value" in age) return age.value < 0 ? null : [nowMs - age.value, nowMs - age.value];
  const [, day, minutes, seconds = "", fraction = "", zone = ""] = TIME.exec(text) ?? [];
  // Date.parse turns February 30 into a day of March.
  if (minutes === undefined || (day !== undefined && dayOf(Date.parse(day)) !== day)) return null;
  const clock = `T${minutes.padStart(5, "0")}${seconds}${fraction}${zone}`;
  // The day in another zone differs from that in UTC by at most one.
  const recent = [1, 0, -1, -2].map((days) => Date.parse(dayOf(nowMs + days * DAY_MS) + clock));
  const startMs = day === undefined ? recent.find((ms) => ms <= nowMs) : Date.parse(day + clock);
  if (startMs === undefined || Number.isNaN(startMs)) return null;
  const lengthMs = fraction !== "" ? 1 : seconds !== "" ? SECOND_MS : MINUTE_MS;
  return [startMs, startMs + lengthMs - 1];
}

/** RFC 3339, rounded down to seconds. `eastMinutes` is the zone's offset from UTC. */
export function localTime(timeMs: number, eastMinutes = -new Date(timeMs).getTimezoneOffset()) {
  const clock = new Date(timeMs + eastMinutes * MINUTE_MS).toISOString().replace(/\..*/, "");
  if (eastMinutes === 0) return `${clock}Z`;
  const offset = new Date(Math.abs(eastMinutes) * MINUTE_MS).toISOString().slice(11, 16);
  return `${clock}${eastMinutes < 0 ? "-" : "+"}${offset}`;
}

/** One word: the time of a live change, or else `EARLIEST..LATEST`, rounded outwards. */
export function timeWord({ earliestMs, latestMs, isLive }: ChangeTime): string {
  if (isLive) return localTime(latestMs);
  return `${earliestMs === 0 ? "" : localTime(earliestMs)}..${localTime(latestMs + SECOND_MS - 1)}`;
}

/** The fields of `-w json`, with null for those that are unknown. */
export function timeFields(time: ChangeTime | undefined): [string, string | null][] {
  const json = (timeMs = 0) => (timeMs === 0 ? null : JSON.stringify(new Date(timeMs)));
  return [
    ["time", time?.isLive ? json(time.latestMs) : null],
    ["not_before", json(time?.earliestMs)],
    ["not_after", json(time?.latestMs)],
  ];
}
