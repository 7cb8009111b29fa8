// The reads of `/v1/agent` and `/v1/status`.

import { hash } from "node:crypto";
import { joinHostPort } from "../../../base/address.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { leaderOf } from "../agent/membership.ts";
import { type CatalogInstance, instanceOf, statusOf } from "../model/catalog.ts";
import { runningAgents } from "../store/handover.ts";
import { AGENT_CHECK, type AgentRecord, type NodeRecord } from "../store/records.ts";
import { type ConsulState, type Stored, TOPICS } from "../store/state.ts";
import { agentKey, checkKey, CHECKS, NODES, serviceKey, SERVICES } from "../store/tables.ts";
import { WHOLE_CATALOG } from "./catalog.ts";
import { SHAPES } from "./filter-shapes.ts";
import { allUnder, type Query, serveQuery } from "./query.ts";
import { items, json, plain, type Reply, streamed } from "./replies.ts";
import type { ConsulRequest, Endpoints } from "./request.ts";
import { agentCheckView, agentServiceView } from "./views.ts";

/** The version of Consul whose answers this program gives. */
const VERSION = "1.7.3";
/** The state of a running member in Consul's gossip protocol. */
const ALIVE = 1;
/** The state of a failed member in Consul's gossip protocol. */
const FAILED = 4;
const WORST_FIRST = ["critical", "maintenance", "warning", "passing"];
const HTTP_STATUSES: Readonly<Record<string, number>> = { passing: 200, warning: 429 };

const addressOf = ({ Address, Port }: AgentRecord): string => joinHostPort(Address, Port);

async function serveLocal<Row>(request: ConsulRequest, query: Query<Row>): Promise<Reply> {
  const { local } = request.parts;
  if (!local.isRestored) await request.awaitNode();
  if (!local.isRestored) throw new HttpError(500, local.refusal!);
  return serveQuery(request, { ...query, source: "local" });
}

function memberView(state: ConsulState, node: NodeRecord, dc: string) {
  const agent = state.get(agentKey(node.Node))?.record;
  const Tags = { role: "consul", dc, id: node.ID, build: `${VERSION}:`, vsn: "2", segment: "" };
  return {
    Name: node.Node,
    Addr: node.Address,
    Port: agent?.Port ?? 0,
    Tags,
    Status: agent ? ALIVE : FAILED,
  };
}

async function showSelf(request: ConsulRequest): Promise<Reply> {
  const { datacenter, membership, mirror } = request.parts;
  const { node } = membership;
  await request.grant([], true);
  const Config = {
    Datacenter: datacenter,
    NodeName: node.Node,
    NodeID: node.ID,
    Revision: "",
    Server: true,
    Version: VERSION,
  };
  const Member = memberView(mirror.state, node, datacenter);
  return json({ Config, DebugConfig: {}, Member, Stats: {}, Meta: node.Meta });
}

/** One instance. This query waits by `?hash`. */
function showService(request: ConsulRequest): Promise<Reply> {
  const id = request.required("service ID");
  const rows = (state: ConsulState) => state.only(serviceKey(request.node, id));
  const hashOf = ({ record }: Stored): string =>
    hash("sha256", JSON.stringify(record)).slice(0, 16);
  return serveLocal(request, {
    scope: allUnder("services/"),
    topics: [TOPICS.node(request.node, SERVICES)],
    isKnown: (state) => rows(state).some((row) => hashOf(row) === request.params.get("hash")),
    rows,
    entryOf: (row) => row,
    view: agentServiceView,
    reply([row]) {
      if (row === undefined) return plain(404, `unknown service ID: ${id}`);
      const reply = json({ ...agentServiceView(row), ContentHash: hashOf(row) });
      return { ...reply, headers: [...reply.headers, ["X-Consul-Contenthash", hashOf(row)]] };
    },
  });
}

/** The health of local instances as an HTTP status, for load balancers. */
function showHealth(request: ConsulRequest, field: "ID" | "Service"): Promise<Reply> {
  const { node, params } = request;
  const name = request.required("service");
  const missing =
    field === "ID"
      ? json(`ServiceId ${name} not found`, 404)
      : plain(404, `ServiceName ${name} Not Found`);
  const aggregate = (checks: CatalogInstance["checks"]): string =>
    checks.some(({ record }) => record.Type === "maintenance") ? "maintenance" : statusOf(checks);
  const view = ({ service, checks }: CatalogInstance) => ({
    AggregatedStatus: aggregate(checks),
    Service: agentServiceView(service),
    Checks: checks.map(agentCheckView),
  });
  return serveLocal(request, {
    scope: allUnder("services/"),
    topics: [TOPICS.node(node, SERVICES), TOPICS.node(node, CHECKS)],
    rows: (state) =>
      state
        .under(serviceKey(node))
        .filter((each) => each.record[field] === name)
        .flatMap((each) => instanceOf(state, each) ?? []),
    entryOf: ({ service }) => service,
    view,
    reply(rows) {
      const states = rows.map(({ checks }) => aggregate(checks));
      const state = WORST_FIRST.find((each) => states.includes(each)) ?? "critical";
      const status = rows.length > 0 ? (HTTP_STATUSES[state] ?? 503) : 404;
      const accept = request.exchange.request.headers.get("accept") ?? "";
      if (params.get("format") === "text" || accept.startsWith("text/plain"))
        return rows.length > 0 ? plain(status, state) : missing;
      if (field === "Service") return { ...streamed(items(rows, view)), status };
      return json(
        rows.map(view)[0] ?? { AggregatedStatus: state, Service: null, Checks: null },
        status,
      );
    },
  });
}

/** None of them needs a quorum, except to check a caller's permissions. */
export const AGENT_READ_ENDPOINTS: Endpoints = {
  "GET agent/self": showSelf,
  "GET agent/service/": showService,
  "GET agent/health/service/id/": (request) => showHealth(request, "ID"),
  "GET agent/health/service/name/": (request) => showHealth(request, "Service"),
  "GET agent/services": (request) =>
    serveLocal(request, {
      scope: allUnder("services/"),
      topics: [TOPICS.node(request.node, SERVICES)],
      rows: (state) => state.under(serviceKey(request.node)),
      entryOf: (row) => row,
      view: agentServiceView,
      shape: SHAPES.service,
      reply: (rows) => streamed(items(rows, agentServiceView, ({ record }) => record.ID)),
    }),
  "GET agent/checks": (request) =>
    serveLocal(request, {
      scope: WHOLE_CATALOG,
      topics: [TOPICS.node(request.node, CHECKS)],
      rows: (state) => state.under(checkKey(request.node)),
      entryOf: (row) => row,
      view: agentCheckView,
      shape: SHAPES.check,
      reply: (rows) => streamed(items(rows, agentCheckView, ({ record }) => record.CheckID)),
    }),
  "GET agent/members": (request) =>
    serveQuery(request, {
      source: "stale",
      scope: allUnder("nodes/"),
      topics: [TOPICS.table(NODES), TOPICS.table(CHECKS)],
      rows: (state) =>
        state
          .under(NODES.dir)
          .filter(({ record }) => state.get(checkKey(record.Node, AGENT_CHECK))?.record.IsLocal),
      entryOf: (row) => row,
      view: ({ record }) =>
        memberView(request.parts.mirror.state, record, request.parts.datacenter),
    }),
  // As in Consul, these two need no token. Clients use them to see whether the agent works.
  "GET status/leader": async ({ parts: { mirror } }) => {
    const leader = leaderOf(mirror.state);
    return json(leader && mirror.problem === null ? addressOf(leader) : "");
  },
  "GET status/peers": async ({ parts }) => json(runningAgents(parts.mirror.state).map(addressOf)),
};
