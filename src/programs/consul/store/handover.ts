// How an agent that has just read all records gets the same indexes as the running agents.
//
// The records show when they were written, but not what was removed. So a running agent answers
// each new history mark with the removals that it knows. If no agent answers, as after a restore,
// the new agent raises the floor of all indexes instead.

import type { AgentRecord, HandoverRecord } from "./records.ts";
import { ITEMS_MAX } from "./schema.ts";
import { type ConsulState, RECORD_BYTES_MAX } from "./state.ts";
import { AGENTS, CHECKS, FLOOR, HANDOVER, NODES, SERVICES, SESSIONS, VALUES } from "./tables.ts";

/** Bounds what the start of an agent writes: 4 MiB, or about 30,000 removals. */
const PAGES_MAX = 64;
/** Leaves room for the other fields of a page. */
const PAGE_BYTES_MAX = RECORD_BYTES_MAX - 256;

/** The running agents, the oldest first. */
export function runningAgents(state: ConsulState): AgentRecord[] {
  return state
    .under(AGENTS.dir)
    .sort((a, b) => a.createRevision - b.createRevision)
    .flatMap(({ record }) => (record.IsStopped ? [] : record));
}

/** True if an agent that has watched since `revision` now knows all indexes. */
export function isHandedOver(state: ConsulState, revision: number): boolean {
  const page = state.get(HANDOVER.dir)?.record;
  if (state.floor === 0) return false;
  return state.floor > revision || (page !== undefined && page.IsLast && page.Revision >= revision);
}

/** The records to write, in this order. Null if there are too many removals. */
export function handoverPages(state: ConsulState): HandoverRecord[] | null {
  const pages: HandoverRecord["Removals"][number][][] = [[]];
  let pageBytes = 0;
  for (const removal of state.removals()) {
    const bytes = Buffer.byteLength(JSON.stringify(removal)) + 1;
    if (pageBytes + bytes > PAGE_BYTES_MAX || pages.at(-1)!.length === ITEMS_MAX) {
      if (bytes > PAGE_BYTES_MAX || pages.length === PAGES_MAX) return null;
      pages.push([]);
      pageBytes = 0;
    }
    pages.at(-1)!.push(removal);
    pageBytes += bytes;
  }
  return pages.map((Removals, at) => ({
    Revision: state.revision,
    Removals,
    IsLast: at === pages.length - 1,
  }));
}

/**
 * True if the indexes of `previous` are valid for `loaded`, as after a restart of the cluster.
 * The two states must share their unchanged entries.
 */
export function hasSameAnswers(previous: ConsulState, loaded: ConsulState): boolean {
  if (loaded.floor === 0 || previous.floor !== loaded.floor) return false;
  if (loaded.revision < previous.revision) return false;
  return [FLOOR, VALUES, SESSIONS, NODES, SERVICES, CHECKS].every(({ dir }) => {
    const before = previous.under<unknown>(dir);
    const after = loaded.under<unknown>(dir);
    return before.length === after.length && before.every((entry, at) => entry === after[at]);
  });
}
