// Instances of services, with their nodes and their health.

import type { CheckRecord, NodeRecord, ServiceRecord } from "../store/records.ts";
import type { ConsulState, Stored } from "../store/state.ts";
import { LINKS, nodeKey } from "../store/tables.ts";

/** The service of which each agent is an instance. */
export const OWN_SERVICE = "consul";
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

/** Tags ignore case. */
export function hasTag({ Tags }: ServiceRecord, tag: string): boolean {
  return Tags.some((each) => each.toLowerCase() === tag.toLowerCase());
}

/** The fields by which a check refers to its instance. */
export function checkFieldsOf({ Node, ID, Service, Tags }: ServiceRecord): Partial<CheckRecord> {
  return { Node, ServiceID: ID, ServiceName: Service, ServiceTags: Tags };
}
