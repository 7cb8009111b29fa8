// `/v1/session`.

import { randomUUID } from "node:crypto";
import { parseDurationMs } from "../../../base/go/go-number.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { renewalKey, sessionProblem } from "../model/repair.ts";
import {
  AGENT_CHECK,
  checksOfSession,
  SERVICE_CHECKS,
  type SessionRecord,
} from "../store/records.ts";
import { anything, duration, listOf, NS_PER_MS, nullable, struct, text } from "../store/schema.ts";
import { type ConsulState, type Stored, TOPICS } from "../store/state.ts";
import { LINKS, nodeKey, RIGHTS, sessionKey, SESSIONS } from "../store/tables.ts";
import { allUnder, serveQuery } from "./query.ts";
import { json, type Reply } from "./replies.ts";
import type { ConsulRequest, Endpoints } from "./request.ts";
import { sessionView } from "./views.ts";

/** Consul's limits. It keeps a session for twice its TTL, and clients count on that margin. */
const TTL_MS_MIN = 10_000;
const TTL_MS_MAX = 24 * 3600 * 1000;
const LIFETIME_TTLS = 2;
/** Consul takes a lock delay below this number for seconds, and a higher one for nanoseconds. */
const SECONDS_MAX = 1000;
/** Each check is a condition of the transaction that ends the session. */
const CHECKS_MAX = 32;
const REQUEST = struct({
  Name: text,
  Node: text,
  LockDelay: anything,
  Behavior: text,
  TTL: text,
  Checks: nullable(listOf(text)),
  NodeChecks: nullable(listOf(text)),
  ServiceChecks: SERVICE_CHECKS,
});

function lifetimeMs(ttl: string): number {
  const parsed = parseDurationMs(ttl || "0", ttl);
  if ("error" in parsed) throw new HttpError(500, `Session TTL '${ttl}' invalid: ${parsed.error}`);
  const ms = parsed.value;
  if (ms !== 0 && (ms < TTL_MS_MIN || ms > TTL_MS_MAX)) {
    throw new HttpError(
      500,
      `Invalid Session TTL '${ms * NS_PER_MS}', must be between [10s=24h0m0s]`,
    );
  }
  return Math.ceil(LIFETIME_TTLS * ms);
}

async function create(request: ConsulRequest): Promise<Reply> {
  const given = await request.json(REQUEST);
  if (!["", "release", "delete"].includes(given.Behavior)) {
    throw new HttpError(500, `Invalid Behavior setting '${given.Behavior}'`);
  }
  const delay = given.LockDelay ?? "15s";
  const session: SessionRecord = {
    ID: randomUUID(),
    Name: given.Name,
    Node: given.Node || request.node,
    LockDelay: duration(
      typeof delay === "number" && delay < SECONDS_MAX ? `${delay}s` : delay,
      "LockDelay",
    ),
    Behavior: given.Behavior || "release",
    TTL: given.TTL,
    Checks: given.Checks ?? [],
    NodeChecks: given.NodeChecks ?? (given.Checks?.length === 0 ? [] : [AGENT_CHECK]),
    ServiceChecks: given.ServiceChecks,
    Owner: request.user ?? "",
    LifetimeMs: lifetimeMs(given.TTL),
  };
  if (checksOfSession(session).length > CHECKS_MAX) {
    throw new HttpError(400, `A session may have at most ${CHECKS_MAX} checks`);
  }
  await request.awaitNode();
  await request.authorize([{ action: "put", key: RIGHTS.session(session.Owner) }], true);
  await request.write((plan) => {
    const problem = sessionProblem(plan, session);
    if (problem !== null) throw new HttpError(500, problem);
    plan.put(sessionKey(session.ID), session);
  });
  return json({ ID: session.ID });
}

async function renew(request: ConsulRequest): Promise<Reply> {
  const id = request.required("session");
  const { result } = await request.write((plan) => {
    const session = plan.get(sessionKey(id));
    if (!session) throw new HttpError(404, `Session id '${id}' not found`);
    plan.needs.push({ action: "put", key: RIGHTS.session(session.record.Owner) });
    if (session.record.LifetimeMs > 0) plan.write(renewalKey(session), "");
    return session;
  });
  return json([sessionView(result)]);
}

function list(
  request: ConsulRequest,
  rows: (state: ConsulState) => Stored<SessionRecord>[],
): Promise<Reply> {
  const scope = allUnder("sessions/");
  const topics = [TOPICS.table(SESSIONS)];
  return serveQuery(request, { scope, topics, rows, entryOf: (row) => row, view: sessionView });
}

/** Any agent serves any session. */
export const SESSION_ENDPOINTS: Endpoints = {
  "PUT session/create": create,
  "PUT session/renew/": renew,
  "PUT session/destroy/": async (request) => {
    await request.write((plan) => plan.delete(sessionKey(request.required("session"))));
    return json(true);
  },
  "GET session/info/": (request) =>
    list(request, (state) => state.only(sessionKey(request.required("session")))),
  "GET session/node/": (request) =>
    list(request, (state) => state.linked(LINKS.sessions(nodeKey(request.required("node name"))))),
  "GET session/list": (request) => list(request, (state) => state.under(SESSIONS.dir)),
};
