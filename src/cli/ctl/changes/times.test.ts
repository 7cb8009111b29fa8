import assert from "node:assert/strict";
import { test } from "node:test";
import { parsePeriod } from "../../../offline/backup/times.ts";
import { localTime, timeFields, timeWord } from "./times.ts";

const NOW = Date.parse("2026-03-02T10:30:00Z");

test("a time means its whole last unit, on the latest day on which it has begun", () => {
  for (const [text, start, lengthMs] of [
    ["3:12Z", "03-02T03:12Z", 60_000],
    ["10:30Z", "03-02T10:30Z", 60_000],
    ["10:30:01Z", "03-01T10:30:01Z", 1000],
    ["00:10+14:00", "03-02T10:10Z", 60_000],
    ["23:00-12:00", "03-01T11:00Z", 60_000],
    ["2026-04-01 03:12", "04-01T03:12", 60_000],
    ["2026-01-01T03:12:05.250+01:00", "01-01T02:12:05.250Z", 1],
    ["1h30m", "03-02T09:00Z", 1],
    ["0s", "03-02T10:30Z", 1],
  ] as const) {
    const startMs = Date.parse(`2026-${start}`);
    assert.deepEqual(parsePeriod(text, NOW), [startMs, startMs + lengthMs - 1], text);
  }
  const days = [
    "2026-02-30",
    "2026-02",
    "2026-02-30T01:00",
    "2026-13-01T01:00",
    "2026-01-01T01:61",
  ];
  for (const text of ["", "12", "-1m", "25:00", "03:12 pm", ...days])
    assert.equal(parsePeriod(text, NOW), null, text);
});

test("a time is shown with its zone", () => {
  const texts = [0, 330, -660].map((east) => localTime(NOW + 999, east).slice(8));
  assert.deepEqual(texts, ["02T10:30:00Z", "02T16:00:00+05:30", "01T23:30:00-11:00"]);
});

test("only a live change is shown with a time, and any other with bounds that contain it", () => {
  for (const [earliestMs, latestMs, isLive, shown, fields] of [
    [1999, 2001, true, [2000], "time not_before not_after"],
    [1999, 2001, false, [1000, 3000], "not_before not_after"],
    [0, 2000, false, [NaN, 2000], "not_after"],
  ] as const) {
    const time = { earliestMs, latestMs, isLive };
    assert.deepEqual(timeWord(time).split("..").map(Date.parse), shown);
    assert.equal(
      timeFields(time)
        .flatMap(([name, json]) => (json ? name : []))
        .join(" "),
      fields,
    );
  }
});
