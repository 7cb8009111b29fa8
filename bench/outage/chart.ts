/** Draws the latency of each request over time: a row for each fault, a column for each server. */
import { FAULT_MS } from "./faults.ts";
import { duration, duringFault, failedOf, longestMs, type Outcome } from "./figures.ts";
import type { Request } from "./load.ts";

const WIDTH = 830;
const MARGIN = 14;
/** The labels of the latency axis are to the left of this x. */
const PLOT_X = 62;
const COLUMN_GAP_PX = 18;
const TOP = 38;
/** The room above a plot, for the names of the fault and of the server. */
const HEADING_PX = 46;
const PLOT_PX = 104;
const ROW_PX = HEADING_PX + PLOT_PX + 22;
/** A plot begins this long before the fault. */
const BEFORE_MS = 2000;
/** The time axis has about this many labels, at whole seconds. */
const TIME_LABELS = 6;
/** The ends of the logarithmic latency axis. */
const WAIT_MS_MIN = 0.4;
const WAIT_MS_MAX = 16_000;
const GRID_MS = [1, 10, 100, 1000, 10_000];
/** Blue and orange stay distinct with colour blindness. */
const ANSWERED = "#0b62c4";
const FAILED = "#d9480f";
const BOLD = 'font-weight="bold"';
const AXIS = 'font-size="11" fill="#59636e"';

function text(x: number, y: number, content: string, attributes = ""): string {
  return `<text x="${x}" y="${y}" ${attributes}>${content}</text>`;
}

function yOf(waitMs: number): number {
  const share = Math.log(waitMs / WAIT_MS_MIN) / Math.log(WAIT_MS_MAX / WAIT_MS_MIN);
  return Math.round(PLOT_PX * (1 - Math.min(1, Math.max(0, share))));
}

/** Draws each point, given as "x y", as a line of no length with round ends. */
function dots(points: readonly string[], colour: string, sizePx: number): string {
  const path = [...new Set(points)].map((point) => `M${point}h0`).join("");
  return `<path d="${path}" stroke="${colour}" stroke-width="${sizePx}" stroke-linecap="round"/>`;
}

function verdict(outcome: Outcome): string {
  const requests = duringFault(outcome);
  const count = failedOf(requests).length;
  const failed =
    count === 0 ? "none failed" : `<tspan fill="${FAILED}" ${BOLD}>${count} failed</tspan>`;
  const longest = duration(longestMs(requests, "waitMs"));
  return `<tspan ${BOLD}>${outcome.server}</tspan>: ${failed}, longest wait ${longest}`;
}

/** One plot, with its upper left corner at the origin. */
function plot(outcome: Outcome, width: number, endMs: number): string[] {
  const xOf = (ms: number) => Math.round((width * (ms + BEFORE_MS)) / (endMs + BEFORE_MS));
  const pointOf = ({ dueMs, waitMs }: Request) => `${xOf(dueMs)} ${yOf(waitMs)}`;
  const shown = outcome.requests.filter(({ dueMs }) => dueMs >= -BEFORE_MS);
  const stepMs = 1000 * Math.round(endMs / TIME_LABELS / 1000);
  const times = Array.from({ length: endMs / stepMs }, (_, at) => at * stepMs);
  return [
    text(0, -7, verdict(outcome)),
    `<rect x="${xOf(0)}" width="${width - xOf(0)}" height="${PLOT_PX}" fill="#f4f5f7"/>`,
    ...GRID_MS.map((ms) => `<path d="M0 ${yOf(ms)}H${width}" stroke="#e0e3e8"/>`),
    `<path d="M${xOf(0)} 0V${PLOT_PX}" stroke="#59636e" stroke-dasharray="3 3"/>`,
    ...times.map((ms) => {
      const label = ms === 0 ? "fault" : duration(ms);
      return text(xOf(ms), PLOT_PX + 13, label, `${AXIS} text-anchor="middle"`);
    }),
    dots(shown.filter(({ error }) => error === undefined).map(pointOf), ANSWERED, 2),
    dots(failedOf(shown).map(pointOf), FAILED, 5),
  ];
}

function row(outcomes: readonly Outcome[], y: number): string[] {
  const columnPx = Math.floor((WIDTH - MARGIN - PLOT_X + COLUMN_GAP_PX) / outcomes.length);
  const all = outcomes.flatMap(({ requests }) => requests);
  const endMs = all.reduce((last, { dueMs }) => Math.max(last, dueMs), FAULT_MS);
  const plotY = y + HEADING_PX;
  return [
    `<path d="M${MARGIN} ${y}H${WIDTH - MARGIN}" stroke="#e3e6ea"/>`,
    text(MARGIN, y + 19, outcomes[0]!.fault, `font-size="14" ${BOLD}`),
    ...GRID_MS.map((ms) =>
      text(PLOT_X - 6, plotY + yOf(ms) + 4, duration(ms), `${AXIS} text-anchor="end"`),
    ),
    ...outcomes.flatMap((outcome, at) => [
      `<g transform="translate(${PLOT_X + at * columnPx} ${plotY})">`,
      ...plot(outcome, columnPx - COLUMN_GAP_PX, endMs),
      "</g>",
    ]),
  ];
}

/** The chart as SVG. It has its own background, so that it is readable in dark themes. */
export function outageChart(outcomes: readonly Outcome[]): string {
  const rows = [...Map.groupBy(outcomes, ({ fault }) => fault).values()];
  const height = TOP + rows.length * ROW_PX;
  const size = `width="${WIDTH}" height="${height}"`;
  const title = "How long each request waits when one member of three fails";
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} viewBox="0 0 ${WIDTH} ${height}"`,
    ' font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">',
    `<rect ${size} rx="6" fill="#fff"/>`,
    text(MARGIN, 25, title, `font-size="15" ${BOLD}`),
    dots([`${WIDTH - 150} 21`], ANSWERED, 7),
    text(WIDTH - 142, 25, "answered"),
    dots([`${WIDTH - 60} 21`], FAILED, 7),
    text(WIDTH - 52, 25, "failed"),
    ...rows.flatMap((own, at) => row(own, TOP + at * ROW_PX)),
    "</svg>\n",
  ].join("\n");
}
