/** Turns what the clients have seen into figures and verdicts. */
import { significant } from "../report.ts";
import type { Observations, Request } from "./load.ts";

/** By this time after the start of a fault, a cluster should have adapted to it. */
const SETTLED_MS = 5000;

/** A key as a member has it after a run. */
export interface StoredKey {
  readonly version: number;
  readonly createRevision: number;
}

/** The keys of the puts that a cluster has handled wrongly. */
export interface WrongWrites {
  /** Acknowledged puts that some member lacks, or has at another revision. */
  readonly lost: readonly string[];
  /** Puts that some member has applied more than once, whether or not they were acknowledged. */
  readonly doubled: readonly string[];
  /** Acknowledged puts whose watch event never came. */
  readonly unwatched: readonly string[];
}

/** One fault on one server. The `dueMs` of its requests count from the start of the fault. */
export interface Outcome extends Observations {
  readonly fault: string;
  readonly clients: string;
  readonly server: string;
  /** What the members have sent to each other during the fault. */
  readonly peerBytes: number;
  readonly wrong: WrongWrites;
}

/** Compares the puts with the keys of each member. */
export function wrongWrites(
  requests: readonly Request[],
  stores: readonly ReadonlyMap<string, StoredKey>[],
): WrongWrites {
  const lost: string[] = [];
  const doubled: string[] = [];
  const unwatched: string[] = [];
  for (const { key, revision, eventMs } of requests) {
    if (key === undefined) continue;
    const copies = stores.map((store) => store.get(key));
    if (copies.some((copy) => copy !== undefined && copy.version > 1)) doubled.push(key);
    else if (revision === undefined) continue;
    else if (copies.some((copy) => copy?.createRevision !== revision)) lost.push(key);
    else if (eventMs === undefined) unwatched.push(key);
  }
  return { lost, doubled, unwatched };
}

/** One line for each kind of wrong write that has occurred. */
export function describeWrong(wrong: WrongWrites): string[] {
  return (["lost", "doubled", "unwatched"] as const)
    .filter((kind) => wrong[kind].length > 0)
    .map((kind) => `WRONG: ${wrong[kind].length} ${kind} puts, such as ${wrong[kind][0]}`);
}

/** A request that takes longer has waited for more than an election. */
export const SLOW_MS = 2000;

/** The longest time from the answer to a write to its watch event. */
export function watchDelayMs(answered: readonly Request[]): number {
  return answered.reduce((most, { eventMs = 0, waitMs }) => Math.max(most, eventMs - waitMs), 0);
}

/** The requests that have ended with an error. */
export function failedOf(requests: readonly Request[]): Request[] {
  return requests.filter(({ error }) => error !== undefined);
}

/** One line for each text of an error, with its count. */
export function describeErrors(requests: readonly Request[]): string[] {
  const nameOf = ({ key, error }: Request) => `${key === undefined ? "get" : "put"}: ${error}`;
  const groups = Map.groupBy(failedOf(requests), nameOf);
  return [...groups].map(([name, group]) => `  ${group.length} × ${name}`);
}

/** The longest wait for an answer or for an event. Failed requests count too. */
export function longestMs(requests: readonly Request[], of: "waitMs" | "eventMs"): number {
  return requests.reduce((longest, request) => Math.max(longest, request[of] ?? 0), 0);
}

/** The mean wait of the requests, failed ones included. */
export function meanMs(requests: readonly Request[]): number {
  return requests.reduce((sum, { waitMs }) => sum + waitMs, 0) / requests.length;
}

/** The requests that had not ended when the fault began. */
export function duringFault({ requests }: Observations): Request[] {
  return requests.filter(({ dueMs, waitMs }) => dueMs + waitMs >= 0);
}

/** A time with two significant digits and its unit. */
export function duration(ms: number): string {
  return ms < 995 ? `${significant(ms, 2)} ms` : `${significant(ms / 1000, 2)} s`;
}

/** The headings of the cells of `tableRow`. */
export const HEADINGS = [
  "fault; clients",
  "server",
  "failed",
  "longest wait",
  "mean",
  `mean after ${duration(SETTLED_MS)}`,
  "slowest event",
  "lost sessions",
  "lost writes",
  "doubled writes",
  "between members",
];

/** The figures of one outcome, as text. */
export function tableRow(outcome: Outcome): string[] {
  const requests = duringFault(outcome);
  return [
    `${outcome.fault}; ${outcome.clients}`,
    outcome.server,
    `${failedOf(requests).length} of ${requests.length}`,
    duration(longestMs(requests, "waitMs")),
    duration(meanMs(requests)),
    duration(meanMs(requests.filter(({ dueMs }) => dueMs >= SETTLED_MS))),
    duration(longestMs(requests, "eventMs")),
    String(outcome.lostSessions),
    String(outcome.wrong.lost.length),
    String(outcome.wrong.doubled.length),
    `${significant(outcome.peerBytes / 1e6, 2)} MB`,
  ];
}
