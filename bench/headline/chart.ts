/** Draws the README's chart. */
import { type Comparison, verdictOf } from "./comparisons.ts";

const WIDTH = 830;
const MARGIN = 14;
const LABEL_X = 136;
/** The bars and their verdicts are to the right of this x. */
const PLOT_X = 500;
/** The room for a verdict at each end of the scale. */
const VERDICT_PX = 72;
const TOP = 36;
const ROW_PX = 18;
const TOPIC_GAP_PX = 6;
const BAR_PX = 12;
/** Blue and orange stay distinct with colour blindness. */
const BETTER = "#0b62c4";
const WORSE = "#c2570c";
const BOLD = 'font-weight="bold"';

type Scale = (ratio: number) => number;

/** Gives the x of a ratio. A win and a loss by the same factor have bars of the same length. */
function scaleFor(bars: readonly Comparison[]): Scale {
  const doublings = bars.map(({ ratio }) => Math.log2(ratio));
  const least = Math.min(-1, ...doublings);
  const most = Math.max(1, ...doublings);
  const doublingPx = (WIDTH - MARGIN - PLOT_X - 2 * VERDICT_PX) / (most - least);
  return (ratio) => Math.round(PLOT_X + VERDICT_PX + (Math.log2(ratio) - least) * doublingPx);
}

function text(x: number, y: number, content: string, attributes = ""): string {
  return `<text x="${x}" y="${y}" ${attributes}>${content}</text>`;
}

function bar({ label, ratio }: Comparison, baseline: number, xOf: Scale): string[] {
  const x = xOf(ratio);
  const fill = `fill="${ratio < 1 ? BETTER : WORSE}"`;
  const place = `x="${Math.min(x, xOf(1))}" y="${baseline - BAR_PX + 2}"`;
  return [
    text(LABEL_X, baseline, label),
    `<rect ${place} width="${Math.abs(x - xOf(1))}" height="${BAR_PX}" ${fill}/>`,
    ratio < 1
      ? text(x - 5, baseline, verdictOf(ratio), `${fill} text-anchor="end"`)
      : text(x + 5, baseline, verdictOf(ratio), fill),
  ];
}

/** The chart as SVG. It has its own background, so that it is readable in dark themes. */
export function chart(bars: readonly Comparison[]): string {
  const xOf = scaleFor(bars);
  const body: string[] = [];
  let y = TOP;
  for (const [topic, own] of Map.groupBy(bars, (each) => each.topic)) {
    body.push(`<path d="M${MARGIN} ${y}H${WIDTH - MARGIN}" stroke="#e3e6ea"/>`);
    body.push(text(MARGIN, y + ROW_PX - 2, topic, BOLD));
    for (const each of own) {
      y += ROW_PX;
      body.push(...bar(each, y - 2, xOf));
    }
    y += TOPIC_GAP_PX;
  }
  const height = y + TOPIC_GAP_PX;
  const size = `width="${WIDTH}" height="${height}"`;
  const title = "Skein against etcd 3.7: the best and the worst result in each group";
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} viewBox="0 0 ${WIDTH} ${height}"`,
    ' font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">',
    `<rect ${size} rx="6" fill="#fff"/>`,
    text(MARGIN, TOP - 12, title, `font-size="15" ${BOLD}`),
    text(WIDTH - MARGIN, TOP - 12, "logarithmic scale", 'text-anchor="end" fill="#59636e"'),
    ...body,
    `<path d="M${xOf(1)} ${TOP}V${y}" stroke="#444"/>`,
    "</svg>\n",
  ].join("\n");
}
