// The writes of `/v1/catalog`.

import { isDeepStrictEqual } from "node:util";
import { HttpError } from "../../../edge/http/exchange.ts";
import {
  CATALOG_CHECK_BODY,
  CATALOG_SERVICE_BODY,
  checkNames,
  putChecks,
} from "../model/definitions.ts";
import { REGISTRY_NODE } from "../model/registry.ts";
import type { WritePlan } from "../store/plan.ts";
import { type CheckRecord, NODE } from "../store/records.ts";
import { anything, boolean, listOf, mapOf, nullable, strictStruct, text } from "../store/schema.ts";
import { checkKey, nodeKey, RIGHTS, serviceKey } from "../store/tables.ts";
import { json, type Reply } from "./replies.ts";
import type { ConsulRequest, Endpoints } from "./request.ts";

function checkTarget(request: ConsulRequest, body: { Node: string; Datacenter: string }): void {
  request.checkDatacenter(body.Datacenter);
  checkNames(body.Node);
  if (body.Node === "") throw new HttpError(500, "Must provide node");
  if (nodeKey(body.Node) === nodeKey(REGISTRY_NODE)) {
    throw new HttpError(
      400,
      `The node ${REGISTRY_NODE} shows the client library's registry, and is read-only`,
    );
  }
}

const REGISTRATION = strictStruct(
  {
    ID: text,
    Node: text,
    Address: text,
    Datacenter: text,
    TaggedAddresses: mapOf(text),
    NodeMeta: mapOf(text),
    SkipNodeUpdate: boolean,
    Service: nullable(CATALOG_SERVICE_BODY),
    Check: nullable(CATALOG_CHECK_BODY),
    Checks: listOf(CATALOG_CHECK_BODY),
  },
  ["Token", "WriteRequest", "Namespace", "Partition", "Locality"],
);

/** A write to the catalog never takes a check from its agent, nor changes what the agent runs. */
function keepingAgent(plan: WritePlan, check: CheckRecord): CheckRecord {
  const before = plan.get(checkKey(check.Node, check.CheckID))?.record;
  return before?.IsLocal ? { ...before, Status: check.Status, Output: check.Output } : check;
}

async function register(request: ConsulRequest): Promise<Reply> {
  const body = await request.json(REGISTRATION);
  const { Node, Service: service, SkipNodeUpdate } = body;
  checkTarget(request, body);
  if (body.Address === "" && !SkipNodeUpdate)
    throw new HttpError(500, "Must provide address if SkipNodeUpdate is not set");
  if (service?.Service === "") throw new HttpError(500, "Must provide service name with ID");
  const node = NODE({ ...body, Meta: body.NodeMeta }, "the body");
  const checks = body.Checks.concat(body.Check ?? []).map((check) => {
    if (check.Node !== "" && check.Node !== Node) {
      throw new HttpError(500, `check node "${check.Node}" does not match node "${Node}"`);
    }
    return { ...check, Node, CheckID: check.CheckID || check.Name };
  });
  if (service)
    await request.authorize([{ action: "put", key: RIGHTS.service(service.Service) }], true);
  await request.write((plan) => {
    const before = plan.get(nodeKey(Node))?.record;
    // An instance on an unchanged node needs no permission for the node.
    const keepsNode = before && (SkipNodeUpdate || (service && isDeepStrictEqual(before, node)));
    if (!keepsNode) plan.put(nodeKey(Node), node);
    if (service) {
      const key = serviceKey(Node, service.ID);
      const { IsLocal, IsFromFile, FileTags } = plan.get(key)?.record ?? service;
      plan.put(key, { ...service, Node, IsLocal, IsFromFile, FileTags });
    }
    putChecks(
      plan,
      checks.map((check) => keepingAgent(plan, check)),
    );
  });
  return json(true);
}

/** Without an id, the whole node is removed. So a misspelt id must not be ignored. */
const DEREGISTRATION = strictStruct({
  Node: text,
  Datacenter: text,
  ServiceID: text,
  CheckID: text,
  Address: text,
  Namespace: text,
  Partition: text,
  Token: text,
  WriteRequest: anything,
});

async function deregister(request: ConsulRequest): Promise<Reply> {
  const body = await request.json(DEREGISTRATION);
  const { Node, ServiceID, CheckID } = body;
  checkTarget(request, body);
  const key = ServiceID
    ? serviceKey(Node, ServiceID)
    : CheckID
      ? checkKey(Node, CheckID)
      : nodeKey(Node);
  await request.write((plan) => plan.delete(key));
  return json(true);
}

/** They write to any node. The checks that they store are never run. */
export const REGISTRATION_ENDPOINTS: Endpoints = {
  "PUT catalog/register": register,
  "PUT catalog/deregister": deregister,
};
