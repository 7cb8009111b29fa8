// The times of changes, as people read them.

import type { RecordedChange } from "../../../offline/backup/read-changes.ts";

const SECOND_MS = 1000;
const MINUTE_MS = 60 * SECOND_MS;

type ChangeTime = RecordedChange["time"];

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
