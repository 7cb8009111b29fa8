// The rules between records: a lock needs its session, a session its node and checks, and so on.
// A write applies them in its own transaction as far as they fit. The janitor applies the rest.

import type { WritePlan } from "../store/plan.ts";
import {
  AGENT_CHECK,
  type CheckRecord,
  checksOfSession,
  type SessionRecord,
} from "../store/records.ts";
import { type ConsulState, isIn, type Stored } from "../store/state.ts";
import {
  agentKey,
  AGENTS,
  checkKey,
  CHECKS,
  deadlineKey,
  DEADLINES,
  DELAYS,
  KEY_METAS,
  keyIn,
  LINKS,
} from "../store/tables.ts";
import {
  nodeKey,
  NODES,
  RENEWALS,
  serviceKey,
  SERVICES,
  SESSIONS,
  VALUES,
} from "../store/tables.ts";
import { isDelayed, repairKey } from "./keys.ts";

/** A node whose agent has been dead for this long is removed, as in Consul. */
const DEAD_NODE_MS = 72 * 3600 * 1000;
/** As the notes of an agent's check, removes the node once it fails. A live agent clears them. */
export const FORCED_TO_LEAVE = "An operator has asked to remove this node";

/** The result of an agent's check once its lease has ended. */
export const AGENT_FAILED = {
  Status: "critical",
  Output: "Agent not live or unreachable",
} as const;

/** The key that the renewals of a session write. */
export function renewalKey(session: Stored<SessionRecord>) {
  return keyIn(RENEWALS, session.key.slice(SESSIONS.dir.length));
}

/** Why a session cannot exist, in Consul's words; null if it can. */
export function sessionProblem(plan: WritePlan, session: SessionRecord): string | null {
  if (!plan.get(nodeKey(session.Node))) return "Missing node registration";
  for (const id of checksOfSession(session)) {
    const check = plan.get(checkKey(session.Node, id));
    if (!check) return `Missing check '${id}' registration`;
    if (check.record.Status === "critical") return `Check '${id}' is in critical state`;
  }
  return null;
}

/** The renewal is guarded, so a session never ends by a deadline that was extended meanwhile. */
function hasExpired(plan: WritePlan, session: Stored<SessionRecord>, fraction = 1): boolean {
  const { LifetimeMs } = session.record;
  const isOver = ({ seenMs }: Stored): boolean =>
    plan.nowMs >= Math.max(seenMs, plan.reachableSinceMs) + fraction * LifetimeMs;
  return LifetimeMs > 0 && isOver(session) && isOver(plan.get(renewalKey(session)) ?? session);
}

function repairCheck(plan: WritePlan, { key, record, seenMs }: Stored<CheckRecord>): void {
  const { Node, ServiceID, CheckID, IsLocal, Status } = record;
  if (!plan.get(nodeKey(Node)) || (ServiceID !== "" && !plan.get(serviceKey(Node, ServiceID)))) {
    return plan.delete(key);
  }
  if (CheckID !== AGENT_CHECK || !IsLocal || plan.get(agentKey(Node))) return;
  const isLongDead = Status === "critical" && plan.nowMs >= seenMs + DEAD_NODE_MS;
  if (isLongDead || record.Notes === FORCED_TO_LEAVE) plan.delete(nodeKey(Node));
  else plan.put(key, { ...record, ...AGENT_FAILED });
}

/** Changes or deletes the record at `key`, if it breaks a rule. */
export function repair(plan: WritePlan, key: string): void {
  const entry = plan.get(key);
  if (entry === undefined) return;
  if (isIn(KEY_METAS, entry)) repairKey(plan, entry);
  else if (isIn(CHECKS, entry)) repairCheck(plan, entry);
  else if (isObsolete(plan, entry)) plan.delete(key);
}

function isObsolete(plan: WritePlan, entry: Stored): boolean {
  const { key } = entry;
  if (isIn(SESSIONS, entry))
    return sessionProblem(plan, entry.record) !== null || hasExpired(plan, entry);
  if (isIn(SERVICES, entry) || isIn(DEADLINES, entry)) return !plan.get(nodeKey(entry.record.Node));
  if (isIn(RENEWALS, entry)) return !plan.get(keyIn(SESSIONS, key.slice(RENEWALS.dir.length)));
  return isIn(DELAYS, entry) && !isDelayed(plan, key.slice(DELAYS.dir.length));
}

/** The keys that may need a repair after `before` was replaced by `after`, or deleted. */
export function dependentsOf(
  state: ConsulState,
  before: Stored,
  after: Stored | undefined,
): string[] {
  const isGone = after?.createRevision !== before.createRevision;
  const hasFailed = after && isIn(CHECKS, after) && after.record.Status === "critical";
  return isGone || hasFailed ? dependents(state, before).flatMap((each) => each?.key ?? []) : [];
}

function dependents(state: ConsulState, entry: Stored): (Stored | undefined)[] {
  const { key } = entry;
  if (isIn(VALUES, entry)) return [state.get(keyIn(KEY_METAS, key.slice(VALUES.dir.length)))];
  if (isIn(SESSIONS, entry))
    return [state.get(renewalKey(entry)), ...state.linked(LINKS.locks(key))];
  if (isIn(CHECKS, entry)) return state.linked(LINKS.sessions(key));
  if (isIn(AGENTS, entry)) return [state.get(checkKey(entry.record.Node, AGENT_CHECK))];
  if (isIn(SERVICES, entry)) return state.linked(LINKS.checks(entry.record.Node, entry.record.ID));
  if (!isIn(NODES, entry)) return [];
  const { Node } = entry.record;
  return [
    ...state.linked(LINKS.sessions(key)),
    ...state.under(serviceKey(Node)),
    ...state.under(checkKey(Node)),
    ...state.under(deadlineKey(Node)),
  ];
}

/** The key of a renewal that is overdue: its session has used up half of its lifetime. */
export function overdueRenewal(plan: WritePlan): string | undefined {
  const session = plan.state.under(SESSIONS.dir).find((each) => hasExpired(plan, each, 1 / 2));
  return session && renewalKey(session);
}

/** The keys that may need a repair only because time has passed. */
export function dueKeys(plan: WritePlan): string[] {
  const { state } = plan;
  const sessions = state.under(SESSIONS.dir).filter((each) => hasExpired(plan, each));
  const delays = state.under(DELAYS.dir).filter((each) => isObsolete(plan, each));
  const agentChecks = state
    .under(NODES.dir)
    .flatMap(({ record }) => state.get(checkKey(record.Node, AGENT_CHECK)) ?? [])
    .filter(({ record }) => record.Status === "critical");
  return [...sessions, ...delays, ...agentChecks].map(({ key }) => key);
}

/** Repairs `keys` while the plan has room. Returns the keys that did not fit. */
export function repairSome(plan: WritePlan, keys: readonly string[]): string[] {
  let done = 0;
  while (done < keys.length && plan.hasRoom) repair(plan, keys[done++]);
  return keys.slice(done);
}

/** Repairs what depends on the plan's writes. Returns the keys that did not fit. */
export function cascade(plan: WritePlan): string[] {
  const rest: string[][] = [];
  // The loop also reaches the writes that its own repairs add.
  for (const [key, after] of plan.writes) {
    const before = plan.state.get(key);
    if (before) rest.push(repairSome(plan, dependentsOf(plan.state, before, after)));
  }
  return rest.flat();
}
