// The objects that an undo leaves to Kubernetes, because their old contents would be wrong now.

import type { Cluster } from "./cluster.ts";
import {
  isTerminating,
  keyOf,
  ownersOf,
  SERVICES,
  type Step,
  type StoredObject,
  subjectOf,
} from "./object.ts";

/** A Deployment has the same value in this annotation as its newest ReplicaSet. */
const ROLLOUT = "deployment.kubernetes.io/revision";
/** Events, heartbeats, and the records of which addresses and ports are in use. */
const BOOKKEEPING: ReadonlySet<string> = new Set([
  "events",
  "leases",
  "masterleases",
  "peerserverleases",
  "ranges",
  "ipaddresses",
  "projectcalico.org/workloadendpoints",
]);

/** True if Kubernetes creates and deletes such objects all the time, whatever else exists. */
export function isAlwaysManaged(object: StoredObject): boolean {
  const { resource, name } = object;
  if (resource === "configmaps") return name === "kube-root-ca.crt";
  const hasController = ownersOf(object).some(({ controller }) => controller === true);
  return (
    BOOKKEEPING.has(resource) || (hasController && ["pods", "endpointslices"].includes(resource))
  );
}

/** Kubernetes makes one in each namespace, but without the pull secrets of the old one. */
export function isDefaultAccount({ resource, name }: StoredObject): boolean {
  return resource === "serviceaccounts" && name === "default";
}

function isHeld({ fields }: StoredObject): boolean {
  return isTerminating(fields) && Boolean(fields?.metadata?.finalizers?.length);
}

/** True if a controller brings the key to the state that the other objects ask for. */
export async function isManaged(step: Step, cluster: Cluster): Promise<boolean> {
  const object = subjectOf(step);
  // What holds up a deletion is always named.
  if (step.past && step.current && isHeld(step.current)) return false;
  if (isAlwaysManaged(object)) return true;
  const { prefix, resource, namespace, name, fields } = object;
  const sibling = async (itsResource: string, itsName: string) =>
    (await cluster.get(keyOf(prefix, itsResource, namespace, itsName)))?.fields;
  if (resource === "services/endpoints") {
    return (await sibling(SERVICES, name))?.spec?.selector !== undefined;
  }
  const controller = ownersOf(object).find((owner) => owner.controller === true);
  if (resource !== "replicasets" || controller?.kind !== "Deployment") return false;
  const owner = await sibling("deployments", controller.name);
  if (!owner) return false;
  // The Deployment scales the ReplicaSets that exist, in a rollout.
  if (step.current !== undefined) return true;
  // Older ReplicaSets are the history of rollouts, and a paused Deployment creates none.
  if (owner.spec?.paused === true) return false;
  return owner.metadata?.annotations?.[ROLLOUT] === fields?.metadata?.annotations?.[ROLLOUT];
}
