// Records in the JSON forms of Consul 1.7. An undefined field is left out.

import { durationText } from "../../../base/units.ts";
import { type CatalogInstance, DEFAULT_WEIGHTS } from "../model/catalog.ts";
import type {
  CheckRecord,
  Definition,
  NodeRecord,
  ServiceRecord,
  SessionRecord,
} from "../store/records.ts";
import { NS_PER_MS } from "../store/schema.ts";
import type { Stored } from "../store/state.ts";

const NO_PROXY = { MeshGateway: {}, Expose: {} };

function indexesOf({ createRevision, modRevision }: Stored) {
  return { CreateIndex: createRevision, ModifyIndex: modRevision };
}

/** A session, without the fields that Consul does not have. */
export function sessionView(entry: Stored<SessionRecord>) {
  const { Owner: _owner, LifetimeMs: _lifetime, Checks, ...fields } = entry.record;
  return { ...fields, Checks: Checks.length > 0 ? Checks : undefined, ...indexesOf(entry) };
}

/** A node in `/v1/catalog` and `/v1/health`. */
export function nodeView(entry: Stored<NodeRecord>, Datacenter: string) {
  return { ...entry.record, Datacenter, ...indexesOf(entry) };
}

/** An instance in `/v1/agent`. */
export function agentServiceView({ record }: Stored<ServiceRecord>) {
  return {
    ID: record.ID,
    Service: record.Service,
    Tags: record.Tags,
    Address: record.Address,
    TaggedAddresses: record.TaggedAddresses ?? undefined,
    Meta: record.Meta ?? {},
    Port: record.Port,
    Ports: record.Ports ?? undefined,
    SocketPath: record.SocketPath || undefined,
    Weights: record.Weights ?? DEFAULT_WEIGHTS,
    Locality: record.Locality ?? undefined,
    EnableTagOverride: record.EnableTagOverride,
  };
}

/** An instance in `/v1/health/service` and `/v1/catalog/node`. */
export function serviceView(entry: Stored<ServiceRecord>) {
  return {
    ...agentServiceView(entry),
    Meta: entry.record.Meta,
    Proxy: NO_PROXY,
    Connect: {},
    ...indexesOf(entry),
  };
}

/** An instance in `/v1/catalog/service`. */
export function catalogServiceView(
  { node, service }: Omit<CatalogInstance, "checks">,
  Datacenter: string,
) {
  const view = agentServiceView(service);
  return {
    ID: node.record.ID,
    Node: node.record.Node,
    Address: node.record.Address,
    Datacenter,
    TaggedAddresses: node.record.TaggedAddresses,
    NodeMeta: node.record.Meta,
    ServiceKind: "",
    ServiceID: view.ID,
    ServiceName: view.Service,
    ServiceTags: view.Tags,
    ServiceAddress: view.Address,
    ServiceTaggedAddresses: view.TaggedAddresses,
    ServiceWeights: view.Weights,
    ServiceMeta: view.Meta,
    ServiceLocality: view.Locality,
    ServicePort: view.Port,
    ServicePorts: view.Ports,
    ServiceSocketPath: view.SocketPath,
    ServiceEnableTagOverride: view.EnableTagOverride,
    ServiceProxy: NO_PROXY,
    ServiceConnect: {},
    ...indexesOf(service),
  };
}

function definitionView(definition: Definition) {
  const fields = Object.entries(definition).filter(([, value]) => Boolean(value));
  const isDuration = (name: string): boolean => /^(TTL|Interval|Timeout|Deregister)/.test(name);
  return Object.fromEntries(
    fields.map(([name, value]) => [
      name,
      isDuration(name) ? durationText(Number(value) / NS_PER_MS) : value,
    ]),
  );
}

/** As in Consul, the definition of an agent's check is not shown. Its headers may be secret. */
export function checkView(entry: Stored<CheckRecord>) {
  const {
    IsLocal,
    IsFromFile: _isFromFile,
    Owner: _owner,
    Definition: definition,
    ...fields
  } = entry.record;
  return {
    ...fields,
    Definition: IsLocal || !definition ? {} : definitionView(definition),
    ...indexesOf(entry),
  };
}

/** A check in `/v1/agent`. */
export function agentCheckView(entry: Stored<CheckRecord>) {
  return { ...checkView(entry), CreateIndex: 0, ModifyIndex: 0 };
}
