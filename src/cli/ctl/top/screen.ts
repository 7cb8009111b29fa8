// What `skeinctl top` shows. A pure function of the cluster's state and the terminal's size.

import { printable } from "../../../base/terminal/escape.ts";
import { refusalsOf } from "../print/rows.ts";
import { byteText, lossyText } from "../../../base/text.ts";
import { humanBytes } from "../../../base/units.ts";
import type { StatusResult } from "../../../client/index.ts";
import type { ActivityResponse } from "../../../client/admin/insight.ts";
import type { WritesReport } from "../../../doctor/space/live-writes.ts";
import { fit, type Line, type Panel, panelLines, tableLines } from "./layout.ts";
import type { ClusterView, MemberView } from "./poller.ts";

/** A rate from a shorter time than this is mostly chance. */
const WINDOW_MS_MIN = 500;

/** In a wider table, the eye loses the row between a member and its figures. */
const MEMBER_COLUMNS_MAX = 120;

const REMEDIES: Readonly<Record<string, string>> = {
  NOSPACE: "writes are refused. Run compaction, defrag, then alarm disarm",
  CORRUPT: "this member's data differs from the others'. Replace the member",
};

/** The lines of one screen: at most `rows`, none wider than `columns`. */
export function screenLines(view: ClusterView, columns: number, rows: number): Line[] {
  const statuses = view.members.flatMap(({ status }) => (typeof status === "string" ? [] : status));
  const leader = statuses.find((status) => status.leader === status.header.memberId);
  const revision = Math.max(0, ...statuses.map(({ header }) => header.revision));
  const up = `${statuses.length} of ${view.members.length} members answer`;
  const cluster = statuses[0]?.header.clusterId.toString(16) ?? "unknown";
  const [heading, ...members] = tableLines(
    memberPanel(view, statuses),
    Math.min(columns, MEMBER_COLUMNS_MAX),
    rows,
  );
  const alerts = [
    ...(leader === undefined ? ["NO LEADER answers: writes need a majority of the members"] : []),
    ...view.members
      .filter(({ status }) => leader && typeof status !== "string" && status.leader === 0n)
      .map(({ name }) => `${name} has no leader: check its connections to the other members`),
    ...new Set(statuses.flatMap(({ errors }) => errors.flatMap((each) => alarmText(each, view)))),
    ...view.members.flatMap(({ name, status }) =>
      typeof status === "string" ? [] : refusalsOf(status).map((text) => `${name}: ${text}`),
    ),
  ];
  const lines: Line[] = [
    { text: fit(`cluster ${cluster}   revision ${revision}   ${up}`, columns) },
    ...alerts.map((text): Line => ({ text: fit(printable(text), columns), style: "alert" })),
    { text: heading!, style: "heading" },
    ...members.map((text) => ({ text })),
  ];
  const reports = view.members.flatMap(({ activity }) =>
    typeof activity === "string" ? [] : activity,
  );
  const panels = [
    ...(view.writes === null ? [] : [writesPanel(view.writes)]),
    ...(reports.length === 0 ? [] : insightPanels(view, reports)),
  ];
  if (panels.length > 0) {
    lines.push(...panelLines(panels, columns, rows - lines.length));
  } else {
    const answering = view.members.find(({ status }) => typeof status !== "string");
    const why = typeof answering?.activity === "string" ? answering.activity : "no member answers";
    lines.push({ text: "" }, { text: fit(printable(`No insight: ${why}.`), columns) });
  }
  return lines.slice(0, rows);
}

/** True if every member answers, knows a leader, and has neither an alarm nor a refusal. */
export function isWell({ members }: Pick<ClusterView, "members">): boolean {
  return members.every(
    ({ status }) =>
      typeof status !== "string" && status.leader !== 0n && status.errors.length === 0,
  );
}

function writesPanel(report: WritesReport | string): Panel {
  const headings = ["BUSIEST WRITERS", "WRITES/S", "BYTES/S", "FIELD MANAGER"];
  if (typeof report === "string") return { headings, rows: [], whenEmpty: report };
  const rows = report.writers.map(({ name, isPrefix, manager, writes, bytes }) => [
    lossyText(name) + (isPrefix ? "*" : ""),
    rateText((1000 * writes) / report.windowMs),
    humanBytes(Math.round((1000 * bytes) / report.windowMs)),
    manager,
  ]);
  return { headings, rows, whenEmpty: "no writes" };
}

/** An alarm appears in a status as `memberID:123 alarm:NOSPACE`. */
function alarmText(error: string, { members }: ClusterView): string[] {
  const [, id, alarm] = /memberID: *(\d+) +alarm: *(\w+)/.exec(error) ?? [];
  if (id === undefined || alarm === undefined) return [];
  const member = members.find(
    ({ status }) => typeof status !== "string" && status.header.memberId === BigInt(id),
  );
  return [`${alarm} on ${member?.name ?? BigInt(id).toString(16)}: ${REMEDIES[alarm] ?? "alarm"}`];
}

function memberPanel({ members }: ClusterView, statuses: readonly StatusResult[]): Panel {
  const newest = Math.max(...statuses.map(({ raftIndex }) => raftIndex));
  const row = ({ name, endpoint, status, activity }: MemberView): string[] => {
    const member = `${name} ${endpoint.replace(/^\w+:\/\//, "")}`;
    if (typeof status === "string") return [member, status, "-", "-", "-", "-", "-", "-"];
    const { leader, header, isLearner, raftTerm, raftAppliedIndex, dbSize, dbSizeQuota } = status;
    return [
      member,
      leader === header.memberId ? "leader" : isLearner ? "learner" : "follower",
      String(raftTerm),
      String(Math.max(0, newest - raftAppliedIndex)),
      humanBytes(dbSize),
      dbSizeQuota > 0 ? `${Math.round((100 * dbSize) / dbSizeQuota)}%` : "-",
      typeof activity === "string" ? "-" : rateText(perSecond(activity.requests, activity)),
      (typeof activity === "string" ? "" : printable(activity.skeinVersion)) || "-",
    ];
  };
  const headings = ["MEMBER", "ROLE", "TERM", "LAG", "DB SIZE", "QUOTA", "REQ/S", "SKEIN"];
  return { headings, rows: members.map(row), whenEmpty: "" };
}

function insightPanels({ sizes }: ClusterView, reports: readonly ActivityResponse[]): Panel[] {
  const slow = reports.flatMap(({ slowRequests }) => slowRequests);
  const lagging = reports.flatMap(({ laggingWatchers }) => laggingWatchers);
  return [
    trafficPanel(reports, "keys", "BUSIEST KEYS"),
    trafficPanel(reports, "clients", "BUSIEST CLIENTS"),
    trafficPanel(reports, "prefixes", "BUSIEST PREFIXES"),
    {
      headings: ["LARGEST PREFIXES", "KEYS", "SIZE"],
      rows: (typeof sizes === "string" ? [] : sizes.children).map(({ prefix, keys, bytes }) => [
        ...[printable(prefix), String(keys), humanBytes(bytes)],
      ]),
      whenEmpty: typeof sizes === "string" ? sizes : "no keys",
    },
    {
      headings: ["SLOW REQUESTS", "AT", "TOOK", "CLIENT"],
      rows: slow
        .sort((a, b) => b.timeMs - a.timeMs)
        .map(({ method, key, timeMs, durationMs, client }) => [
          `${method.replace(/.*\//, "")} ${printable(key)}`,
          ...[new Date(timeMs).toTimeString().slice(0, 8), `${durationMs} ms`, client],
        ]),
      whenEmpty: "none",
    },
    {
      headings: ["LAGGING WATCHERS", "REVISIONS", "CLIENT"],
      rows: lagging
        .sort((a, b) => b.revisionsBehind - a.revisionsBehind)
        .map((each) => [printable(each.key), String(each.revisionsBehind), each.client]),
      whenEmpty: "none",
    },
  ];
}

/** Adds up the members' lists. The last column comes from the member with the highest rate. */
function trafficPanel(
  reports: readonly ActivityResponse[],
  list: "keys" | "prefixes" | "clients",
  title: string,
): Panel {
  const rates = reports.flatMap((report) =>
    report[list].map((each) => ({
      ...each,
      reads: perSecond(each.reads, report),
      writes: perSecond(each.writes, report),
    })),
  );
  const byRate = (a: { reads: number; writes: number }, b: typeof a): number =>
    b.reads + b.writes - a.reads - a.writes;
  const isClients = list === "clients";
  const groups = Map.groupBy(rates.sort(byRate), ({ key, client }) =>
    isClients ? client : byteText(key),
  );
  const sums = [...groups.values()].map((group) =>
    group.reduce((a, b) => ({ ...a, reads: a.reads + b.reads, writes: a.writes + b.writes })),
  );
  return {
    headings: [title, "READS/S", "WRITES/S", isClients ? "MAIN KEY" : "MAIN CLIENT"],
    rows: sums
      .sort(byRate)
      .map(({ key, client, reads, writes }) => [
        isClients ? client : printable(key),
        ...[rateText(reads), rateText(writes)],
        isClients ? printable(key) : client,
      ]),
    whenEmpty: "no requests",
  };
}

function perSecond(count: number, { windowMs }: ActivityResponse): number {
  return (1000 * count) / Math.max(windowMs, WINDOW_MS_MIN);
}

function rateText(rate: number): string {
  return rate > 0 && rate < 10 ? rate.toFixed(1) : rate.toFixed(0);
}
