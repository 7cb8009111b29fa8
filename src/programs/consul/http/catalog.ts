// The reads of `/v1/catalog` and `/v1/health`.

import { HttpError } from "../../../edge/http/exchange.ts";
import { type CatalogInstance, hasTag, instancesOf, statusOf } from "../model/catalog.ts";
import type { Need } from "../store/plan.ts";
import type { CheckRecord, NodeRecord } from "../store/records.ts";
import { type ConsulState, type Stored, TOPICS } from "../store/state.ts";
import { checkKey, CHECKS, nodeKey, NODES, RIGHTS, serviceKey, SERVICES } from "../store/tables.ts";
import { SHAPES } from "./filter-shapes.ts";
import { allUnder, serveQuery } from "./query.ts";
import { items, json, type Reply, streamed } from "./replies.ts";
import type { ConsulRequest, Endpoints } from "./request.ts";
import { catalogServiceView, checkView, nodeView, serviceView } from "./views.ts";

/** The scope of a query that may show any node or service. */
export const WHOLE_CATALOG = allUnder("nodes/", "services/");

/** The test of `?node-meta=key:value`. It also fails for a node that has just been removed. */
function nodeFilter({ params }: ConsulRequest) {
  const wanted = [...new Set(params.getAll("node-meta"))].map((each) =>
    /^([^:]*):?(.*)$/s.exec(each)!,
  );
  return (node: Stored<NodeRecord> | undefined): node is Stored<NodeRecord> =>
    node !== undefined && wanted.every(([, key, value]) => node.record.Meta?.[key] === value);
}

/** The parts of a query for the instances of the service in the path. */
function instancesQuery(request: ConsulRequest, hasHealth: boolean) {
  const name = request.required("service name");
  const tags = [...new Set(request.params.getAll("tag").map((tag) => tag.toLowerCase()))];
  const isOnWantedNode = nodeFilter(request);
  const needsPassing = hasHealth && request.flag("passing");
  const isWanted = ({ node, service, checks }: CatalogInstance): boolean =>
    isOnWantedNode(node) &&
    tags.every((tag) => hasTag(service.record, tag)) &&
    (!needsPassing || statusOf(checks) === "passing");
  return {
    scope: [{ action: "get", key: RIGHTS.service(name) }] satisfies Need[],
    topics: hasHealth ? [TOPICS.service(name), TOPICS.health(name)] : [TOPICS.service(name)],
    rows: (state: ConsulState) => instancesOf(state, name).filter(isWanted),
    entryOf: ({ service }: CatalogInstance) => service,
    joined: ({ node, checks }: CatalogInstance) => (hasHealth ? [node, ...checks] : [node]),
  };
}

function listServices(request: ConsulRequest): Promise<Reply> {
  const isWanted = nodeFilter(request);
  const dependsOnNodes = request.params.has("node-meta") || request.params.has("filter");
  return serveQuery(request, {
    scope: allUnder("services/"),
    shape: SHAPES.catalogService,
    topics: [dependsOnNodes ? TOPICS.allServices : TOPICS.table(SERVICES)],
    rows: (state) =>
      state
        .under(NODES.dir)
        .filter(isWanted)
        .flatMap((node) =>
          state.under(serviceKey(node.record.Node)).map((service) => ({ node, service })),
        ),
    entryOf: ({ service }) => service,
    view: (row) => catalogServiceView(row, request.parts.datacenter),
    reply(rows) {
      const byName = Map.groupBy(rows, ({ service }) => service.record.Service);
      const tagsOf = (name: string) => [
        ...new Set(byName.get(name)!.flatMap(({ service }) => service.record.Tags)),
      ];
      return streamed(items([...byName.keys()].sort(), tagsOf, (name) => name));
    },
  });
}

/** A node with its instances, as an array or by id. */
function showNode(request: ConsulRequest, isArray: boolean): Promise<Reply> {
  const name = request.required("node name");
  let node: Stored<NodeRecord> | undefined;
  return serveQuery(request, {
    scope: WHOLE_CATALOG,
    topics: [TOPICS.node(name, NODES), TOPICS.node(name, SERVICES)],
    shape: SHAPES.service,
    heading: (state) => state.only(nodeKey(name)),
    rows(state) {
      node = state.get(nodeKey(name));
      return state.under(serviceKey(name));
    },
    entryOf: (row) => row,
    view: serviceView,
    reply(rows, mayRead) {
      if (!node || !mayRead(RIGHTS.node(name)))
        return json(isArray ? { Node: null, Services: null } : null);
      const services = items(rows, serviceView, isArray ? undefined : ({ record }) => record.ID);
      const head = JSON.stringify(nodeView(node, request.parts.datacenter));
      return streamed(
        `{"Node":${head},"Services":`,
        isArray && rows.length === 0 ? "null" : services,
        "}",
      );
    },
  });
}

function listChecks(
  request: ConsulRequest,
  topics: readonly string[],
  rows: (state: ConsulState) => Stored<CheckRecord>[],
): Promise<Reply> {
  return serveQuery(request, {
    scope: WHOLE_CATALOG,
    topics,
    rows,
    entryOf: (row) => row,
    view: checkView,
    shape: SHAPES.check,
  });
}

/** All but `datacenters` are blocking queries. */
export const CATALOG_ENDPOINTS: Endpoints = {
  "GET catalog/datacenters": async ({ parts }) => json([parts.datacenter]),
  "GET catalog/services": (request) =>
    listServices(request).catch((error: unknown): Reply => {
      // Spring's health indicator never sends its token. Consul shows such a caller no services.
      const isProbe = request.login === undefined && !request.params.has("index");
      if (!(isProbe && error instanceof HttpError && error.status === 403)) throw error;
      const reply = json({});
      return { ...reply, headers: [...reply.headers, ["X-Consul-Index", "1"]] };
    }),
  "GET catalog/node/": (request) => showNode(request, false),
  "GET catalog/node-services/": (request) => showNode(request, true),
  "GET catalog/nodes": (request) =>
    serveQuery(request, {
      scope: allUnder("nodes/"),
      topics: [TOPICS.table(NODES)],
      shape: SHAPES.node,
      rows: (state) => state.under(NODES.dir).filter(nodeFilter(request)),
      entryOf: (row) => row,
      view: (row) => nodeView(row, request.parts.datacenter),
    }),
  "GET catalog/service/": (request) =>
    serveQuery(request, {
      ...instancesQuery(request, false),
      view: (row) => catalogServiceView(row, request.parts.datacenter),
      shape: SHAPES.catalogService,
    }),
  "GET health/service/": (request) =>
    serveQuery(request, {
      ...instancesQuery(request, true),
      shape: SHAPES.health,
      view: ({ node, service, checks }) => ({
        Node: nodeView(node, request.parts.datacenter),
        Service: serviceView(service),
        Checks: checks.map(checkView),
      }),
    }),
  "GET health/checks/": (request) => {
    const { topics, rows } = instancesQuery(request, true);
    return listChecks(request, topics, (state) =>
      rows(state)
        .flatMap(({ checks }) => checks.filter(({ record }) => record.ServiceID !== ""))
        .sort((a, b) => (a.key < b.key ? -1 : 1)),
    );
  },
  "GET health/node/": (request) => {
    const name = request.required("node name");
    return listChecks(request, [TOPICS.node(name, CHECKS)], (state) => state.under(checkKey(name)));
  },
  "GET health/state/": (request) => {
    const status = request.required("check state");
    const ofNodes = request.params.has("node-meta")
      ? [TOPICS.table(NODES), TOPICS.allServices]
      : [];
    return listChecks(request, [TOPICS.table(CHECKS), ...ofNodes], (state) =>
      state
        .under(NODES.dir)
        .filter(nodeFilter(request))
        .flatMap(({ record }) => state.under(checkKey(record.Node)))
        .filter(({ record }) => status === "any" || record.Status === status),
    );
  },
};
