// Go's `time.Time`, which the template function `datetime` returns.

import { func, Struct, type TemplateFunction } from "./template/values.ts";

const MONTHS = [
  ..."January February March April May June July".split(" "),
  ..."August September October November December".split(" "),
];
const WEEKDAYS = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");
const DAY_MS = 86_400_000;
const DEFAULT_LAYOUT = "2006-01-02 15:04:05.999999999 -0700 MST";

/** The parts of Go's reference time, longer ones first: https://pkg.go.dev/time#Layout */
const LAYOUT_PART = new RegExp(
  [
    "January|Jan(?![a-z])|Monday|Mon(?![a-z])|MST|2006|002|__2|_2(?!006)|0[1-6]|15|[1-5]|PM|pm",
    "[-Z]07(?:0000|:00:00|00|:00)?",
    "[.,](?:0+|9+)(?!\\d)",
  ].join("|"),
  "g",
);

/** A point in time in a zone. */
interface Moment {
  /** Its UTC fields show the time on the zone's clocks. */
  readonly clock: Date;
  readonly offsetMinutes: number;
  readonly zone: () => string;
}

/** The time `unixMs`, in the zone of the process or in UTC. */
export function timeValue(unixMs: number, isUtc = false): Struct {
  const offsetMinutes = isUtc ? 0 : -new Date(unixMs).getTimezoneOffset();
  const clock = new Date(unixMs + offsetMinutes * 60_000);
  const zone = (): string => (isUtc ? "UTC" : zoneName(unixMs, offsetMinutes));
  const moment = { clock, offsetMinutes, zone };
  const int = (value: number | bigint): TemplateFunction => func([], () => BigInt(value));
  const named = (type: string, value: number, name: string): TemplateFunction =>
    func([], () => new Struct(type, { "": BigInt(value) }, { String: func([], () => name) }));
  const methods = {
    String: func([], () => formatTime(moment, DEFAULT_LAYOUT)),
    Format: func(["string"], (layout) => formatTime(moment, layout)),
    UTC: func([], () => timeValue(unixMs, true)),
    Local: func([], () => timeValue(unixMs)),
    Add: func(["int"], (nanoseconds) =>
      timeValue(unixMs + Number(nanoseconds / 1_000_000n), isUtc),
    ),
    Unix: int(Math.floor(unixMs / 1000)),
    UnixMilli: int(unixMs),
    UnixNano: int(BigInt(unixMs) * 1_000_000n),
    Year: int(clock.getUTCFullYear()),
    Month: named("time.Month", clock.getUTCMonth() + 1, MONTHS[clock.getUTCMonth()]!),
    Day: int(clock.getUTCDate()),
    YearDay: int(yearDay(clock)),
    Weekday: named("time.Weekday", clock.getUTCDay(), WEEKDAYS[clock.getUTCDay()]!),
    Hour: int(clock.getUTCHours()),
    Minute: int(clock.getUTCMinutes()),
    Second: int(clock.getUTCSeconds()),
  };
  return new Struct("time.Time", {}, methods);
}

function yearDay(clock: Date): number {
  return Math.floor((clock.getTime() - Date.UTC(clock.getUTCFullYear(), 0)) / DAY_MS) + 1;
}

/** A locale knows only the abbreviations of its own region. */
function zoneName(unixMs: number, offsetMinutes: number): string {
  for (const locale of ["en-US", "en-GB", "en-AU", "en-IN"]) {
    const parts = new Intl.DateTimeFormat(locale, { timeZoneName: "short" }).formatToParts(unixMs);
    const name = parts.find((part) => part.type === "timeZoneName")!.value;
    if (/^[A-Z]+$/.test(name)) return name;
  }
  return formatOffset(offsetMinutes, offsetMinutes % 60 === 0 ? "-07" : "-0700");
}

function two(value: number): string {
  return String(value).padStart(2, "0");
}

function formatOffset(minutes: number, part: string): string {
  if (minutes === 0 && part.startsWith("Z")) return "Z";
  const numbers = [Math.floor(Math.abs(minutes) / 60), Math.abs(minutes) % 60, 0];
  return (minutes < 0 ? "-" : "+") + part.slice(1).replace(/\d\d/g, () => two(numbers.shift()!));
}

function formatTime({ clock, offsetMinutes, zone }: Moment, layout: string): string {
  const month = MONTHS[clock.getUTCMonth()]!;
  const weekday = WEEKDAYS[clock.getUTCDay()]!;
  const hour = clock.getUTCHours();
  // In the reference time, each of these has its position as its value.
  const numbers = [
    clock.getUTCMonth() + 1,
    clock.getUTCDate(),
    hour % 12 || 12,
    clock.getUTCMinutes(),
    clock.getUTCSeconds(),
    clock.getUTCFullYear() % 100,
  ];
  const others: Record<string, string> = {
    January: month,
    Jan: month.slice(0, 3),
    Monday: weekday,
    Mon: weekday.slice(0, 3),
    2006: String(clock.getUTCFullYear()),
    "002": String(yearDay(clock)).padStart(3, "0"),
    __2: String(yearDay(clock)).padStart(3),
    _2: String(clock.getUTCDate()).padStart(2),
    15: two(hour),
    PM: hour < 12 ? "AM" : "PM",
    pm: hour < 12 ? "am" : "pm",
  };
  return layout.replace(LAYOUT_PART, (part) => {
    if (part === "MST") return zone();
    if (/^[-Z]/.test(part)) return formatOffset(offsetMinutes, part);
    if (/^[.,]/.test(part)) {
      const nanoseconds = String(clock.getUTCMilliseconds()).padStart(3, "0").padEnd(9, "0");
      const fraction = part[0] + nanoseconds.slice(0, part.length - 1);
      return part[1] === "0" ? fraction : fraction.replace(/[.,]?0*$/, "");
    }
    return others[part] ?? String(numbers[Number(part) - 1]).padStart(part.length, "0");
  });
}
