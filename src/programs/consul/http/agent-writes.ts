// The writes of `/v1/agent`: instances and checks on this agent's node.

import { isIP } from "node:net";
import { HttpError } from "../../../edge/http/exchange.ts";
import { addressTags } from "../agent/membership.ts";
import { OUTPUT_CHARACTERS_MAX } from "../agent/probes.ts";
import { checkFieldsOf, OWN_SERVICE, STATUSES } from "../model/catalog.ts";
import type { Planner } from "../model/writer.ts";
import type { WritePlan } from "../store/plan.ts";
import { AGENT_CHECK, type CheckRecord } from "../store/records.ts";
import { listOf, struct, text } from "../store/schema.ts";
import { checkKey, LINKS, nodeKey, serviceKey } from "../store/tables.ts";
import { AGENT_CHECK_BODY, putChecks, SERVICE_BODY } from "./registration.ts";
import { EMPTY, type Reply } from "./replies.ts";
import type { ConsulRequest, Endpoints } from "./request.ts";

const OWN_CHECKS = struct({ Check: AGENT_CHECK_BODY, Checks: listOf(AGENT_CHECK_BODY) });
const UPDATE = struct({ Status: text, Output: text });

/** Only the node's agent may write, because no other process would run the checks. */
async function writeLocal(request: ConsulRequest, planner: Planner<void>): Promise<Reply> {
  const { node, parts } = request;
  await request.awaitNode();
  await request.write((plan) => {
    const problem = plan.get(nodeKey(node))
      ? parts.membership.problem
      : "Missing node registration";
    if (problem !== null) throw new HttpError(500, problem);
    planner(plan);
    if (
      plan.writes.has(checkKey(node, AGENT_CHECK)) ||
      plan.writes.has(serviceKey(node, OWN_SERVICE))
    ) {
      throw new HttpError(
        400,
        `The ids ${AGENT_CHECK} and ${OWN_SERVICE} belong to the agent itself`,
      );
    }
  });
  return EMPTY;
}

/** A check that is registered again keeps its state. */
function withState(plan: WritePlan, check: CheckRecord): CheckRecord {
  const { Status, Output } = plan.get(checkKey(check.Node, check.CheckID))?.record ?? check;
  return { ...check, Status, Output };
}

async function registerService(request: ConsulRequest): Promise<Reply> {
  const [given, own] = await request.json(
    (value, name) => [SERVICE_BODY(value, name), OWN_CHECKS(value, name)] as const,
  );
  const { ID, Service, Address, Port } = given;
  const Node = request.node;
  if (Service === "") throw new HttpError(400, "Missing service name");
  if (["0.0.0.0", "::", "[::]"].includes(Address))
    throw new HttpError(400, "Invalid service address");
  const TaggedAddresses = isIP(Address)
    ? { ...addressTags(Address, { Address, Port }), ...given.TaggedAddresses }
    : given.TaggedAddresses;
  const checks = [own.Check, ...own.Checks]
    .filter((check) => check !== null)
    .map((check, at, all) => ({
      ...check,
      Node,
      ServiceID: ID,
      CheckID: check.CheckID || (all.length > 1 ? `service:${ID}:${at + 1}` : `service:${ID}`),
      Name: check.Name || `Service '${Service}' check`,
    }));
  await writeLocal(request, (plan) => {
    const service = { ...given, Node, TaggedAddresses, IsLocal: true };
    plan.put(serviceKey(Node, ID), service);
    for (const { key, record } of plan.state.linked(LINKS.checks(Node, ID))) {
      if (checks.some(({ CheckID }) => CheckID === record.CheckID)) continue;
      if (request.flag("replace-existing-checks")) plan.delete(key);
      else plan.put(key, { ...record, ...checkFieldsOf(service) });
    }
    putChecks(
      plan,
      checks.map((check) => withState(plan, check)),
    );
  });
  for (const { CheckID } of checks) await request.parts.checks.renew(checkKey(Node, CheckID));
  return EMPTY;
}

async function registerCheck(request: ConsulRequest): Promise<Reply> {
  const given = await request.json(AGENT_CHECK_BODY);
  if (!given?.Name) throw new HttpError(400, "Missing check name");
  const check = { ...given, Node: request.node, CheckID: given.CheckID || given.Name };
  await writeLocal(request, (plan) => {
    if (check.ServiceID !== "" && !plan.get(serviceKey(check.Node, check.ServiceID))) {
      throw new HttpError(500, `ServiceID "${check.ServiceID}" does not exist`);
    }
    putChecks(plan, [withState(plan, check)]);
  });
  await request.parts.checks.renew(checkKey(check.Node, check.CheckID));
  return EMPTY;
}

/** Sets the state of a TTL check. An unchanged state costs no write. */
async function report(
  request: ConsulRequest,
  Status: string,
  output = request.params.get("note") ?? "",
): Promise<Reply> {
  if (!STATUSES.includes(Status)) throw new HttpError(400, `Invalid check status: '${Status}'`);
  const key = checkKey(request.node, request.name);
  const write = () =>
    writeLocal(request, (plan) => {
      const check = plan.get(key)?.record;
      if (!check?.IsLocal || check.Type !== "ttl") {
        throw new HttpError(500, `CheckID "${request.name}" does not have associated TTL`);
      }
      plan.put(key, { ...check, Status, Output: output.slice(0, OUTPUT_CHARACTERS_MAX) });
    });
  await write();
  return (await request.parts.checks.renew(key)) ? write() : EMPTY;
}

/** Maintenance is a critical check. The service id "" stands for the whole node. */
function setMaintenance(request: ConsulRequest, serviceId: string): Promise<Reply> {
  const { node: Node, params } = request;
  if (!params.get("enable")) throw new HttpError(400, "Missing value for enable");
  const [CheckID, Name, what] = serviceId
    ? [`_service_maintenance:${serviceId}`, "Service Maintenance Mode", "service"]
    : ["_node_maintenance", "Node Maintenance Mode", "node"];
  const Notes =
    params.get("reason") ||
    `Maintenance mode is enabled for this ${what}, but no reason was provided. ` +
      "This is a default message.";
  const key = checkKey(Node, CheckID);
  return writeLocal(request, (plan) => {
    const service = serviceId ? plan.get(serviceKey(Node, serviceId)) : null;
    if (service === undefined)
      throw new HttpError(404, `No service registered with ID "${serviceId}"`);
    if (!request.flag("enable")) return plan.delete(key);
    plan.put(key, {
      ...(service && checkFieldsOf(service.record)),
      Node,
      CheckID,
      Name,
      Status: "critical",
      Notes: plan.get(key)?.record.Notes ?? Notes,
      Type: "maintenance",
      IsLocal: true,
    });
  });
}

/** Each answers with an empty body, once the catalog has the change. */
export const AGENT_WRITE_ENDPOINTS: Endpoints = {
  "PUT agent/service/register": registerService,
  "PUT agent/service/deregister/": (request) =>
    writeLocal(request, (plan) => plan.delete(serviceKey(request.node, request.name))),
  "PUT agent/service/maintenance/": (request) =>
    setMaintenance(request, request.required("service ID")),
  "PUT agent/maintenance": (request) => setMaintenance(request, ""),
  "PUT agent/check/register": registerCheck,
  "PUT agent/check/deregister/": (request) =>
    writeLocal(request, (plan) => plan.delete(checkKey(request.node, request.name))),
  "PUT agent/check/pass/": (request) => report(request, "passing"),
  "PUT agent/check/warn/": (request) => report(request, "warning"),
  "PUT agent/check/fail/": (request) => report(request, "critical"),
  "PUT agent/check/update/": async (request) => {
    const { Status, Output } = await request.json(UPDATE);
    return report(request, Status, Output);
  },
};
