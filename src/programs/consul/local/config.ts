// The definitions of services and checks in the files of `--config-dir`.

import { isDeepStrictEqual } from "node:util";
import { hasExtension } from "../../../base/node/text-file.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import {
  AGENT_SERVICE_BODY,
  type ServiceDefinition,
  SINGLE_CHECK_BODY,
} from "../model/definitions.ts";
import { WritePlan } from "../store/plan.ts";
import type { CheckRecord } from "../store/records.ts";
import { type Decoder, listOf, struct } from "../store/schema.ts";
import { ConsulState } from "../store/state.ts";
import { checkKey, serviceKey } from "../store/tables.ts";
import { addChecks, addService, removeService } from "./changes.ts";

function oneOrMore<T>(decode: Decoder<T>): Decoder<readonly T[]> {
  return (value, name) => listOf(decode)([value ?? []].flat(), name);
}

/** Tools that convert HCL to JSON put each block into an array of its own. */
function unwrapBlock(key: string, value: unknown): unknown {
  const isBlock = Array.isArray(value) && value.length === 1 && typeof value[0] === "object";
  return isBlock && !/^(|services|checks)$/i.test(key) ? value[0] : value;
}

const FILE = struct({
  service: oneOrMore(AGENT_SERVICE_BODY),
  services: listOf(AGENT_SERVICE_BODY),
  check: oneOrMore(SINGLE_CHECK_BODY),
  checks: listOf(SINGLE_CHECK_BODY),
});

/** The contents of all files. Each check is in `checks`, also those that stand in a service. */
export interface Definitions {
  readonly services: readonly ServiceDefinition["service"][];
  readonly checks: readonly CheckRecord[];
}

function parseFile(name: string, json: string): Definitions {
  try {
    if (hasExtension(name, ".hcl"))
      throw new Error("HCL is not supported; write the definitions in JSON");
    // Text: the file was decoded as text.
    const value: unknown = JSON.parse(json.trim() || "{}", unwrapBlock);
    const file = FILE(value, "the file");
    const other = Object.keys(value ?? {}).find((key) => !Object.hasOwn(file, key.toLowerCase()));
    if (other !== undefined) {
      const remedy = "a file may have service, services, check and checks; set the rest with flags";
      throw new Error(`unknown field "${other}"; ${remedy}`);
    }
    const services = file.services.concat(file.service);
    const checks = services.flatMap((each) => each.checks).concat(file.checks, file.check);
    return { services: services.map(({ service }) => service), checks };
  } catch (error) {
    throw new HttpError(
      500,
      `${name}: ${(error as Error).message.replace("Request decode failed: ", "")}`,
    );
  }
}

/** Takes the text of each file by its name. @throws HttpError unless all of them are valid. */
export function parseDefinitions(files: ReadonlyMap<string, string>): Definitions {
  const parsed = Array.from(files, ([name, json]) => parseFile(name, json));
  const definitions = {
    services: parsed.flatMap(({ services }) => services),
    checks: parsed.flatMap(({ checks }) => checks),
  };
  // The other checks may belong to instances that callers have registered.
  const ids = new Set(["", ...definitions.services.map(({ ID }) => ID)]);
  const checks = definitions.checks.filter(({ ServiceID }) => ids.has(ServiceID));
  applyDefinitions(new WritePlan(new ConsulState(), 0, 0), "", { ...definitions, checks });
  return definitions;
}

/** Replaces what the files defined before. What callers have registered stays. @throws HttpError */
export function applyDefinitions(
  plan: WritePlan,
  node: string,
  { services, checks }: Definitions,
): void {
  // As in Consul, the last definition of an id counts.
  const byId = new Map(services.map((each) => [each.ID, { ...each, IsFromFile: true }]));
  const byCheckId = new Map(checks.map((each) => [each.CheckID, { ...each, IsFromFile: true }]));
  for (const { record } of plan.state.under(serviceKey(node)))
    if (record.IsFromFile && !byId.has(record.ID)) removeService(plan, node, record.ID);
  for (const { key, record } of plan.state.under(checkKey(node)))
    if (record.IsFromFile && !byCheckId.has(record.CheckID)) plan.delete(key);
  for (const service of byId.values()) {
    const before = plan.get(serviceKey(node, service.ID))?.record;
    const FileTags = service.EnableTagOverride ? service.Tags : null;
    // Overridden tags stay until the file has other tags.
    const { Tags } = FileTags && isDeepStrictEqual(before?.FileTags, FileTags) ? before! : service;
    addService(plan, node, { service: { ...service, Tags, FileTags }, checks: [] });
  }
  for (const group of Map.groupBy(byCheckId.values(), ({ ServiceID }) => ServiceID).values())
    addChecks(plan, node, group);
}
