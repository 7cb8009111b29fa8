// Connects the members, the keys and the output: a full screen, or one line for each change.
import { setTimeout as sleep } from "node:timers/promises";
import { Client, EtcdError, type StatusResult, type TlsOptions } from "../../client/index.ts";
import { Controls, KEYS, type MemberStatus, type Side, stateOf } from "./controls.ts";
import type { Reaper } from "./reaper.ts";
import { endpointsOf } from "./layout.ts";
import type { LocalMember } from "./local-member.ts";
import { rowsOf, screenLines } from "./screen.ts";
import { ENTER_SCREEN, hasColour, keysOf, LEAVE_SCREEN } from "./terminal.ts";
import { SteadyWriter } from "./writer.ts";

/** The interval of status requests and of drawing, and the time limit of a request, in ms. */
const POLL_MS = 250;
const STATUS_TIMEOUT_MS = 2000;
/** The size of a terminal that reports none. */
const DEFAULT_COLUMNS = 80;
const DEFAULT_ROWS = 24;

/** What a view shows, and for how long. */
export interface ViewOptions {
  readonly sides: readonly Side<LocalMember>[];
  readonly tls: TlsOptions | undefined;
  /** Ends the view. */
  readonly signal: AbortSignal;
}

function connect(endpoints: readonly string[], tls: TlsOptions | undefined): Client {
  return new Client(tls === undefined ? { endpoints } : { endpoints, tls });
}

function statusOf({ leader, header, raftTerm }: StatusResult): MemberStatus {
  const role = leader === header.memberId ? "leader" : "follower";
  return { role: leader === 0n ? "no leader" : role, term: raftTerm, revision: header.revision };
}

/** Keeps the member's `status` up to date. */
export async function pollStatus(member: LocalMember, { tls, signal }: ViewOptions): Promise<void> {
  using client = connect([`127.0.0.1:${member.ports.clientPort}`], tls);
  while (!signal.aborted) {
    try {
      member.status = statusOf(await client.maintenance.status({ timeoutMs: STATUS_TIMEOUT_MS }));
    } catch (error) {
      if (!(error instanceof EtcdError)) throw error;
      member.status = null;
    }
    await sleep(POLL_MS);
  }
}

function drive(signal: AbortSignal, draw: () => void, press: (key: string) => void): void {
  const timer = setInterval(draw, POLL_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
  if (!process.stdin.isTTY) return;
  process.stdin.on("data", (bytes) => {
    if (signal.aborted) return;
    for (const key of keysOf(String(bytes))) press(key);
    draw();
  });
}

/** Prints a line whenever the state of a member changes. */
export function showChanges({ sides, signal }: ViewOptions): void {
  const controls = new Controls(sides);
  let shown: readonly string[] = [];
  const draw = (): void => {
    const lines = sides[0]!.members.map((each) => `${each.ports.name}: ${stateOf(each)}\n`);
    for (const line of lines) if (!shown.includes(line)) process.stdout.write(line);
    shown = lines;
  };
  drive(signal, draw, (key) => {
    const outcome = controls.press(key);
    if (outcome !== null) process.stdout.write(`${outcome.notice}\n`);
  });
}

/** The output that replaces `shown`. It spares unchanged lines, so that a selection stays. */
function updateText(shown: readonly string[], lines: readonly string[], columns: number): string {
  const heights = lines.map((line) => rowsOf(line, columns));
  const isSameLayout = heights.join() === shown.map((line) => rowsOf(line, columns)).join();
  let text = isSameLayout ? "" : "\u001B[H\u001B[J";
  let row = 1;
  for (const [at, line] of lines.entries()) {
    const next = row + heights[at]!;
    // The line overwrites all of its rows but the last, which is erased first.
    if (!isSameLayout || line !== shown[at])
      text += `\u001B[${next - 1}H\u001B[K\u001B[${row}H${line}`;
    row = next;
  }
  return text;
}

/** Shows the full screen. `hints` returns the commands that work at present. */
export function showScreen(view: ViewOptions, reaper: Reaper, hints: () => string[]): void {
  const { sides, tls, signal } = view;
  const { stdout } = process;
  const controls = new Controls(sides);
  let writer: SteadyWriter | null = null;
  let notice = "";
  let shown: readonly string[] = [];
  const draw = (): void => {
    const columns = stdout.columns || DEFAULT_COLUMNS;
    const lines = screenLines(
      { sides, target: controls.target, recording: writer, notice, hints: hints() },
      { columns, rows: stdout.rows || DEFAULT_ROWS, hasColour: hasColour() },
    );
    stdout.write(updateText(shown, lines, columns));
    shown = lines;
  };
  const clientOf = ({ members }: Side): Client => {
    const layout = members.map(({ ports }) => ports);
    return connect(endpointsOf(layout, false), tls);
  };
  const press = (key: string): void => {
    if (key === KEYS.write) {
      writer?.close();
      writer = writer === null ? new SteadyWriter(sides.map(clientOf)) : null;
      notice = "";
      return;
    }
    const outcome = controls.press(key);
    notice = outcome?.notice ?? "Use one of these keys:";
    if (outcome?.mark) writer?.mark(outcome.mark.text, outcome.mark.isFault);
  };
  reaper.setUsesScreen(true);
  stdout.write(ENTER_SCREEN);
  stdout.on("resize", () => (shown = []));
  signal.addEventListener("abort", () => {
    writer?.close();
    stdout.write(LEAVE_SCREEN);
    reaper.setUsesScreen(false);
  });
  drive(signal, draw, press);
}
