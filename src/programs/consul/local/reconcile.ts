// Compares an agent's own records with the catalog. This file has no I/O.

import { hash } from "node:crypto";
import { isDeepStrictEqual } from "node:util";
import { SHORT_OUTPUT_CHARACTERS } from "../model/writer.ts";
import type { WritePlan } from "../store/plan.ts";
import { AGENT_CHECK, type CheckRecord } from "../store/records.ts";
import { type ConsulState, isIn, type Stored } from "../store/state.ts";
import { checkKey, deadlineKey, DEADLINES, LINKS, serviceKey } from "../store/tables.ts";
import { addService } from "./changes.ts";
import {
  DEADLINE_LAG_FRACTION,
  instanceIdOf,
  type LocalRecords,
  type SavedInstance,
  ttlMsOf,
} from "./records.ts";

/** Keeps the record of deadlines small, however long the ids are. */
const shortId = ({ CheckID }: CheckRecord): string => hash("sha256", CheckID).slice(0, 16);
const prefixesOf = (node: string): string[] => [
  serviceKey(node),
  checkKey(node),
  deadlineKey(node),
];

/** The checks that an agent has put into the catalog for an instance. */
function agentChecks(catalog: ConsulState, node: string, id: string): Stored<CheckRecord>[] {
  return catalog
    .linked(LINKS.checks(node, id))
    .filter(({ record }) => record.IsLocal && record.CheckID !== AGENT_CHECK);
}

/** The instances that may differ after `entries` have changed in the catalog; without them, all. */
export function instancesToCompare(
  local: LocalRecords,
  catalog: ConsulState,
  entries?: readonly Stored[],
): string[] {
  const prefixes = prefixesOf(local.node);
  const own =
    entries?.filter(({ key }) => prefixes.some((prefix) => key.startsWith(prefix))) ??
    prefixes.flatMap((prefix) => [...catalog.under(prefix), ...local.state.under(prefix)]);
  // The catalog may have a check under another instance than the agent has.
  return own
    .flatMap((entry) => [entry, ...local.state.only(entry.key)])
    .map((entry) => (isIn(DEADLINES, entry) ? entry.record.ServiceID : instanceIdOf(entry)!));
}

/** What an earlier agent of the node has left in the catalog, perhaps without its deadlines. */
export function adoptable(
  catalog: ConsulState,
  node: string,
  hasDeadlines = true,
): SavedInstance[] {
  const services = catalog
    .under(serviceKey(node))
    .flatMap(({ record }) => (record.IsLocal ? record : []));
  return [null, ...services].map((Service) => {
    const ID = Service?.ID ?? "";
    const deadlines = hasDeadlines ? catalog.get(deadlineKey(node, ID))?.record.UnixMs : null;
    const Checks = agentChecks(catalog, node, ID).map(({ record }) => ({
      Check: record,
      DeadlineUnixMs: deadlines?.[shortId(record)] ?? 0,
    }));
    return { ID, Service, Checks };
  });
}

/** With `EnableTagOverride`, the catalog decides the tags once it has shown the registration. */
export function adoptTags(local: LocalRecords, catalog: ConsulState, id: string): void {
  const key = serviceKey(local.node, id);
  const own = local.state.get(key)?.record;
  const listed = catalog.get(key)?.record;
  if (own === undefined || listed?.Service !== own.Service) return;
  if (!isDeepStrictEqual(own.Tags, listed.Tags)) {
    if (!own.EnableTagOverride || local.unconfirmed.has(id)) return;
    const service = { ...own, Tags: listed.Tags };
    local.change((plan) => addService(plan, local.node, { service, checks: [] }));
  }
  local.unconfirmed.delete(id);
}

/**
 * Fills a plan on the catalog, so that it shows one instance as the agent has it. Records that were
 * registered through the catalog under other ids stay.
 *
 * Invariant: an instance enters the catalog together with its checks.
 */
export function reconcile(plan: WritePlan, local: LocalRecords, id: string): void {
  const { node } = local;
  const { Service, Checks } = local.instance(id);
  if (Service) plan.put(serviceKey(node, id), Service);
  else if (plan.get(serviceKey(node, id))?.record.IsLocal) plan.delete(serviceKey(node, id));
  for (const { key } of agentChecks(plan.state, node, id))
    if (!local.state.get(key)) plan.delete(key);
  for (const { Check } of Checks) {
    const key = checkKey(node, Check.CheckID);
    const listed = plan.get(key)?.record;
    // The writer shortens outputs while the store is full.
    const keepsOutput =
      local.delaysOutput(key) || listed?.Output === Check.Output.slice(0, SHORT_OUTPUT_CHARACTERS);
    if (!keepsOutput || !isDeepStrictEqual({ ...listed, Output: Check.Output }, Check))
      plan.put(key, Check);
  }
}

/** Stores the deadlines of an instance's TTLs for `adoptable`. Without `Checks`, removes them. */
export function reconcileDeadlines(
  plan: WritePlan,
  Node: string,
  { ID, Checks }: Omit<SavedInstance, "Service">,
): void {
  const key = deadlineKey(Node, ID);
  const timed = Checks.filter(({ DeadlineUnixMs }) => DeadlineUnixMs !== 0);
  if (timed.length === 0) return plan.delete(key);
  const stored = plan.get(key)?.record.UnixMs;
  const isClose = timed.every(
    ({ Check, DeadlineUnixMs }) =>
      Check.Status === "critical" ||
      Math.abs(DeadlineUnixMs - (stored?.[shortId(Check)] ?? 0)) <=
        ttlMsOf(Check) * DEADLINE_LAG_FRACTION,
  );
  const UnixMs = Object.fromEntries(
    timed.map(({ Check, DeadlineUnixMs }) => [shortId(Check), DeadlineUnixMs]),
  );
  if (!isClose) plan.put(key, { Node, ServiceID: ID, UnixMs });
}
