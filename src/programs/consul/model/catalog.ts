// Instances of services, with their nodes and their health.

import { isIPv6 } from "node:net";
import type { CheckRecord, NodeRecord, ServiceRecord } from "../store/records.ts";
import type { ConsulState, Stored } from "../store/state.ts";
import { LINKS, nodeKey } from "../store/tables.ts";

/** The weights in SRV records, unless an instance has its own. */
export const DEFAULT_WEIGHTS = { Passing: 1, Warning: 1 };
/** The states of a check, the worst first. */
export const STATUSES = ["critical", "warning", "passing"];

/** An instance with all that decides its address and health. */
export interface CatalogInstance {
  readonly node: Stored<NodeRecord>;
  readonly service: Stored<ServiceRecord>;
  /** The checks of the node, and then those of the instance. */
  readonly checks: readonly Stored<CheckRecord>[];
}

/** Undefined if the node of the instance has just been removed. */
export function instanceOf(
  state: ConsulState,
  service: Stored<ServiceRecord>,
): CatalogInstance | undefined {
  const { Node, ID } = service.record;
  const node = state.get(nodeKey(Node));
  const checks = state.linked(LINKS.checks(Node, "")).concat(state.linked(LINKS.checks(Node, ID)));
  return node && { node, service, checks };
}

/** The instances of a service, sorted by node and id. */
export function instancesOf(state: ConsulState, name: string): CatalogInstance[] {
  return state.linked(LINKS.instances(name)).flatMap((each) => instanceOf(state, each) ?? []);
}

/** The worst state of the checks. */
export function statusOf(checks: readonly Stored<CheckRecord>[]): string {
  return (
    STATUSES.find((status) => checks.some(({ record }) => record.Status === status)) ?? "passing"
  );
}

/** Consul's names for the variants of an IP address. */
export function addressTags<T>(address: string, value: T): Record<string, T> {
  const family = isIPv6(address) ? "ipv6" : "ipv4";
  return { [`lan_${family}`]: value, [`wan_${family}`]: value };
}

/** Tags ignore case. */
export function hasTag({ Tags }: ServiceRecord, tag: string): boolean {
  return Tags.some((each) => each.toLowerCase() === tag.toLowerCase());
}

/** The fields by which a check refers to its instance. */
export function checkFieldsOf({ Node, ID, Service, Tags }: ServiceRecord): Partial<CheckRecord> {
  return { Node, ServiceID: ID, ServiceName: Service, ServiceTags: Tags };
}
