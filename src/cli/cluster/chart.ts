// Draws the waits of one side over time. All charts have the same linear scale, up to the time
// limit of a put. Colour only repeats what the characters say.
import { columnAt, type Tally, type Waits } from "./waits.ts";
import { PUT_TIMEOUT_MS, type Recording } from "./writer.ts";

const STYLES = { plain: 0, bold: 1, faint: 2, bad: 31, good: 32, slow: 33, key: 36 } as const;
const EIGHTHS = " ▁▂▃▄▅▆▇█";
/** A bar has this cell while one of its puts still waits. */
export const WAITING_CELL = "░";
/** The columns to the left of the bars. */
const AXIS_COLUMNS = 7;
/** The chart scrolls ahead to leave this room for the name and the cost of the latest fault. */
const LABEL_COLUMNS = 19;
/** A person notices a wait of this length, so its bar is no longer green. */
const SLOW_MS = 250;

/** Gives `text` a style. Styles do not nest. */
export function paint(style: keyof typeof STYLES, text: string): string {
  return `\u001B[${STYLES[style]}m${text}\u001B[0m`;
}

function durationText(ms: number): string {
  return Math.round(ms) < 1000 ? `${Math.round(ms)} ms` : `${(ms / 1000).toFixed(1)} s`;
}

/** The figures of a side, in one line. */
export function tallyText({ succeeded, failed, waiting, longestMs }: Tally): string {
  return [
    paint(failed > 0 ? "bad" : "good", `${failed} failed`.padStart(10)),
    paint("bold", `longest wait ${durationText(longestMs).padEnd(6)}`),
    paint(waiting > 0 ? "slow" : "plain", `${waiting} waiting`),
    `${succeeded} succeeded`,
  ].join("   ");
}

/** The columns of the recording that fit a terminal of `columns`. `end` is exclusive. */
function windowOf({ nowMs, marks }: Recording, columns: number) {
  const width = Math.max(1, columns - AXIS_COLUMNS);
  const end = columnAt(nowMs) + 1;
  const labelEnd = (marks.findLast(({ isFault }) => isFault)?.column ?? 0) + LABEL_COLUMNS;
  return { start: Math.max(0, end - width, labelEnd - width), end, width };
}

/** One cell of a bar. Row 0 is the lowest. */
function cellOf({ failed, waiting, longestMs }: Tally, row: number, height: number): string {
  const eighths = Math.min(8, Math.ceil((longestMs / PUT_TIMEOUT_MS) * height * 8) - row * 8);
  if (eighths <= 0) return " ";
  if (waiting > 0) return paint("slow", WAITING_CELL);
  if (failed > 0) return paint("bad", EIGHTHS[eighths]!);
  return paint(longestMs < SLOW_MS ? "good" : "slow", EIGHTHS[eighths]!);
}

/** `height` lines of bars, a line that marks the failures, and a line with each fault's cost. */
export function chartLines(
  waits: Waits,
  recording: Recording,
  columns: number,
  height: number,
): string[] {
  const { start, end } = windowOf(recording, columns);
  const bars: Tally[] = [];
  for (let at = start; at < end; at++) bars.push(waits.between(at, at + 1, recording.nowMs));
  const lines: string[] = [];
  for (let row = height - 1; row >= 0; row--) {
    const seconds = ((row + 1) * PUT_TIMEOUT_MS) / height / 1000;
    const axis = (Number.isInteger(seconds) ? `${seconds} s │` : "│").padStart(AXIS_COLUMNS);
    lines.push(paint("faint", axis) + bars.map((bar) => cellOf(bar, row, height)).join(""));
  }
  const failures = bars.map(({ failed }) => (failed > 0 ? paint("bad", "x") : paint("faint", "─")));
  lines.push(paint("faint", "└".padStart(AXIS_COLUMNS)) + failures.join(""));
  return [...lines, costLine(waits, recording, columns)];
}

/** Below each fault, the longest wait and the failures until the next fault, if they fit. */
function costLine(waits: Waits, recording: Recording, columns: number): string {
  const { start, end, width } = windowOf(recording, columns);
  const faults = recording.marks.filter(({ isFault, column }) => isFault && column >= start);
  let line = "";
  let until = end;
  for (const { column } of faults.toReversed()) {
    // A fault also hits the puts in flight, which may belong to the column before.
    const { longestMs, failed } = waits.between(column - 1, until, recording.nowMs);
    until = column - 1;
    const text = `${durationText(longestMs)}, ${failed} failed `;
    const room = width - (column - start) - line.length;
    if (text.length <= room) line = text.padEnd(room) + line;
  }
  // Text: the line is a label of the chart.
  return line.padStart(AXIS_COLUMNS + width).trimEnd();
}

/** The faults and their ends, below the columns at which they happened. */
export function markLine(recording: Recording, columns: number): string {
  const { start } = windowOf(recording, columns);
  let line = "";
  for (const { column, text } of recording.marks) {
    if (column < start) continue;
    const at = column - start;
    // A label that reaches the next mark loses whole words.
    if (line.length >= at) line = line.slice(0, at).replace(/\w*$/, "");
    line = `${line.padEnd(at)}▲${text}`;
  }
  return paint("faint", "time →".padEnd(AXIS_COLUMNS)) + paint("bold", line);
}
