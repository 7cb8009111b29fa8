/** Collects the measured comparisons with etcd from the results, and selects the largest losses. */
import { type Section, sectionsOf, type TableRow } from "./sections.ts";

/** The kinds of figures. The results list the largest loss of each. */
const TOPICS = [
  "Small requests",
  "CPU time",
  "Memory",
  "Latency",
  "Duration",
  "Large values",
] as const;
type Topic = (typeof TOPICS)[number];

interface Figure {
  readonly topic: Topic;
  readonly label: string;
  /** Skein's cost divided by etcd's. Below 1, Skein is better. */
  readonly ratio: number;
}

/** One figure that was measured on both servers. */
export interface Comparison extends Figure {
  /** The title of the section that has the figure. */
  readonly section: string;
}

/** Figures in other units, such as counts of requests, are not compared. */
const TOPIC_OF_UNIT: Readonly<Record<string, Topic>> = {
  "ms/s": "CPU time",
  µs: "CPU time",
  MiB: "Memory",
  ms: "Latency",
  s: "Duration",
};
const MODES: Readonly<Record<string, string>> = {
  plain: "without TLS",
  tls: "with mutual TLS",
  token: "with a token",
  gateway: "through the JSON gateway",
};
/** The steps of the benchmark of sizes, for readers who have not seen its table. */
const STEPS: Readonly<Record<string, string>> = {
  create: "to create keys",
  update: "to update keys",
  list: "to list keys",
  "catch-up": "for a watcher to catch up",
  compact: "to compact the history",
  "update again": "to update after a compaction",
  defragment: "to defragment",
};
/** Smaller values are in the other topics. Such a heading is "5,000 × 20 KB". */
const LARGE_VALUES = /× (\d{2,} Ki?B|[\d.]+ MB)$/;

/** The figure of a row whose name ends with its unit, such as "Write, p99, ms". */
function byUnit(load: string, row: TableRow, ratio: number, note = ""): Figure[] {
  const parts = row.name.split(", ");
  const topic = TOPIC_OF_UNIT[parts.pop()!];
  if (topic === undefined) return [];
  const what = parts.join(", ").replace(/^[A-Z](?=[a-z])/, (letter) => letter.toLowerCase());
  return [{ topic, label: `${load}: ${what}${note}`, ratio }];
}

/** The label of a cold delay also gives the warm one. */
function everyday(row: TableRow, { rows }: Section): Figure[] {
  const members = row.number("members");
  const warmName = row.name.replace(", cold,", ", warm,");
  const warm = rows.find(
    (each) => each !== row && each.name === warmName && each.number("members") === members,
  );
  const note = warm === undefined ? "" : ` (warm: ${verdictOf(warm.number("ratio"))})`;
  const load = members === 1 ? "One member" : `${members} members`;
  return byUnit(load, row, row.number("ratio"), note);
}

/** A row of a run in which etcd was overloaded has no ratio, and so is left out. */
function kubernetes(row: TableRow): Figure[] {
  return byUnit("Simulated Kubernetes", row, row.number("ratio"));
}

/** This table has a row for each situation and server. Only maintenance has a time. */
function slowDisks(row: TableRow, { rows }: Section): Figure[] {
  const etcd = rows.find(({ name, cells }) => name === row.name && cells[1]!.startsWith("etcd"));
  if (row.cells[1] !== "Skein" || etcd === undefined) return [];
  const msOf = (each: TableRow) =>
    each.number("time") * (each.cells[each.headings.indexOf("time")]!.endsWith(" s") ? 1000 : 1);
  return [{ topic: "Duration", label: row.name, ratio: msOf(row) / msOf(etcd) }];
}

function restart(row: TableRow, { title }: Section): Figure[] {
  const label = `${title}, after ${row.name}`;
  return [
    { topic: "Duration", label, ratio: row.number("seconds") / row.number("etcd") },
    { topic: "Memory", label: `${label}: RSS`, ratio: row.number("RSS") / row.number("its RSS") },
  ];
}

function memory(row: TableRow, { title }: Section): Figure[] {
  const label = `${title.replace("Memory,", "RSS with")}, ${row.name}`;
  return [{ topic: "Memory", label, ratio: row.number("ratio") }];
}

function saturated(row: TableRow): Figure[] {
  const calls = row.cells[1] === "range" ? "gets" : "puts";
  const load = `${calls}, 128 at a time, ${MODES[row.name] ?? row.name}`;
  const cpuRatio = row.number("CPU") / row.number("CPU", 1);
  return [
    {
      topic: "Small requests",
      label: `One member: rate of ${load}`,
      ratio: 1 / row.number("ratio"),
    },
    { topic: "CPU time", label: `One member: small ${load}`, ratio: cpuRatio },
  ];
}

function threads(row: TableRow): Figure[] {
  const label = `Leader of three: ${row.name}`;
  return [{ topic: "CPU time", label, ratio: row.number("all ÷ etcd") }];
}

/** This table has a row for each server, and a column for each figure. */
function freshMember(row: TableRow, { title, rows }: Section): Figure[] {
  const etcd = rows.find(({ name }) => name.startsWith("etcd"));
  if (row.name !== "skein" || etcd === undefined) return [];
  return row.headings.slice(1).map((heading) => ({
    topic: heading.startsWith("seconds") ? "Duration" : "Latency",
    label: `${title}: ${heading}`,
    ratio: row.number(heading) / etcd.number(heading),
  }));
}

function large(row: TableRow, { title }: Section): Figure[] {
  if (!row.headings.some((heading) => heading.startsWith("etcd"))) return [];
  return byUnit(title.split(",")[0]!, row, row.number("skein") / row.number("etcd"));
}

function sizes(row: TableRow, { title }: Section): Figure[] {
  const what = /^(CPU(?= of all)|wall time|memory)/.exec(row.name)?.[0];
  if (what === undefined || !row.headings[0]!.startsWith("skein ÷ etcd")) return [];
  const members = title.replace("Sizes of values", "");
  const step = row.cells[1]!;
  return row.headings.flatMap((heading): Figure[] => {
    const size = heading.split(" × ")[1];
    if (size === undefined) return [];
    const label = `Values of ${size}${members}: ${what} ${STEPS[step] ?? step}`;
    const ofUnit = what === "CPU" ? "CPU time" : TOPIC_OF_UNIT[row.name.split(", ").at(-1)!]!;
    const topic = LARGE_VALUES.test(heading) ? "Large values" : ofUnit;
    return [{ topic, label, ratio: row.number(heading) }];
  });
}

/** This table names the figure in its second column. Only times are compared. */
function streams(row: TableRow): Figure[] {
  const figure = row.cells[1]!;
  if (!/^(CPU )?seconds| p\d+ ms$/.test(figure)) return [];
  const ofWallTime = figure.endsWith(" ms") ? "Latency" : "Duration";
  const topic = figure.startsWith("CPU") ? "CPU time" : ofWallTime;
  return [{ topic, label: `Streams, ${row.name}: ${figure}`, ratio: row.number("ratio") }];
}

/** Only the rows in which one of etcd's programs does the same job. */
function interfaces(row: TableRow): Figure[] {
  if (!/^etcd(ctl|utl)?\b/.test(row.cells[1]!)) return [];
  const label = `CPU time of \`${row.name}\`, ${row.cells[2]}`;
  return [{ topic: "CPU time", label, ratio: row.number("ratio, large") }];
}

/** The sections that measure the speed or the memory of both servers, by their titles' start. */
const READERS: Readonly<Record<string, (row: TableRow, section: Section) => Figure[]>> = {
  "A large Kubernetes cluster": kubernetes,
  "Everyday load": everyday,
  "Slow disks": slowDisks,
  "Restart,": restart,
  "Memory,": memory,
  "TLS, tokens and the gateway": saturated,
  "CPU time by thread": threads,
  "A fresh member": freshMember,
  "A large database": large,
  "Replacing a member": large,
  "Sizes of values": sizes,
  "Watches and leases": streams,
  "Every interface": interfaces,
};

/** All measured comparisons in `page`, which has the form of bench/RESULTS.md. */
export function comparisonsOf(page: string): Comparison[] {
  return sectionsOf(page).flatMap((section) => {
    const read = Object.entries(READERS).find(([start]) => section.title.startsWith(start))?.[1];
    if (read === undefined) return [];
    return section.rows
      .flatMap((row) => read(row, section))
      .filter(({ ratio }) => ratio > 0 && Number.isFinite(ratio))
      .map((figure) => ({ ...figure, section: section.title }));
  });
}

/** Skein's worst comparison in each topic in which etcd wins one. */
export function largestLosses(comparisons: readonly Comparison[]): Comparison[] {
  const losses = comparisons.filter(({ ratio }) => ratio > 1).sort((a, b) => b.ratio - a.ratio);
  return TOPICS.flatMap((topic) => losses.find((each) => each.topic === topic) ?? []);
}

/** A ratio of costs in words: 0.25 is "4.0× better", and 4 is "4.0× worse". */
export function verdictOf(ratio: number): string {
  const factor = Math.max(ratio, 1 / ratio);
  const digits = factor.toFixed(factor < 10 ? 1 : 0);
  if (digits === "1.0") return "the same";
  return `${digits}× ${ratio < 1 ? "better" : "worse"}`;
}
