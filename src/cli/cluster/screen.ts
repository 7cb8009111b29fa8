// Lays out the full screen: the members and commands to try, or the charts while the writer runs.
import { stripVTControlCharacters } from "node:util";
import { widthOf } from "../common/text-width.ts";
import { chartLines, markLine, paint, tallyText, WAITING_CELL } from "./chart.ts";
import { KEYS, type Member, type Side, stateOf } from "./controls.ts";
import { FAULTS, OFFERED_FAULTS } from "./faults.ts";
import { PUT_TIMEOUT_MS, PUTS_PER_SECOND, type Recording } from "./writer.ts";

/** The heights of a chart, the best first. With the first two, the axis names every second. */
const CHART_HEIGHTS = [10, 5, 4, 3, 2];
/** The lines of a side besides its bars: figures, members, failures and costs. */
const SIDE_ROWS = 4;

/** Everything that the screen shows. */
export interface Scene {
  readonly sides: readonly Side[];
  /** Null for the leader. */
  readonly target: Member | null;
  /** Null while the writer is off. */
  readonly recording: Recording | null;
  readonly notice: string;
  /** Commands to try, and addresses. */
  readonly hints: readonly string[];
}

/** What the terminal can show. */
export interface Display {
  readonly columns: number;
  readonly rows: number;
  readonly hasColour: boolean;
}

/** The rows that a line takes when the terminal wraps it. */
export function rowsOf(line: string, columns: number): number {
  return Math.max(1, Math.ceil(widthOf(line) / columns));
}

/** Cuts a line to `columns` characters, and keeps its styles. */
function clip(line: string, columns: number): string {
  let used = 0;
  return line.replaceAll(/(\p{Cc}\[\d+m)|./gu, (text, style) =>
    style !== undefined || ++used <= columns ? text : "",
  );
}

function paintState(member: Member, text: string): string {
  if (member.fault !== null) return paint("bad", text);
  const state = stateOf(member);
  return state === "follower" ? text : paint(state === "leader" ? "good" : "slow", text);
}

function memberLine({ members }: Side, columns: number): string {
  const parts = members.map((each) => paintState(each, `${each.ports.name} ${stateOf(each)}`));
  const line = parts.join("   ");
  return widthOf(line) <= columns ? line : parts.join(" ").replaceAll(" follower", "");
}

function tableLine(member: Member): string {
  const { ports, status } = member;
  return [
    ports.name.padEnd(4),
    `127.0.0.1:${ports.clientPort}`.padEnd(16),
    paintState(member, stateOf(member).padEnd(10)),
    String(status?.term ?? "-").padStart(4),
    String(status?.revision ?? "-").padStart(9),
  ].join(" ");
}

function overviewLines({ sides, hints }: Scene, columns: number, rows: number): string[] {
  const lines = [
    paint("bold", `Press ${KEYS.write} to start a writer, and see what a fault costs a client.`),
    "",
    paint("faint", "NAME ENDPOINT         STATE      TERM  REVISION  SERVER"),
    ...sides.flatMap(({ title, members }) => members.map((each) => `${tableLine(each)}  ${title}`)),
    "",
  ].map((line) => clip(line, columns));
  let left = rows - lines.length;
  // The terminal wraps a command, so that it can be copied as one line.
  for (const hint of hints) {
    left -= rowsOf(hint, columns);
    if (left < 1) return [...lines, clip("A larger window shows more.", columns)];
    lines.push(hint);
  }
  return [...lines, ""];
}

function recordingLines(
  sides: readonly Side[],
  recording: Recording,
  columns: number,
  rows: number,
): string[] {
  const legend = `${paint("slow", WAITING_CELL)} still waiting   ${paint("bad", "x")} failed`;
  const load = `${PUTS_PER_SECOND} puts a second, ${PUT_TIMEOUT_MS / 1000} s time-out`;
  const lines = [
    `${paint("bold", "How long does a write wait?")}   █ longest wait   ${legend}`,
    paint("faint", `Skein's Node client writes to all members: ${load}.`),
  ];
  const room = Math.floor((rows - lines.length - 1) / sides.length) - SIDE_ROWS;
  const height = CHART_HEIGHTS.find((each) => each <= room) ?? 1;
  const titleColumns = Math.max(...sides.map(({ title }) => title.length));
  for (const [at, side] of sides.entries()) {
    const waits = recording.waits[at]!;
    const title = paint("bold", side.title.padEnd(titleColumns));
    if (room > height) lines.push("");
    lines.push(`${title}  ${tallyText(waits.total(recording.nowMs))}`, memberLine(side, columns));
    lines.push(...chartLines(waits, recording, columns, height));
  }
  return [...lines, markLine(recording, columns)].map((line) => clip(line, columns));
}

function keyText(key: string, action: string): string {
  return `${paint("key", `[${key}]`)} ${action}`;
}

function footerLines({ sides, target, recording, notice }: Scene): string[] {
  const size = sides[0]!.members.length;
  const name = target?.ports.name ?? "the leader";
  const faults = [
    paint("bold", `Hit ${name}:`.padEnd(15)),
    ...OFFERED_FAULTS.map((fault) => keyText(FAULTS[fault].key, FAULTS[fault].verb)),
    keyText(KEYS.heal, `heal ${target?.fault ? name : "all"}`),
  ];
  const others = [
    "Choose a target:",
    `${keyText(KEYS.leader, "leader")} `,
    `${keyText(size === 1 ? "1" : `1-${size}`, "member")}     `,
    `${keyText(KEYS.write, recording === null ? "start writer" : "stop writer")} `,
    keyText(KEYS.end, "quit"),
  ];
  return [paint("slow", notice), faults.join("  "), others.join(" ")];
}

/** The lines of the screen. They fit its rows, and only a hint can be wider than its columns. */
export function screenLines(scene: Scene, { columns, rows, hasColour }: Display): string[] {
  const footer = footerLines(scene).map((line) => clip(line, columns));
  const bodyRows = Math.max(0, rows - footer.length);
  const body =
    scene.recording === null
      ? overviewLines(scene, columns, bodyRows)
      : recordingLines(scene.sides, scene.recording, columns, bodyRows);
  const lines = [...body.slice(0, bodyRows), ...footer.slice(-rows)];
  return hasColour ? lines : lines.map((line) => stripVTControlCharacters(line));
}
