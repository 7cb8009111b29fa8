// Shows the members' states: as a table on a terminal, otherwise as one line per change.
import { setTimeout as sleep } from "node:timers/promises";
import { Client, EtcdError, type StatusResult, type TlsOptions } from "../../client/index.ts";
import type { LocalMember } from "./local-member.ts";
import { KEYS } from "./options.ts";

/** Interval and time limit of status requests, in ms. */
const POLL_MS = 250;
const STATUS_TIMEOUT_MS = 2000;
const COLOURS: Readonly<Record<string, number>> = { leader: 32, stopped: 31, "no leader": 33 };
const ESCAPE = "\u001B[";

/** What the view shows apart from the members' states. */
export interface ViewOptions {
  /** Lines below the table. */
  readonly hints: readonly string[];
  readonly tls: TlsOptions | undefined;
  /** True to redraw a table in place. */
  readonly isTable: boolean;
}

/** A member's row. `status` is undefined while the member does not answer. */
interface Row {
  readonly member: LocalMember;
  status: StatusResult | undefined;
}

function stateOf({ member, status }: Row): string {
  if (!member.isRunning) return "stopped";
  // With authentication enabled, a member that serves clients may refuse the status request.
  if (status === undefined) return member.isReady ? "running" : "starting";
  if (status.leader === 0n) return "no leader";
  return status.leader === status.header.memberId ? "leader" : "follower";
}

function tableLines(rows: readonly Row[]): string[] {
  const lines = rows.map((row, at) => {
    const { isRunning, isCutOff, ports } = row.member;
    const state = stateOf(row);
    const status = isRunning ? row.status : undefined;
    const text = (isCutOff ? `${state}, isolated` : state).padEnd(19);
    const toggle = `[${KEYS.stop[at]}] ${isRunning ? "stop " : "start"}`;
    const network = isRunning ? ` [${KEYS.cutOff[at]}] ${isCutOff ? "reconnect" : "isolate"}` : "";
    return [
      ports.name.padEnd(4),
      `127.0.0.1:${ports.clientPort}`.padEnd(15),
      `${ESCAPE}${COLOURS[state] ?? 0}m${text}${ESCAPE}0m`,
      String(status?.raftTerm ?? "-").padStart(4),
      String(status?.header.revision ?? "-").padStart(8),
      process.stdin.isTTY ? ` ${toggle}${network}` : "",
    ].join(" ");
  });
  const header = "NAME ENDPOINT        STATE               TERM REVISION";
  return [process.stdin.isTTY ? `${header}  KEYS` : header, ...lines];
}

async function poll(row: Row, tls: TlsOptions | undefined, signal: AbortSignal): Promise<void> {
  const endpoints = [`127.0.0.1:${row.member.ports.clientPort}`];
  const client = new Client({ endpoints, ...(tls === undefined ? {} : { tls }) });
  try {
    while (!signal.aborted) {
      const request = client.maintenance.status({ timeoutMs: STATUS_TIMEOUT_MS });
      row.status = await request.catch((error: unknown) => {
        if (!(error instanceof EtcdError)) throw error;
        return undefined;
      });
      if (!row.member.isRunning) row.status = undefined;
      await sleep(POLL_MS);
    }
  } finally {
    client.close();
  }
}

/** Shows the members until `signal` aborts. It writes only when something has changed. */
export function showStatus(
  members: readonly LocalMember[],
  options: ViewOptions,
  signal: AbortSignal,
): void {
  const rows = members.map((member): Row => ({ member, status: undefined }));
  for (const row of rows) void poll(row, options.tls, signal);
  let shown: readonly string[] = [];
  const drawTable = (): void => {
    const lines = [...tableLines(rows), "", ...options.hints];
    if (lines.join() === shown.join()) return;
    const up = shown.length === 0 ? "" : `${ESCAPE}${shown.length}F`;
    // Without wrapping, each line takes exactly one row of the terminal.
    const body = lines.map((line) => `${ESCAPE}2K${line}\n`).join("");
    process.stdout.write(`${up}${ESCAPE}?7l${body}${ESCAPE}?7h`);
    shown = lines;
  };
  const printChanges = (): void => {
    const lines = rows.map((row) => {
      const { ports, isCutOff } = row.member;
      return `${ports.name}: ${stateOf(row)}${isCutOff ? ", isolated" : ""}\n`;
    });
    for (const line of lines) if (!shown.includes(line)) process.stdout.write(line);
    shown = lines;
  };
  if (!options.isTable) process.stdout.write(`${options.hints.join("\n")}\n`);
  const timer = setInterval(options.isTable ? drawTable : printChanges, POLL_MS);
  signal.addEventListener("abort", () => clearInterval(timer));
}
