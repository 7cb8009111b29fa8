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

/** The annotation that numbers rollouts. A Deployment and its newest ReplicaSet share its value. */
const ROLLOUT = "deployment.kubernetes.io/revision";
/** The resources for events, heartbeats, and the records of the addresses and ports in use. */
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

/**
 * True for the ServiceAccount `default`. Kubernetes creates it again in each namespace, but without
 * the image pull secrets that it had before.
 */
export function isDefaultAccount({ resource, name }: StoredObject): boolean {
  return resource === "serviceaccounts" && name === "default";
}

function isHeld({ fields }: StoredObject): boolean {
  return isTerminating(fields) && Boolean(fields?.metadata?.finalizers?.length);
}

/**
 * True if the undo can leave the object of `step` to a Kubernetes controller. For example, a
 * controller derives Endpoints from their Service, and a ReplicaSet from its Deployment.
 */
export async function isManaged(step: Step, cluster: Cluster): Promise<boolean> {
  const object = subjectOf(step);
  // An object whose finalizers block its deletion stays in the plan, so that the preview names it.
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
  // The Deployment's controller scales the existing ReplicaSets itself during a rollout.
  if (step.current !== undefined) return true;
  // Older ReplicaSets are the history of rollouts, and a paused Deployment creates none.
  if (owner.spec?.paused === true) return false;
  return owner.metadata?.annotations?.[ROLLOUT] === fields?.metadata?.annotations?.[ROLLOUT];
}
