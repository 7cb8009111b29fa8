// The order in which objects are written. Controllers act on each transaction:
//
// - The garbage collector deletes an object whose owners do not exist.
// - A controller creates what it misses. A StatefulSet without its claims gets empty volumes, and
//   an operator without its Secret makes up a new password.
//
// So an owner comes before its dependents, and in the same transaction if they fit. Data and rules
// come before the workloads that use them.

import { isDefaultAccount } from "./managed.ts";
import { API_SERVICES, CLAIMS, isCustom, ownersOf, type StoredObject, VOLUMES } from "./object.ts";
import { likelyKeys } from "./owners.ts";

/** The built-in resources that start Pods. */
const WORKLOADS = [
  "cronjobs",
  "daemonsets",
  "deployments",
  "statefulsets",
  "controllers",
  "jobs",
  "replicasets",
  "pods",
];

/** Returns a function that finds those of `objects` that must exist before a given one. */
export function ownerLookup(
  objects: readonly StoredObject[],
): (of: StoredObject) => StoredObject[] {
  const byUid = new Map(objects.map((each) => [each.fields?.metadata?.uid, each]));
  const encrypted = new Map(
    objects.filter(({ fields }) => !fields).map((each) => [each.kv.key, each]),
  );
  return (object) => {
    const owners = ownersOf(object).flatMap(
      (owner) =>
        byUid.get(owner.uid) ??
        likelyKeys(object.prefix, owner, object).flatMap((key) => encrypted.get(key) ?? []),
    );
    // Kubernetes releases or deletes a volume whose claim does not exist.
    const claimUid = object.resource === VOLUMES && object.fields?.spec?.claimRef?.uid;
    const claim = claimUid ? byUid.get(claimUid) : undefined;
    return claim === undefined ? owners : [...owners, claim];
  };
}

/** These send requests for other objects to a Service, which should be there first. */
function callsService({ resource }: StoredObject): boolean {
  return resource === API_SERVICES || resource.endsWith("webhookconfigurations");
}

/** An object belongs to the first stage that matches. */
const STAGES: readonly ((object: StoredObject) => boolean)[] = [
  ({ resource }) => resource === "namespaces",
  isDefaultAccount,
  (object) => object.namespace === "" && !isCustom(object) && !callsService(object),
  (object) =>
    object.fields !== null &&
    !isCustom(object) &&
    !callsService(object) &&
    !WORKLOADS.includes(object.resource),
  isCustom,
  ({ resource }) => resource === CLAIMS,
  ...WORKLOADS.map((workload) => (object: StoredObject) => object.resource === workload),
  // The owners of an encrypted object are unknown, so it follows all likely ones.
  () => true,
];

/** Returns all `objects` in groups, each of which should be written in one transaction. */
export function inWriteOrder(objects: readonly StoredObject[]): StoredObject[][] {
  const stageOf = (object: StoredObject): number => STAGES.findIndex((matches) => matches(object));
  const stages = Map.groupBy(objects, stageOf);
  const sorted = STAGES.flatMap((_, stage) => stages.get(stage) ?? []);
  const owners = ownerLookup(objects);
  const dependents = new Map(objects.map((each) => [each, [] as StoredObject[]]));
  for (const object of sorted)
    for (const owner of owners(object)) dependents.get(owner)!.push(object);

  const waiting = new Set(sorted);
  const take = (object: StoredObject): boolean =>
    !owners(object).some((owner) => waiting.has(owner)) && waiting.delete(object);
  const groups: StoredObject[][] = [];
  for (const first of sorted) {
    if (!take(first)) continue;
    const group = [first];
    for (const owner of group) {
      for (const dependent of dependents.get(owner)!) if (take(dependent)) group.push(dependent);
    }
    groups.push(isDefaultAccount(first) ? [...(groups.pop() ?? []), ...group] : group);
  }
  // What still waits has a cycle among its owners.
  return waiting.size === 0 ? groups : [...groups, [...waiting]];
}
