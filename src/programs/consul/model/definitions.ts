// The definitions of instances and checks, in requests and in files. A misspelt field is refused,
// because an instance whose check is ignored would always be healthy.

import { HttpError } from "../../../edge/http/exchange.ts";
import type { WritePlan } from "../store/plan.ts";
import { CHECK, type CheckRecord, DEFINITION, type Definition } from "../store/records.ts";
import { SERVICE, type ServiceRecord } from "../store/records.ts";
import { anything, boolean, type Decoder, listOf, mapOf } from "../store/schema.ts";
import { strictStruct, struct, text } from "../store/schema.ts";
import { checkKey, LINKS, serviceKey } from "../store/tables.ts";
import { checkFieldsOf, DEFAULT_WEIGHTS, STATUSES } from "./catalog.ts";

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

/** Clients send these along, for example when they write back what they have read. */
const IGNORED = "Token Namespace Partition PeerName Datacenter CreateIndex ModifyIndex ContentHash";
const SERVICE_FIELDS = `ID Tags Address Meta Port Locality EnableTagOverride Kind Proxy ${IGNORED}`;
const CHECK_FIELDS = `CheckID Name Status Notes ServiceID ${IGNORED}`;
const DEFINITION_FIELDS = [
  ...Object.keys(DEFINITION(null, "")),
  ...Object.keys(OTHER_CHECKS(null, "")),
  "Shell H2PingUseTLS OutputMaxSize FailuresBeforeWarning",
].join(" ");

/** Refuses all fields but those in `nested`, and in `names`, which spaces separate. */
function only(names: string, nested: Record<string, Decoder<unknown>> = {}): Decoder<unknown> {
  return strictStruct(nested, names.split(" "));
}

const SERVICE_PARTS = {
  Ports: listOf(only("Name Port Default")),
  SocketPath: text,
  Weights: only("Passing Warning"),
  TaggedAddresses: mapOf(only("Address Port")),
  Connect: only("Native SidecarService"),
};
const SPELLING = {
  agentService: only(`${SERVICE_FIELDS} Name Check Checks`, SERVICE_PARTS),
  catalogService: only(`${SERVICE_FIELDS} Service`, SERVICE_PARTS),
  agentCheck: only(`${CHECK_FIELDS} ID ${DEFINITION_FIELDS}`),
  catalogCheck: only(
    `${CHECK_FIELDS} Node Output ServiceName ServiceTags Type ExposedPort Interval Timeout`,
    {
      Definition: only(DEFINITION_FIELDS),
    },
  ),
};

/** The error for a feature of Consul that this program does not have. */
export function notSupported(feature: string, status = 501): HttpError {
  return new HttpError(status, `${feature}: not supported by skein consul`);
}

/** @throws HttpError 400 if a name or id is too long. */
export function checkNames(...names: string[]): void {
  if (names.every(({ length }) => length <= NAME_CHARACTERS_MAX)) return;
  throw new HttpError(400, `A name or id is longer than ${NAME_CHARACTERS_MAX} characters`);
}

/** Consul shows the default of `Ports` as `Port` too, so a client may write both back. */
function portsOf({ Port, Ports }: ServiceRecord): Pick<ServiceRecord, "Port" | "Ports"> {
  if (!Ports?.length) return { Port, Ports: null };
  const refuse = (reason: string) => new HttpError(400, `Invalid Ports: ${reason}`);
  // Text: the names come from JSON.
  const names = new Set(Ports.map(({ Name }) => Name).filter((name) => name.trim() !== ""));
  if (names.size < Ports.length) throw refuse("each needs a Name of its own");
  if (Ports.some((each) => each.Port < 1 || each.Port > UINT16_MAX))
    throw refuse(`the range is 1 to ${UINT16_MAX}`);
  const defaults = Ports.filter(({ Default }) => Default);
  if (defaults.length !== 1) throw refuse("exactly one must be the Default");
  if (Port !== 0 && Port !== defaults[0].Port) throw refuse("Port cannot be set as well");
  return { Port: defaults[0].Port, Ports };
}

/** An instance. The catalog calls its name `Service`, and the agent calls it `Name`. */
const SERVICE_BODY: Decoder<ServiceRecord> = (value, name) => {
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
    ...portsOf(service),
    ID: service.ID || Service,
    Service,
    Weights: { Passing, Warning },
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
const AGENT_CHECK_BODY: Decoder<CheckRecord | null> = (value, name) => {
  SPELLING.agentCheck(value, name);
  if (Object.values(OTHER_CHECKS(value, name)).some(({ length }) => length > 0)) {
    throw notSupported("Script checks, and all types but TTL, HTTP, TCP and gRPC", 400);
  }
  const check = CHECK(value, name);
  const definition = DEFINITION(value, name);
  const isZero = (each: unknown): boolean =>
    !each || (typeof each === "object" && Object.keys(each).length === 0);
  if (Object.values(value ?? {}).every(isZero)) return null;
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

const OWN_CHECKS = struct({ Check: AGENT_CHECK_BODY, Checks: listOf(AGENT_CHECK_BODY) });

/** An instance for an agent, with its checks. Their `Node` is not set yet. */
export interface ServiceDefinition {
  readonly service: ServiceRecord;
  readonly checks: readonly CheckRecord[];
}

/** The body of `agent/service/register`, and a `service` in a file. */
export const AGENT_SERVICE_BODY: Decoder<ServiceDefinition> = (value, name) => {
  SPELLING.agentService(value, name);
  const service = SERVICE_BODY(value, name);
  const own = OWN_CHECKS(value, name);
  const { ID, Service, Address } = service;
  if (Service === "") throw new HttpError(400, "Missing service name");
  if (["0.0.0.0", "::", "[::]"].includes(Address))
    throw new HttpError(400, "Invalid service address");
  const checks = [own.Check, ...own.Checks]
    .filter((check) => check !== null)
    .map((check, at, all) => ({
      ...check,
      ServiceID: ID,
      CheckID: check.CheckID || (all.length > 1 ? `service:${ID}:${at + 1}` : `service:${ID}`),
      Name: check.Name || `Service '${Service}' check`,
    }));
  return { service, checks };
};

/** The body of `agent/check/register`, and a `check` in a file. */
export const SINGLE_CHECK_BODY: Decoder<CheckRecord> = (value, name) => {
  const check = AGENT_CHECK_BODY(value, name);
  if (!check?.Name && !check?.CheckID) throw new HttpError(400, "Missing check name");
  return { ...check, CheckID: check.CheckID || check.Name };
};

/** The `Service` of `catalog/register`. */
export const CATALOG_SERVICE_BODY: Decoder<ServiceRecord> = (value, name) => {
  SPELLING.catalogService(value, name);
  return SERVICE_BODY(value, name);
};

/** A check of `catalog/register`. */
export const CATALOG_CHECK_BODY: Decoder<CheckRecord> = (value, name) => {
  SPELLING.catalogCheck(value, name);
  return CHECK(value, name);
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
