// Which objects of a deleted namespace come back. An undo writes the stored bytes, past the API
// server and its checks, so it must not create what would conflict with the cluster as it is now.

import {
  isSameObject,
  isTerminating,
  type ObjectReader,
  ownersOf,
  type StoredObject,
} from "./objects.ts";

/** A Deployment has the same value in this annotation as its newest ReplicaSet. */
const ROLLOUT = "deployment.kubernetes.io/revision";
const DEFINITIONS = "apiextensions.k8s.io/customresourcedefinitions";
/** The resource of Services, as in their keys. */
export const SERVICES = "services/specs";

/** Finds an object of the same namespace and revision. */
export type Sibling = (resource: string, name: string) => StoredObject | undefined;

/** True for events, and for objects that a controller makes again, with current contents. */
export function isMadeAgain(object: StoredObject, sibling: Sibling): boolean {
  const controller = ownersOf(object).find((owner) => owner.controller === true);
  switch (object.resource) {
    case "events":
    case "leases":
      return true;
    case "pods":
    case "endpointslices":
      return controller !== undefined;
    case "configmaps":
      return object.name === "kube-root-ca.crt";
    case "services/endpoints":
      return sibling(SERVICES, object.name)?.fields?.spec?.selector !== undefined;
    case "replicasets": {
      // Older ReplicaSets are the history of rollouts, and a paused Deployment creates none.
      const owner =
        controller?.kind === "Deployment" && sibling("deployments", controller.name)?.fields;
      if (!owner || owner.spec?.paused === true) return false;
      return (
        owner.metadata?.annotations?.[ROLLOUT] === object.fields?.metadata?.annotations?.[ROLLOUT]
      );
    }
    default:
      return false;
  }
}

function nodePortsOf({ fields }: StoredObject): string[] {
  const { ports = [], healthCheckNodePort } = fields?.spec ?? {};
  const numbers = [...ports.map(({ nodePort }) => nodePort), healthCheckNodePort];
  return numbers.filter(Boolean).map((port) => `node port ${port}`);
}

/** What no two Services may share, such as `address 10.96.0.7` and `node port 30080`. */
function allocationsOf(service: StoredObject): string[] {
  const { clusterIP, clusterIPs = [] } = service.fields?.spec ?? {};
  const addresses = [clusterIP, ...clusterIPs].filter((ip) => ip && ip !== "None");
  return [...addresses.map((ip) => `address ${ip}`), ...nodePortsOf(service)];
}

/** Reads all Services. The result says why a Service conflicts with them, or returns null. */
export async function serviceConflicts(
  now: ObjectReader,
): Promise<(service: StoredObject) => string | null> {
  const holders = new Map<string, string>();
  for await (const service of now.list(SERVICES)) {
    for (const each of allocationsOf(service))
      holders.set(each, `${service.namespace}/${service.name}`);
  }
  return (service) => {
    const taken = allocationsOf(service).find((each) => holders.has(each));
    return taken === undefined
      ? null
      : `its ${taken} is taken by the Service ${holders.get(taken)}`;
  };
}

/** The cluster at the revision of the undo, and as it is now. */
export interface Surroundings {
  readonly past: ObjectReader;
  readonly now: ObjectReader;
  readonly conflictOf: (service: StoredObject) => string | null;
}

async function volumeObstacle(claim: StoredObject, now: ObjectReader): Promise<string | null> {
  const name = claim.fields?.spec?.volumeName;
  if (!name) return null;
  const volume = await now.get(`persistentvolumes/${name}`);
  if (volume === undefined || isTerminating(volume.fields)) return `its volume ${name} was deleted`;
  const { claimRef } = volume.fields?.spec ?? {};
  if (!claimRef?.uid || claimRef.uid === claim.fields?.metadata?.uid) return null;
  return `its volume ${name} now belongs to the claim ${claimRef.namespace}/${claimRef.name}`;
}

/** The key of a cluster-scoped owner if it was deleted or replaced since then; otherwise null. */
export async function lostOwner(path: string, { past, now }: Surroundings): Promise<string | null> {
  const [before, after] = [await past.get(path), await now.get(path)];
  if (before === undefined) return null;
  const isThere =
    after !== undefined && !isTerminating(after.fields) && isSameObject(before, after);
  return isThere ? null : before.kv.key;
}

/** Why no object of a resource can come back; null if nothing speaks against it. */
export async function resourceObstacle(
  resource: string,
  { past, now }: Surroundings,
): Promise<string | null> {
  if (!resource.includes(".")) return null;
  const path = `${DEFINITIONS}/${resource.split("/").reverse().join(".")}`;
  const [before, after] = [await past.get(path), await now.get(path)];
  // The resources of an aggregated API server never had a definition.
  if (before === undefined || (after !== undefined && !isTerminating(after.fields))) return null;
  return `its definition ${before.name} was deleted. Install that, and run this command again`;
}

/** Why an object cannot come back, apart from its resource and its owners; null if it can. */
export async function obstacleOf(
  object: StoredObject,
  around: Surroundings,
): Promise<string | null> {
  if (isTerminating(object.fields)) return "it was already being deleted";
  if (object.kv.lease !== null) return "it was stored only for a limited time";
  switch (object.resource) {
    case SERVICES: {
      const conflict = around.conflictOf(object);
      return conflict && `${conflict}. Create it again with kubectl`;
    }
    case "persistentvolumeclaims": {
      const loss = await volumeObstacle(object, around.now);
      return loss && `${loss}. A StatefulSet would make a new claim, with an empty volume`;
    }
    case "pods":
      return object.fields === null ? "it is encrypted, so its controller is unknown" : null;
    default:
      return null;
  }
}

/** What the user should know before an object comes back. */
export async function* cautionsOf(object: StoredObject, now: ObjectReader): AsyncGenerator<string> {
  const { resource, name, fields } = object;
  if (fields === null) {
    yield (
      `the ${resource} are encrypted, so their owners, addresses and volumes were not ` +
      "checked. The API server must still have the key that encrypted them."
    );
  } else if (resource === "jobs") {
    const isOver = fields.status?.conditions?.some(
      ({ type, status }) => status === "True" && ["Complete", "Failed"].includes(type),
    );
    if (!isOver) yield `the Job ${name} had not finished, and will run again.`;
  } else if (resource === "pods") {
    const isOver = ["Succeeded", "Failed"].includes(fields.status?.phase ?? "");
    if (!isOver)
      yield `the Pod ${name} has no controller. It starts again if its node still exists.`;
  } else if (resource === SERVICES) {
    if (fields.spec?.type === "LoadBalancer")
      yield `the Service ${name} may get another external address.`;
    if (nodePortsOf(object).length > 0) {
      yield (
        "Kubernetes reserves restored node ports within three minutes. " +
        "Until then, create no other Service with a node port."
      );
    }
  } else if (resource === "persistentvolumeclaims" && fields.spec?.volumeName) {
    const volume = await now.get(`persistentvolumes/${fields.spec.volumeName}`);
    if (volume?.fields?.spec?.persistentVolumeReclaimPolicy === "Delete") {
      yield `the volume ${volume.name} has the reclaim policy Delete, so its data may be gone.`;
    }
  }
}
