/** The charts of the overview. */
import { useMemo } from "preact/hooks";
import type uPlot from "uplot";
import type { Activity } from "../../../src/base/metrics/activity.ts";
import { duration, number, size, t, type Text } from "../lib/i18n.ts";
import { Chart } from "../ui/chart.tsx";
import { Card } from "../ui/parts.tsx";

type Line = readonly [Text, keyof Activity["lines"]];

const CHARTS: readonly { title: Text; format: (value: number) => string; lines: Line[] }[] = [
  {
    title: "Operations per second",
    format: number,
    lines: [
      ["Reads", "reads"],
      ["Writes", "writes"],
    ],
  },
  {
    title: "Request latency, 99th percentile",
    format: duration,
    lines: [
      ["Reads", "readSeconds"],
      ["Writes", "writeSeconds"],
    ],
  },
  {
    title: "Disk latency, 99th percentile",
    format: duration,
    lines: [
      ["WAL sync", "syncSeconds"],
      ["Database commit", "commitSeconds"],
    ],
  },
  {
    title: "Client traffic per second",
    format: size,
    lines: [
      ["Sent", "sentBytes"],
      ["Received", "receivedBytes"],
    ],
  },
];

export function Charts({ activity }: { activity: Activity }) {
  const data = useMemo(() => {
    const seconds = activity.agesMs.map((ageMs) => (Date.now() - ageMs) / 1000);
    return CHARTS.map(({ lines }) => [seconds, ...lines.map(([, name]) => activity.lines[name])]);
  }, [activity]);
  return (
    <div class="grid">
      {CHARTS.map(({ title, format, lines }, at) =>
        data[at]!.includes(undefined) ? (
          <Card title={t(title)}>
            <p class="none muted">{t("The member has not reported this metric.")}</p>
          </Card>
        ) : (
          <Chart
            title={t(title)}
            labels={lines.map(([label]) => t(label))}
            data={data[at] as uPlot.AlignedData}
            format={format}
          />
        ),
      )}
    </div>
  );
}
