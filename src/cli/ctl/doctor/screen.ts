// What `skeinctl doctor` prints. All text from the cluster passes through `printable`.

import { trimAsciiEnd } from "../../../base/text.ts";
import { printable } from "../../../base/terminal/escape.ts";
import { humanBytes } from "../../../base/units.ts";
import { displayed, isRepeated } from "../../../doctor/commands.ts";
import { type Facts, isRunning, leaderOf, quotaShare, revisionOf } from "../../../doctor/facts.ts";
import { versionsOf } from "../../../doctor/member-rules.ts";
import { SPACE_FINDINGS } from "../../../doctor/space-rules.ts";
import { estimatesOf, fullBarBytes, partsOf } from "../../../doctor/space/parts.ts";
import type { Row, Space } from "../../../doctor/space/tally.ts";
import { totalBytes } from "../../../doctor/space/usage.ts";
import { fit } from "../top/layout.ts";
import type { Report } from "./report.ts";
import { widthOf, wrapWords } from "../../common/text-width.ts";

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
/** The cell for the part of the quota that the file has not taken. */
const ROOM_CELL = "·";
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
  return wrapWords(printable(text), columns);
}

type Shown = Report["findings"][number];

function textOf(lines: readonly string[]): string {
  return lines.map((line) => `${trimAsciiEnd(line)}\n`).join("");
}

function isAboutSpace({ id }: Shown): boolean {
  return SPACE_FINDINGS.includes(id);
}

/**
 * Draws the report while it grows. Each method returns the text to append, and takes a report that
 * knows at least as much as the one before.
 */
export class Screen {
  readonly #layout: Layout;
  readonly #shown: Shown[] = [];
  #hasHeading = false;
  /** The finding that waits for its advice. */
  #openTitle: string | null = null;

  constructor(layout: Layout) {
    this.#layout = layout;
  }

  /** The heading, and the new findings about members. */
  members(report: Report): string {
    const findings = report.findings.filter((each) => !isAboutSpace(each));
    return this.#heading(report) + this.#findings(findings);
  }

  /** Also the title of the worst finding about the quota. Its advice depends on the survey. */
  beforeSurvey(report: Report): string {
    const text = this.members(report);
    const open = report.findings.find(({ id }) => id === "no-space" || id === "quota");
    if (open === undefined) return text;
    this.#openTitle = open.title;
    return text + textOf(titleLines(open, this.#layout));
  }

  /** All the rest. */
  end(report: Report): string {
    const { space, unchecked, findings, status } = report;
    const layout = this.#layout;
    const open = findings.filter(({ title }) => title === this.#openTitle);
    const none = `${label(layout, status)}No findings in what was checked.\n`;
    const notes = [
      ...(space === null ? [] : [coverageText(space)]),
      ...unchecked.map(({ text }) => `Not checked: ${text}.`),
    ];
    const start = this.#heading(report) + this.#findings([...open, ...findings]);
    const sections = [
      databaseLines(report, layout),
      ...(space === null ? [] : [...spaceTables(space, layout), writerTable(space, layout)]),
      notes
        .flatMap((text) => wrapped(text, layout.columns))
        .map((line) => paint(layout, "faint", line)),
    ];
    const rest = sections.map(textOf).filter(Boolean);
    return [start + (findings.length === 0 ? none : ""), ...rest].join("\n");
  }

  #heading(report: Report): string {
    if (this.#hasHeading) return "";
    this.#hasHeading = true;
    return `${textOf(heading(report).flatMap((text) => wrapped(text, this.#layout.columns)))}\n`;
  }

  #findings(findings: readonly Shown[]): string {
    const lines: string[] = [];
    for (const finding of findings) {
      if (this.#shown.some(({ title }) => title === finding.title)) continue;
      if (finding.title !== this.#openTitle) lines.push(...titleLines(finding, this.#layout));
      lines.push(...adviceLines(finding, this.#shown, this.#layout));
      this.#shown.push(finding);
    }
    return textOf(lines);
  }
}

function heading({ cluster, database, space }: Report): string[] {
  const number = cluster === null ? space!.coverage.revision : revisionOf(cluster);
  const revision = number === 0 ? [] : [`revision ${number}`];
  if (cluster === null) return [[`Snapshot ${database!.name}`, ...revision].join(" · ")];
  const { members, failuresTolerated: spare } = cluster;
  const answering = members.filter(({ contact }) => contact === "answers").length;
  if (spare === null) return [`${answering} of ${members.length} endpoints answer`];
  const leader = leaderOf(cluster);
  const summary = [
    [`Cluster ${cluster.clusterId}`, ...versionsOf(cluster), ...revision],
    [
      `${answering} of ${members.length} members answer`,
      ...(leader === undefined ? [] : [`${leader.name} leads`]),
      `it can take ${spare === 0 ? "no failure" : counted(spare, "failure")}`,
    ],
  ].map((parts) => parts.join(" · "));
  return [...hiddenMembers(cluster), ...summary, ...leaderChanges(cluster)];
}

/** Explains why members that do not answer the doctor count as running. */
function hiddenMembers(facts: Facts): string[] {
  const hidden = facts.members.filter(
    (each) => each.contact !== "answers" && isRunning(facts, each),
  );
  if (hidden.length === 0) return [];
  const names = hidden.map(({ name }) => name).join(", ");
  return [
    `The doctor cannot reach ${names} from here, but the cluster can; to examine all members, ` +
      "put their addresses in --endpoints, or run the doctor inside their network.",
  ];
}

function leaderChanges({ members }: Facts): string[] {
  if (!members.some(({ vitals }) => vitals !== null && vitals.leaderChanges > 0)) return [];
  const counts = members.flatMap(({ name, vitals }) =>
    vitals === null ? [] : `${count(vitals.leaderChanges)} on ${name}`,
  );
  return [
    `Leader changes since each member's start: ${counts.join(", ")}. ` +
      "The doctor does not know when they were.",
  ];
}

function label(layout: Layout, level: Report["status"]): string {
  return paint(layout, level, level.toUpperCase().padEnd(INDENT.length));
}

function titleLines({ severity, title }: Shown, layout: Layout): string[] {
  return wrapped(title, layout.columns - INDENT.length).map(
    (line, at) => (at === 0 ? label(layout, severity) : INDENT) + paint(layout, "bold", line),
  );
}

/** A command stays on one line, so that it can be copied. */
function adviceLines({ advice, commands }: Shown, earlier: readonly Shown[], layout: Layout) {
  const width = layout.columns - INDENT.length;
  const shown = earlier.map((each) => each.commands);
  const lines = isRepeated(commands, shown)
    ? ["Use the commands above."]
    : commands.flatMap(displayed).map((line) => paint(layout, "command", line));
  return [...wrapped(advice, width), ...lines].map((line) => INDENT + line);
}

function size(bytes: number, isEstimate: boolean | undefined): string {
  return (isEstimate ? "~" : "") + humanBytes(bytes);
}

type Parts = Partial<Record<keyof typeof CELLS, number>>;

/** `whole` bytes would fill all `columns`. */
function bar(layout: Layout, parts: Parts, whole: number, columns: number): string {
  let text = "";
  let bytes = 0;
  let drawn = 0;
  for (const [part, partBytes] of Object.entries(parts) as [keyof Parts, number][]) {
    bytes += partBytes;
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
    const text = part === "other" && space === null ? "in use" : part;
    const isEstimate = space !== null && estimatesOf(space, space.total)[part];
    return `${paint(layout, part, CELLS[part])} ${text} ${size(bytes, isEstimate)}`;
  });
  const title = paint(layout, "bold", "SPACE".padEnd(INDENT.length));
  const columns = layout.columns - INDENT.length;
  const used = bar(layout, parts, fullBarBytes(parts, quotaBytes), columns);
  const room = paint(layout, "faint", ROOM_CELL.repeat(Math.max(0, columns - widthOf(used))));
  return [
    `${title}${humanBytes(fileBytes)}${where}${quota}`,
    INDENT + used + room,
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
      const estimates = estimatesOf(space, each);
      const sizes = [size(live, estimates.live), size(history, estimates.history)];
      return row(layout, name, [number, ...sizes], cells);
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
  const { keys, unreadValues } = total;
  const values = unreadValues ? `, ${count(keys - unreadValues)} of their values,` : "";
  const read = `Read ${counted(keys, "live key")}${values} and ${history} of history`;
  if (coverage.isExact) return `${read}: all ${kept} revisions.`;
  const part = `the last ${count(coverage.readRevisions)} of ${kept} revisions, and samples`;
  const older = "Older history is estimated from the keys' version numbers";
  return `${read}: ${part}. ${older}. Each size with a ~ is an estimate.`;
}
