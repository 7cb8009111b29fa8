// The changes that callers and files make to an agent's own records. Each fills a plan, and
// throws HttpError if the change is not valid.

import { isIP } from "node:net";
import { HttpError } from "../../../edge/http/exchange.ts";
import { addressTags, checkFieldsOf } from "../model/catalog.ts";
import { putChecks, type ServiceDefinition } from "../model/definitions.ts";
import type { WritePlan } from "../store/plan.ts";
import { AGENT_CHECK, type CheckRecord, OWN_SERVICE } from "../store/records.ts";
import { checkKey, LINKS, serviceKey } from "../store/tables.ts";

/** @throws HttpError 400 if the key is that of a record which each agent writes by itself. */
export function refuseReserved(node: string, key: string): void {
  if (key !== checkKey(node, AGENT_CHECK) && key !== serviceKey(node, OWN_SERVICE)) return;
  throw new HttpError(400, `The ids ${AGENT_CHECK} and ${OWN_SERVICE} belong to the agent itself`);
}

/** The checks that an instance had before the plan, as far as it still has them. */
function checksOf(plan: WritePlan, node: string, id: string) {
  return plan.state
    .linked(LINKS.checks(node, id))
    .flatMap(({ key }) => plan.peek(key) ?? [])
    .filter(({ record }) => record.ServiceID === id);
}

/** A check that is registered again keeps its state. */
export function addChecks(plan: WritePlan, Node: string, checks: readonly CheckRecord[]): void {
  const completed = checks.map((check) => {
    const key = checkKey(Node, check.CheckID);
    refuseReserved(Node, key);
    if (check.ServiceID !== "" && !plan.get(serviceKey(Node, check.ServiceID))) {
      throw new HttpError(500, `ServiceID "${check.ServiceID}" does not exist`);
    }
    const { Status, Output } = plan.get(key)?.record ?? check;
    return { ...check, Node, Status, Output };
  });
  putChecks(plan, completed);
}

/** Registers an instance. Its other checks stay, unless `replacesChecks` is set. */
export function addService(
  plan: WritePlan,
  Node: string,
  { service: given, checks }: ServiceDefinition,
  replacesChecks = false,
): void {
  const { ID, Address, Port } = given;
  const TaggedAddresses = isIP(Address)
    ? { ...addressTags(Address, { Address, Port }), ...given.TaggedAddresses }
    : given.TaggedAddresses;
  const service = { ...given, Node, TaggedAddresses, IsLocal: true };
  refuseReserved(Node, serviceKey(Node, ID));
  plan.put(serviceKey(Node, ID), service);
  for (const { key, record } of checksOf(plan, Node, ID)) {
    if (checks.some(({ CheckID }) => CheckID === record.CheckID)) continue;
    if (replacesChecks) plan.delete(key);
    else plan.put(key, { ...record, ...checkFieldsOf(service) });
  }
  addChecks(plan, Node, checks);
}

/** Removes an instance with its checks, if it exists. */
export function removeService(plan: WritePlan, node: string, id: string): void {
  if (!plan.get(serviceKey(node, id))) return;
  plan.delete(serviceKey(node, id));
  for (const { key } of checksOf(plan, node, id)) plan.delete(key);
}

/** Maintenance is a critical check. The id "" stands for the node, and the reason null ends it. */
export function setMaintenance(
  plan: WritePlan,
  Node: string,
  id: string,
  reason: string | null,
): void {
  const [CheckID, Name, what] = id
    ? [`_service_maintenance:${id}`, "Service Maintenance Mode", "service"]
    : ["_node_maintenance", "Node Maintenance Mode", "node"];
  const key = checkKey(Node, CheckID);
  const service = id ? plan.get(serviceKey(Node, id)) : null;
  if (service === undefined) throw new HttpError(404, `No service registered with ID "${id}"`);
  if (reason === null) return plan.delete(key);
  const Notes =
    reason ||
    `Maintenance mode is enabled for this ${what}, but no reason was provided. ` +
      "This is a default message.";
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
}
