// The order in which the objects of a namespace are written. Controllers act on each transaction:
//
// - The garbage collector deletes an object whose owners do not exist.
// - A controller creates what it misses. A StatefulSet without its claims gets empty volumes, and
//   an operator without its Secret makes up a new password.
//
// So an owner comes before its dependents, and in the same transaction if they fit. Data and rules
// come before the workloads that use them.

import { type Owner, ownersOf, type StoredObject } from "./objects.ts";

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

/** Finds the object that an owner reference names. */
export type OwnerLookup = (owner: Owner) => StoredObject | undefined;

/** Looks owners up by UID. An encrypted owner is recognized by its name and its kind's stem. */
export function ownerLookup(objects: readonly StoredObject[]): OwnerLookup {
  const byUid = new Map(objects.map((each) => [each.fields?.metadata?.uid, each]));
  const encrypted = Map.groupBy(
    objects.filter(({ fields }) => fields === null),
    ({ name }) => name,
  );
  return ({ uid, name, kind }) =>
    byUid.get(uid) ??
    encrypted.get(name)?.find(({ resource }) => resource.includes(kind.toLowerCase().slice(0, -1)));
}

/** Kubernetes makes a new one at once, which would lack the pull secrets of the old one. */
function isDefaultAccount({ resource, name }: StoredObject): boolean {
  return resource === "serviceaccounts" && name === "default";
}

const isCustom = ({ resource }: StoredObject): boolean => resource.includes(".");

/** An object belongs to the first stage that matches. */
const STAGES: readonly ((object: StoredObject) => boolean)[] = [
  ({ namespace }) => namespace === "",
  isDefaultAccount,
  (object) => object.fields !== null && !isCustom(object) && !WORKLOADS.includes(object.resource),
  isCustom,
  ({ resource }) => resource === "persistentvolumeclaims",
  ...WORKLOADS.map((workload) => (object: StoredObject) => object.resource === workload),
  // The owners of an encrypted object are unknown, so it follows all likely ones.
  () => true,
];

/** Returns all `objects` in groups, each of which should be written in one transaction. */
export function inWriteOrder(objects: readonly StoredObject[]): StoredObject[][] {
  const stageOf = (object: StoredObject): number => STAGES.findIndex((matches) => matches(object));
  const sorted = objects.toSorted((a, b) => stageOf(a) - stageOf(b));
  const lookUp = ownerLookup(objects);
  const owners = (object: StoredObject) => ownersOf(object).flatMap((each) => lookUp(each) ?? []);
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
