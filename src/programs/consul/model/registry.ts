// Copies instances between the catalog and the client library's registry, in both directions.
// A path is the part `SERVICE/ID` of a key in the registry.

import { joinHostPort } from "../../../base/address.ts";
import { splitHostPort } from "../../../base/go-url.ts";
import { lossyText, toByteString } from "../../../base/text.ts";
import type { WritePlan } from "../store/plan.ts";
import { AGENT_CHECK, OWN_SERVICE, type ServiceRecord } from "../store/records.ts";
import type { ConsulState, Stored } from "../store/state.ts";
import { agentKey, checkKey, FAILURES, idPart, keyIn, namePart, nodeKey } from "../store/tables.ts";
import { REGISTRY, serviceKey, SERVICES, tableOf } from "../store/tables.ts";
import { checkFieldsOf, instanceOf } from "./catalog.ts";

/** The node on which the catalog shows the instances of the client library. */
export const REGISTRY_NODE = "skein-registry";
/** Of the outputs of an instance's failing checks. The console shows them in one cell. */
const ERROR_CHARACTERS_MAX = 1000;
const DEFAULT_PORTS: Readonly<Record<string, number>> = { "http:": 80, "https:": 443 };

function pathOf({ Node, Service, ID }: ServiceRecord): string {
  if (Node === REGISTRY_NODE) return toByteString(ID);
  // A service with the name `.failing` must not reach that directory.
  return `${idPart(Service).replace(/^\./, "%2E")}/${idPart(ID)}@${namePart(Node)}`;
}

/** The paths whose copies may be out of date after a change of `entry`. */
export function pathsOf(state: ConsulState, entry: Stored): string[] {
  const table = tableOf(entry.key);
  if (table === REGISTRY || table === FAILURES) return [entry.key.slice(table.dir.length)];
  return state.instancesOf(entry).map(({ record }) => pathOf(record));
}

/**
 * Brings the copy of the instance at `path` up to date, on whichever side the copy is. `prefix` is
 * that of the catalog.
 */
export function copyInstance(plan: WritePlan, path: string, prefix: string): void {
  const id = lossyText(path);
  if (!/^[^/]+\/./.test(path) || toByteString(id) !== path) return;
  const keys = [keyIn(REGISTRY, path), keyIn(FAILURES, path)] as const;
  const listed = plan.get(keys[0])?.record;
  const failing = plan.get(keys[1])?.record;
  if (listed?.Addr && !listed.Consul)
    return copyToCatalog(plan, id, listed.Addr, listed.Metadata, null);
  if (failing?.address && !failing.Consul)
    return copyToCatalog(plan, id, failing.address, {}, failing.error);
  plan.delete(serviceKey(REGISTRY_NODE, id));
  // Invariant: a key that another program or catalog has written is never changed.
  const isForeign = (key: string, record?: { Consul: boolean; CopiedFrom: string }): boolean =>
    plan.state.revisionOf(key) > 0 && !(record?.Consul && record.CopiedFrom === prefix);
  if (!path.includes("@") || isForeign(keys[0], listed) || isForeign(keys[1], failing)) return;
  copyToRegistry(plan, path, prefix);
}

/** The library allows any text as an address. `host:port` and URLs are understood. */
function hostAndPort(address: string): [host: string, port: number] {
  const url = address.includes("://") ? URL.parse(address) : null;
  const text = url ? `${url.hostname}:${url.port || (DEFAULT_PORTS[url.protocol] ?? 0)}` : address;
  const [host, port] = splitHostPort(text) ?? ["", ""];
  return /^\d{1,5}$/.test(port) ? [host, Number(port)] : [address, 0];
}

function copyToCatalog(
  plan: WritePlan,
  ID: string,
  address: string,
  metadata: Readonly<Record<string, string | string[]>>,
  error: string | null,
): void {
  const Node = REGISTRY_NODE;
  const [Address, Port] = hostAndPort(address);
  const Tags = Array.isArray(metadata["tags"]) ? metadata["tags"] : [];
  const pairs = Object.entries(metadata).filter(([, value]) => typeof value === "string");
  const Meta = Object.fromEntries(pairs) as Record<string, string>;
  const key = serviceKey(Node, ID);
  const CheckID = `service:${ID}`;
  plan.put(nodeKey(Node), { Node });
  plan.put(key, { Node, ID, Service: ID.split("/", 1)[0], Tags, Address, Port, Meta });
  plan.put(checkKey(Node, CheckID), {
    ...checkFieldsOf(plan.get(key)!.record),
    CheckID,
    Name: "Client library check",
    Status: error === null ? "passing" : "critical",
    Output: error ?? "",
  });
}

/** Reads the catalog without guards, because each later change causes another call. */
function copyToRegistry(plan: WritePlan, path: string, CopiedFrom: string): void {
  const { state } = plan;
  const listedKey = keyIn(REGISTRY, path);
  const failureKey = keyIn(FAILURES, path);
  const [id, node] = path.slice(path.indexOf("/") + 1).split("@");
  const service = state.get(keyIn(SERVICES, `${node}/${id}`));
  const instance = service && instanceOf(state, service);
  if (!instance || pathOf(service.record) !== path || service.record.Service === OWN_SERVICE) {
    plan.delete(listedKey);
    plan.delete(failureKey);
    return;
  }
  const { Node, Address, Port, Meta, Tags } = service.record;
  const address = joinHostPort(Address || instance.node.record.Address, Port);
  // With the agent's lease, the instance leaves the registry even if no agent is left to remove it.
  const lease = state.get(agentKey(Node))?.lease;
  const errors = instance.checks
    .map(({ record }) => record)
    .filter(
      (check) =>
        check.Status === "critical" || (check.CheckID === AGENT_CHECK && check.IsLocal && !lease),
    )
    .map(({ Name, Output, Notes }) => `${Name}: ${Output || Notes || "critical"}`);
  if (errors.length > 0) {
    plan.delete(listedKey);
    plan.put(failureKey, {
      address,
      error: errors.join("\n").slice(0, ERROR_CHARACTERS_MAX),
      Consul: true,
      CopiedFrom,
    });
  } else {
    const Metadata = Tags.length > 0 ? { ...Meta, tags: [...Tags] } : (Meta ?? {});
    plan.delete(failureKey);
    plan.put(listedKey, { Addr: address, Metadata, Consul: true, CopiedFrom }, lease);
  }
}
