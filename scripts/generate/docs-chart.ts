/**
 * `node scripts/generate/docs-chart.ts`: draws docs/benchmarks.svg from the recorded benchmarks.
 */
import { writeFileSync } from "node:fs";
import path from "node:path";
import { type Benchmark, keyRatios, readRuns, TITLES } from "../../bench/headline/table.ts";

const ROOT = path.join(import.meta.dirname, "..", "..");
/** Where the chart is stored. */
export const CHART_FILE = path.join(ROOT, "docs/benchmarks.svg");

const WIDTH = 760;
const MARGIN = 20;
/** The x of ratio 1, and the distance of each doubling from it. */
const PARITY_X = 590;
const DOUBLING_PX = 60;
const TICKS = [0.0625, 0.125, 0.25, 0.5, 1, 2, 4];
const TOP = 104;
const ROW_GAP_PX = 6;
const BAR_PX = 12;
/** Blue and orange stay distinct with colour blindness. The lighter shade is for three members. */
const COLOURS = { skein: ["#0b62c4", "#7fb5ee"], etcd: ["#c2570c", "#f3b27e"] } as const;

const xOf = (ratio: number): number => Math.round(PARITY_X + Math.log2(ratio) * DOUBLING_PX);

function text(x: number, y: number, content: string, attributes = ""): string {
  return `<text x="${x}" y="${y}" ${attributes}>${content}</text>`;
}

function rect(x: number, y: number, width: number, fill: string): string {
  return `<rect x="${x}" y="${y}" width="${width}" height="${BAR_PX}" fill="${fill}"/>`;
}

function bar(ratio: number, y: number, shade: 0 | 1): string[] {
  // A bar ends at the edge of the scale, and its label has the true value.
  const x = xOf(Math.min(Math.max(ratio, TICKS[0]!), TICKS.at(-1)!));
  const isLess = ratio < 1;
  const fill = COLOURS[isLess ? "skein" : "etcd"][shade];
  const label = `${ratio.toFixed(2)}×`;
  const anchor = `font-size="12" text-anchor="${isLess ? "end" : "start"}"`;
  return [
    rect(Math.min(x, PARITY_X), y, Math.abs(x - PARITY_X), fill),
    text(x + (isLess ? -5 : 5), y + BAR_PX - 2, label, anchor),
  ];
}

function header(etcdVersion: string): string[] {
  const key = (x: number, shade: 0 | 1, label: string): string[] => [
    rect(x, 45, BAR_PX, COLOURS.skein[shade]),
    rect(x + BAR_PX, 45, BAR_PX, COLOURS.etcd[shade]),
    text(x + 2 * BAR_PX + 6, 56, label),
  ];
  const side = (fill: string): string => `font-weight="bold" fill="${fill}"`;
  return [
    text(
      MARGIN,
      30,
      `Skein's CPU, memory and time, as multiples of those of etcd ${etcdVersion}`,
      'font-size="17" font-weight="bold"',
    ),
    ...key(MARGIN, 0, "one member"),
    ...key(MARGIN + 140, 1, "three members"),
    text(PARITY_X - 10, 76, "← Skein is better", `text-anchor="end" ${side(COLOURS.skein[0])}`),
    text(PARITY_X + 10, 76, "etcd is better →", side(COLOURS.etcd[0])),
  ];
}

function grid(bottom: number): string[] {
  return TICKS.flatMap((ratio) => [
    `<path d="M${xOf(ratio)} ${TOP}V${bottom}" stroke="${ratio === 1 ? "#444" : "#e8e8e8"}"/>`,
    text(
      xOf(ratio),
      TOP - 6,
      ratio < 1 ? `1/${1 / ratio}` : `${ratio}`,
      'font-size="12" text-anchor="middle" fill="#666"',
    ),
  ]);
}

/** The chart as SVG. It has its own background, so that it is readable in dark themes. */
export function chart(): string {
  const runs = Object.values(readRuns());
  const distinct = (field: "cores" | "etcdVersion"): string =>
    [...new Set(runs.map((run) => run[field]))].join(" or ");
  const body: string[] = [];
  let y = TOP;
  for (const [benchmark, title] of Object.entries(TITLES)) {
    const rows = keyRatios(readRuns()[benchmark as Benchmark]);
    if (rows.length === 0) continue;
    body.push(text(MARGIN, y + 18, title, 'font-weight="bold"'));
    y += 28;
    for (const { label, oneMember, threeMembers } of rows) {
      const top = y;
      for (const [ratio, shade] of [
        [oneMember, 0],
        [threeMembers, 1],
      ] as const) {
        if (ratio === undefined) continue;
        body.push(...bar(ratio, y, shade));
        y += BAR_PX + 1;
      }
      body.push(text(MARGIN, (top + y) / 2 + 4, label));
      y += ROW_GAP_PX;
    }
  }
  const notes = [
    `Logarithmic scale. All members and the load generator shared ${distinct("cores")} cores.`,
    ...runs.map(({ rates }) => rates),
  ];
  const height = y + 20 + 16 * notes.length;
  const size = `width="${WIDTH}" height="${height}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} viewBox="0 0 ${WIDTH} ${height}"`,
    ' font-family="Helvetica, Arial, sans-serif" font-size="14" fill="#1f2328">',
    `<rect ${size} rx="6" fill="#fff"/>`,
    ...header(distinct("etcdVersion")),
    ...grid(y),
    ...body,
    ...notes.map((note, at) => text(MARGIN, y + 22 + 16 * at, note, 'font-size="13"')),
    "</svg>\n",
  ].join("\n");
}

if (import.meta.main) writeFileSync(CHART_FILE, chart());
