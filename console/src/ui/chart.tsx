import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { theme, timeOfDay } from "../lib/i18n.ts";
import { Card } from "./parts.tsx";

export interface ChartOptions {
  readonly title: string;
  readonly labels: readonly string[];
  /** Seconds since the epoch, then the values of each line. Null is a gap. */
  readonly data: uPlot.AlignedData;
  readonly format: (value: number) => string;
}

const HEIGHT_PX = 136;
/** A chart spans at least this many seconds, so that the first points do not fill it. */
const SPAN_LEAST_S = 60;

/** From the first point until now, in seconds since the epoch. */
function timeRange(firstS = Infinity): [number, number] {
  const nowS = Date.now() / 1000;
  return [Math.min(firstS, nowS - SPAN_LEAST_S), nowS];
}

function plotOptions({ labels, format }: ChartOptions, width: number): uPlot.Options {
  const style = getComputedStyle(document.documentElement);
  const color = (name: string): string => style.getPropertyValue(name);
  const axis = {
    stroke: color("--muted"),
    font: `11px ${style.fontFamily}`,
    ticks: { show: false },
  };
  const lines = labels.map((label, at) => ({
    label,
    stroke: color(`--line-${at}`),
    fill: `${color(`--line-${at}`)}18`,
    width: 1.5,
    points: { show: true, size: 3, width: 0, fill: color(`--line-${at}`) },
    // Without a pointer over the chart, the legend shows the newest value.
    value: (plot: uPlot, value: number | null, line: number, index: number | null) => {
      const shown = index === null ? plot.data[line]?.at(-1) : value;
      return typeof shown === "number" ? format(shown) : "–";
    },
  }));
  return {
    width,
    height: HEIGHT_PX,
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: ({ data }) => timeRange(data[0][0]) },
      y: { range: (_, _min, max) => [0, max * 1.15 || 1] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 90,
        grid: { show: false },
        values: (_, at) => at.map((s) => timeOfDay(s * 1000)),
      },
      {
        ...axis,
        size: 72,
        grid: { stroke: color("--border"), width: 1 },
        values: (_, at) => at.map(format),
      },
    ],
    series: [{}, ...lines],
  };
}

export function Chart(options: ChartOptions) {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  useEffect(() => {
    const host = element.current!;
    const made = (plot.current = new uPlot(
      plotOptions(options, host.clientWidth),
      options.data,
      host,
    ));
    const observer = new ResizeObserver(() =>
      made.setSize({ width: host.clientWidth, height: HEIGHT_PX }),
    );
    observer.observe(host);
    return () => {
      observer.disconnect();
      made.destroy();
    };
  }, [theme.value, options.title]);
  useEffect(() => plot.current!.setData(options.data), [options.data]);
  return (
    <Card title={options.title}>
      <div class="chart" ref={element} />
    </Card>
  );
}
