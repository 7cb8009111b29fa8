// The bodies of registrations, and the writes of `/v1/catalog`.

import { isDeepStrictEqual } from "node:util";
import { HttpError } from "../../../edge/http/exchange.ts";
import { checkFieldsOf, STATUSES } from "../model/catalog.ts";
import { REGISTRY_NODE } from "../model/registry.ts";
import type { WritePlan } from "../store/plan.ts";
import {
  CHECK,
  type CheckRecord,
  DEFINITION,
  type Definition,
  NODE,
  SERVICE,
  type ServiceRecord,
} from "../store/records.ts";
import {
  anything,
  boolean,
  type Decoder,
  listOf,
  mapOf,
  nullable,
  strictStruct,
  struct,
  text,
} from "../store/schema.ts";
import { checkKey, LINKS, nodeKey, serviceKey } from "../store/tables.ts";
import { json, type Reply } from "./replies.ts";
import { type ConsulRequest, type Endpoints, notSupported } from "./request.ts";
import { DEFAULT_WEIGHTS } from "./views.ts";

/** Of one instance, or of a node itself. Replacing all of them fits into one transaction. */
const CHECKS_MAX = 32;
/** Ids and names are parts of keys, which a transaction repeats. DNS allows 63 characters. */
const NAME_CHARACTERS_MAX = 512;
const UINT16_MAX = 0xffff;

const MESH = struct({ Kind: text, Connect: struct({ Native: boolean, SidecarService: anything }) });
const OTHER_CHECKS = struct({
  Script: text,
  Args: listOf(text),
  ScriptArgs: listOf(text),
  DockerContainerID: text,
  AliasNode: text,
  AliasService: text,
  H2PING: text,
  UDP: text,
  OSService: text,
});
const NAMES = struct({ ID: text, Name: text });

function checkNames(...names: string[]): void {
  if (names.every(({ length }) => length <= NAME_CHARACTERS_MAX)) return;
  throw new HttpError(400, `A name or id is longer than ${NAME_CHARACTERS_MAX} characters`);
}

/** An instance. The catalog calls its name `Service`, and the agent calls it `Name`. */
export const SERVICE_BODY: Decoder<ServiceRecord> = (value, name) => {
  const { Kind, Connect } = MESH(value, name);
  if (Kind || Connect.Native || Connect.SidecarService) throw notSupported("Service mesh");
  const service = SERVICE(value, name);
  // The Go client sends two zeros if no weights are set.
  const { Weights } = service;
  const { Passing, Warning } = Weights?.Passing || Weights?.Warning ? Weights : DEFAULT_WEIGHTS;
  if ([service.Port, Passing - 1, Passing, Warning].some((each) => each < 0 || each > UINT16_MAX)) {
    throw new HttpError(
      400,
      `Invalid Port or Weights: the range is 0 to ${UINT16_MAX}, and Passing must not be 0`,
    );
  }
  const Service = service.Service || NAMES(value, name).Name;
  checkNames(Service, service.ID);
  return {
    ...service,
    ID: service.ID || Service,
    Service,
    Weights: { Passing, Warning },
    IsLocal: false,
  };
};

function typeOf({ TTL, HTTP, TCP, GRPC, Interval }: Definition): string {
  const type = HTTP ? "http" : TCP ? "tcp" : GRPC ? "grpc" : "ttl";
  const refuse = (reason: string) => new HttpError(400, `Invalid check: ${reason}`);
  if (Interval > 0 && TTL > 0) throw refuse("Interval and TTL cannot both be specified");
  if (type !== "ttl" && Interval <= 0)
    throw refuse("Interval must be > 0 for Script, HTTP, or TCP checks");
  if (type === "ttl" && TTL <= 0) throw refuse("TTL must be > 0 for TTL checks");
  return type;
}

/** A check for the agent to run; null for an empty object, which some clients send. */
export const AGENT_CHECK_BODY: Decoder<CheckRecord | null> = (value, name) => {
  if (Object.values(OTHER_CHECKS(value, name)).some(({ length }) => length > 0)) {
    throw notSupported("Script checks, and all types but TTL, HTTP, TCP and gRPC", 400);
  }
  const [check, definition] = [CHECK(value, name), DEFINITION(value, name)];
  // A check with only unknown fields is refused, because its instance would always be passing.
  if (Object.values(value ?? {}).every((each) => !each || typeof each === "object")) return null;
  const CheckID = check.CheckID || NAMES(value, name).ID;
  return {
    ...check,
    CheckID,
    Output: "",
    Type: typeOf(definition),
    Definition: definition,
    IsLocal: true,
  };
};

/** Writes checks. The name and tags of an instance come from the catalog, never from the caller. */
export function putChecks(plan: WritePlan, checks: readonly CheckRecord[]): void {
  for (const check of checks) {
    const { Node, CheckID, ServiceID } = check;
    const Status = check.Status || "critical";
    checkNames(CheckID);
    if (CheckID === "") throw new HttpError(400, "Missing check name");
    if (!STATUSES.includes(Status)) throw new HttpError(400, "Bad check status");
    const service = ServiceID === "" ? null : plan.get(serviceKey(Node, ServiceID));
    if (service === undefined) {
      throw new HttpError(
        500,
        `failed inserting check: Missing service registration on node "${Node}"`,
      );
    }
    const fields = service ? checkFieldsOf(service.record) : { ServiceName: "", ServiceTags: [] };
    plan.put(checkKey(Node, CheckID), { ...check, Status, ...fields });
    const others = plan.state
      .linked(LINKS.checks(Node, ServiceID))
      .filter(({ key }) => plan.peek(key));
    if (
      new Set([...others.map(({ record }) => record), ...checks].map((each) => each.CheckID)).size >
      CHECKS_MAX
    ) {
      throw new HttpError(400, `An instance or a node may have at most ${CHECKS_MAX} checks`);
    }
  }
}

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

const REGISTRATION = struct({
  ID: text,
  Node: text,
  Address: text,
  Datacenter: text,
  TaggedAddresses: mapOf(text),
  NodeMeta: mapOf(text),
  SkipNodeUpdate: boolean,
  Service: nullable(SERVICE_BODY),
  Check: nullable(CHECK),
  Checks: listOf(CHECK),
});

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
    return { ...check, Node, CheckID: check.CheckID || check.Name, IsLocal: false };
  });
  await request.write((plan) => {
    const before = plan.get(nodeKey(Node))?.record;
    // An instance on an unchanged node needs no permission for the node.
    const keepsNode = before && (SkipNodeUpdate || (service && isDeepStrictEqual(before, node)));
    if (!keepsNode) plan.put(nodeKey(Node), node);
    if (service) plan.put(serviceKey(Node, service.ID), { ...service, Node });
    putChecks(plan, checks);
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
