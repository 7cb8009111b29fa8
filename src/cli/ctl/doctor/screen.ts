// What `skeinctl doctor` prints. All text from the cluster passes through `printable`.

import { humanBytes } from "../../../base/units.ts";
import { displayed } from "../../../programs/doctor/commands.ts";
import { leaderOf, quotaShare } from "../../../programs/doctor/facts.ts";
import { versionsOf } from "../../../programs/doctor/member-rules.ts";
import { partsOf } from "../../../programs/doctor/space/parts.ts";
import type { Row, Space } from "../../../programs/doctor/space/tally.ts";
import { totalBytes } from "../../../programs/doctor/space/usage.ts";
import { fit, printable } from "../top/layout.ts";
import type { Report } from "./report.ts";

/** ANSI styles, and the cells that tell the parts apart without colour. */
const STYLES = {
  critical: "1;31",
  warning: "1;33",
  healthy: "1;32",
  unknown: "1;33",
  bold: "1",
  command: "36",
  live: "34",
  history: "33",
  other: "90",
  free: "32",
  faint: "2",
} as const;
const CELLS = { live: "█", history: "▓", other: "▒", free: "░" } as const;
const BAR_COLUMNS = 12;
const FIGURE_COLUMNS = 9;
/** The lines of a finding begin below its title. */
const INDENT = " ".repeat("CRITICAL  ".length);
/** If Kubernetes has this share of the space, its resources stand for the prefixes. */
const KUBERNETES_SHARE = 0.9;

/** The terminal. */
export interface Layout {
  readonly columns: number;
  /** For each table. */
  readonly rows: number;
  readonly hasColour: boolean;
}

const count = (value: number): string => value.toLocaleString("en");
const counted = (value: number, noun: string) => `${count(value)} ${noun}${value === 1 ? "" : "s"}`;

function paint({ hasColour }: Layout, style: keyof typeof STYLES, text: string): string {
  return hasColour && text !== "" ? `\u001b[${STYLES[style]}m${text}\u001b[0m` : text;
}

function wrapped(text: string, columns: number): string[] {
  return printable(text).match(new RegExp(`\\S.{0,${columns - 1}}(?= |$)|\\S+`, "gu")) ?? [];
}

/** The whole screen. */
export function screenText(report: Report, layout: Layout): string {
  const { space, unchecked } = report;
  const notes = [
    ...(space === null ? [] : [coverageText(space)]),
    ...unchecked.map(({ text }) => `Not checked: ${text}.`),
  ];
  const sections = [
    heading(report).flatMap((text) => wrapped(text, layout.columns)),
    findingLines(report, layout),
    databaseLines(report, layout),
    ...(space === null ? [] : [...spaceTables(space, layout), writerTable(space, layout)]),
    notes
      .flatMap((text) => wrapped(text, layout.columns))
      .map((line) => paint(layout, "faint", line)),
  ];
  const texts = sections.map((lines) => lines.map((line) => `${line.trimEnd()}\n`).join(""));
  return texts.filter(Boolean).join("\n");
}

function heading({ cluster, database, space }: Report): string[] {
  const revision = space === null ? [] : [`revision ${space.coverage.revision}`];
  if (cluster === null) return [[`Snapshot ${database!.name}`, ...revision].join(" · ")];
  const { members, failuresTolerated: spare } = cluster;
  const answering = members.filter(({ contact }) => contact === "answers").length;
  if (spare === null) return [`${answering} of ${members.length} endpoints answer`];
  const leader = leaderOf(cluster);
  return [
    [`Cluster ${cluster.clusterId}`, ...versionsOf(cluster), ...revision],
    [
      `${answering} of ${members.length} members answer`,
      ...(leader === undefined ? [] : [`${leader.name} leads`]),
      `it can take ${spare === 0 ? "no failure" : counted(spare, "failure")}`,
    ],
  ].map((parts) => parts.join(" · "));
}

/** A command stays on one line, so that it can be copied. */
function findingLines({ findings, status }: Report, layout: Layout): string[] {
  const label = (level: Report["status"]): string =>
    paint(layout, level, level.toUpperCase().padEnd(INDENT.length));
  if (findings.length === 0) return [`${label(status)}No findings in what was checked.`];
  const width = layout.columns - INDENT.length;
  return findings.flatMap(({ severity, title, advice, commands }, at) => {
    const isRepeated = findings
      .slice(0, at)
      .some((earlier) => commands.every((command) => earlier.commands.includes(command)));
    const lines = [
      ...wrapped(title, width).map((line) => paint(layout, "bold", line)),
      ...wrapped(isRepeated ? `${advice} Use the commands above.` : advice, width),
      ...(isRepeated ? [] : commands)
        .flatMap(displayed)
        .map((line) => paint(layout, "command", line)),
    ];
    return lines.map((line, row) => (row === 0 ? label(severity) : INDENT) + line);
  });
}

type Parts = Partial<Record<keyof typeof CELLS, number>>;

/** `whole` bytes would fill all `columns`. */
function bar(layout: Layout, parts: Parts, whole: number, columns: number): string {
  let [text, bytes, drawn] = ["", 0, 0];
  for (const [part, size] of Object.entries(parts) as [keyof Parts, number][]) {
    bytes += size;
    const end = Math.min(columns, Math.round((columns * bytes) / whole));
    text += paint(layout, part, CELLS[part].repeat(Math.max(0, end - drawn)));
    drawn = end;
  }
  return text;
}

function databaseLines({ database, space, cluster }: Report, layout: Layout): string[] {
  if (database === null) return [];
  const { fileBytes, quotaBytes, name } = database;
  const percent = Math.round(100 * quotaShare(database));
  const quota = quotaBytes > 0 ? `, ${percent}% of the quota of ${humanBytes(quotaBytes)}` : "";
  const where = cluster === null ? "" : ` on ${printable(name)}`;
  const parts = partsOf(database, space, (cluster?.spareReplicas ?? null) !== null);
  const legend = (Object.entries(parts) as [keyof Parts, number][]).map(([part, bytes]) => {
    const label = part === "other" && space === null ? "in use" : part;
    return `${paint(layout, part, CELLS[part])} ${label} ${humanBytes(bytes)}`;
  });
  const title = paint(layout, "bold", "SPACE".padEnd(INDENT.length));
  const whole = Object.values(parts).reduce((a, b) => a + b);
  return [
    `${title}${humanBytes(fileBytes)}${where}${quota}`,
    INDENT + bar(layout, parts, whole, layout.columns - INDENT.length),
    INDENT + legend.join("   "),
  ];
}

/** A name, figures, and a last cell that begins where the bars begin if there are three figures. */
function row(layout: Layout, name: string, figures: readonly string[], last = ""): string {
  const width = layout.columns - 3 * FIGURE_COLUMNS - BAR_COLUMNS - 2;
  const cells = figures.map((figure) => ` ${figure}`.padStart(FIGURE_COLUMNS));
  return `${fit(printable(name), width)}${cells.join("")}  ${last}`;
}

function spaceTables(space: Space, layout: Layout): string[][] {
  const whole = totalBytes(space.total);
  const table = (title: string, rows: readonly Row[], isKeys = false): string[] => {
    const head = row(layout, title, [isKeys ? "VERSIONS" : "KEYS", "LIVE", "HISTORY"]);
    const lines = rows.slice(0, layout.rows).map((each) => {
      const { keys, liveBytes: live, historyBytes: history } = each;
      const name = (each.name || "(no directory)") + (keys === 0 ? " (deleted)" : "");
      const number = count(isKeys ? keys + each.oldVersions : keys);
      const cells = bar(layout, { live, history }, whole, BAR_COLUMNS);
      return row(layout, name, [number, humanBytes(live), humanBytes(history)], cells);
    });
    return [paint(layout, "bold", head), ...(rows.length > 0 ? lines : ["none"])];
  };
  const inResources = space.resources.reduce((sum, each) => sum + totalBytes(each), 0);
  return [
    inResources > KUBERNETES_SHARE * whole ? [] : table("LARGEST PREFIXES", space.prefixes),
    space.resources.length === 0 ? [] : table("LARGEST RESOURCES", space.resources),
    space.namespaces.length === 0 ? [] : table("LARGEST NAMESPACES", space.namespaces),
    table("LARGEST KEYS", space.keys, true),
  ];
}

function writerTable({ writers, writes }: Space, layout: Layout): string[] {
  const shown = writers.slice(0, layout.rows);
  const last = shown.some(({ manager }) => manager !== "") ? "FIELD MANAGER" : "";
  const head = row(
    layout,
    `BUSIEST WRITERS (last ${counted(writes, "write")})`,
    ["WRITES", "BYTES"],
    last,
  );
  const lines = shown.map((each) => {
    const figures = [count(each.writes), humanBytes(each.bytes)];
    return row(layout, each.name + (each.isPrefix ? "*" : ""), figures, printable(each.manager));
  });
  return [paint(layout, "bold", head), ...(shown.length > 0 ? lines : ["none"])];
}

function coverageText({ total, coverage }: Space): string {
  const kept = count(coverage.revision - coverage.oldestRevision);
  const history = humanBytes(coverage.readHistoryBytes);
  const read = `Read ${counted(total.keys, "live key")} and ${history} of history`;
  if (coverage.isExact) return `${read}: all ${kept} revisions.`;
  const part = `the last ${count(coverage.readRevisions)} of ${kept} revisions, and samples`;
  return `${read}: ${part}. Older history is estimated from the keys' version numbers.`;
}
