// The checks of every write of a Kubernetes object, however the object was selected. An undo writes
// the stored bytes, past the API server and its validation, so it has to look for itself.

import { allocationFindings } from "./allocations.ts";
import { whyNotServing } from "./backends.ts";
import { caution, type Cluster, type Findings, obstacle } from "./cluster.ts";
import { isAlwaysManaged, isDefaultAccount } from "./managed.ts";
import {
  API_SERVICES,
  definedFolder,
  DEFINITIONS,
  isSameObject,
  isTerminating,
  resourceFolder,
  type Step,
  type StoredObject,
} from "./object.ts";
import { bestOwner } from "./owners.ts";
import { readingFindings } from "./readable.ts";

/**
 * What keeps a terminating object from being deleted. A Namespace tells that of its contents too.
 */
export function waitOf({ resource, fields }: StoredObject): string {
  const isNamespace = resource === "namespaces";
  const own = (isNamespace && fields?.spec?.finalizers) || [];
  const finalizers = [...(fields?.metadata?.finalizers ?? []), ...own];
  const conditions = (isNamespace && fields?.status?.conditions) || [];
  const messages = conditions
    .filter(({ status }) => status === "True")
    .map(({ message }) => message);
  const what =
    finalizers.length > 0 ? `the finalizers ${finalizers.join(", ")}` : "its grace period";
  return messages.length > 0 ? `${what} (${messages.join("; ")})` : what;
}

/** The key must be free, or have the same object. */
async function* keyFindings(past: StoredObject, current: StoredObject | undefined): Findings {
  if (current !== undefined && isTerminating(current.fields)) {
    const mayCancel = isSameObject(past, current) && !isTerminating(past.fields);
    yield obstacle(
      `it is terminating, and waits for ${waitOf(current)}. ` +
        (mayCancel ? "To cancel the deletion, add --force" : "Run the undo when it is gone"),
    );
  }
  if (current !== undefined && !isSameObject(past, current)) {
    const isCertain = past.fields !== null && current.fields !== null;
    yield obstacle(`${isCertain ? "another" : "a newer, encrypted"} object has its name now`);
  }
  if (isTerminating(past.fields)) {
    yield obstacle(
      "it was already being deleted, so it would vanish again. " +
        `For its state before that, run skeinctl undo ${past.kv.key} without a revision`,
    );
  }
  if (past.kv.lease !== null) yield obstacle("it was stored only for a limited time");
}

async function* namespaceFindings(object: StoredObject, cluster: Cluster): Findings {
  const { prefix, namespace: name } = object;
  const key = await cluster.namespaceKeyOf(object);
  if (key === null) {
    if (name === "") return;
    return yield caution(
      `the namespaces and owners of the objects below ${prefix} were not checked, ` +
        "because their cluster is not known. Name its prefix with --registry-prefix.",
    );
  }
  const namespace = await cluster.get(key);
  if (namespace === undefined) {
    yield obstacle(`its namespace is gone. Bring that back with skeinctl undo --namespace ${name}`);
  } else if (isTerminating(namespace.fields)) {
    yield obstacle("its namespace is terminating, so Kubernetes would delete it again");
  }
}

async function* ownerFindings(object: StoredObject, cluster: Cluster): Findings {
  const owner = await bestOwner(object, cluster);
  if (owner?.state === "gone") {
    yield obstacle(`its owner ${owner.name} is gone, so Kubernetes would delete it again`);
  } else if (owner?.state === "unknown") {
    yield caution(
      `the owner ${owner.name} was not found. If it is gone, Kubernetes deletes its dependents.`,
    );
  }
}

/** A webhook or an aggregated API that does not answer makes requests for other objects fail. */
async function* backendFindings(object: StoredObject, cluster: Cluster): Findings {
  const { prefix, resource, fields } = object;
  const webhooks = (resource.endsWith("webhookconfigurations") && fields?.webhooks) || [];
  const services = webhooks
    .filter(({ failurePolicy }) => failurePolicy !== "Ignore")
    .map(({ clientConfig }) => clientConfig?.service);
  for (const service of resource === API_SERVICES
    ? [fields?.spec?.service ?? undefined]
    : services) {
    if (service === undefined) continue;
    const { namespace, name } = service;
    const problem = await whyNotServing(prefix, service, cluster);
    if (problem === null) continue;
    yield obstacle(
      `its Service ${namespace}/${name} ${problem}, so requests to Kubernetes would fail. ` +
        "Run the undo again when that Service has a ready Pod",
    );
  }
}

/** What follows from the return of a deleted object. */
async function* creationFindings(object: StoredObject, cluster: Cluster): Findings {
  const { resource, name, fields } = object;
  if (resource === "jobs" && fields !== null) {
    const isOver = fields.status?.conditions?.some(
      ({ type, status }) => status === "True" && ["Complete", "Failed"].includes(type),
    );
    if (!isOver) yield caution(`the Job ${name} had not finished, and will run again.`);
  } else if (resource === "pods") {
    if (fields === null) yield obstacle("it is encrypted, so its controller is unknown");
    else if (!["Succeeded", "Failed"].includes(fields.status?.phase ?? "")) {
      yield caution(`the Pod ${name} has no controller. It starts again if its node still exists.`);
    }
  } else if (cluster.steps.size === 1 && [DEFINITIONS, "namespaces"].includes(resource)) {
    const flag =
      resource === DEFINITIONS ? `--prefix ${definedFolder(object)}` : `--namespace ${name}`;
    yield caution(`${name} comes back without objects. For them, run skeinctl undo ${flag}.`);
  }
}

/** An object that stays in a Namespace or a definition. Without that, nobody could delete it. */
async function remainingIn(container: StoredObject, cluster: Cluster) {
  const { prefix, resource, name } = container;
  const folders = resource === DEFINITIONS ? [definedFolder(container)] : [];
  if (resource === "namespaces") {
    for (const first of (await cluster.now.resources()).firsts) {
      if ((await cluster.homeOf(first)) === prefix)
        folders.push(`${resourceFolder(first)}${name}/`);
    }
  }
  for (const folder of folders) {
    for await (const object of cluster.list(folder)) {
      if (!isAlwaysManaged(object) && !isDefaultAccount(object)) return object;
    }
  }
  return undefined;
}

async function* deletionFindings(object: StoredObject, cluster: Cluster, isOwn: boolean): Findings {
  const remaining = await remainingIn(object, cluster);
  if (remaining !== undefined) {
    yield obstacle(`it still has objects, such as ${remaining.kv.key}. Delete it with kubectl`);
  }
  const finalizers = object.fields?.metadata?.finalizers?.join(", ");
  if (finalizers && isOwn) yield caution(`objects are deleted without running ${finalizers}.`);
  else if (finalizers) {
    yield obstacle(
      `deleting its key would skip the finalizers ${finalizers}. Delete it with kubectl`,
    );
  }
}

/** All findings on a step. `isTakeBack` is true if it reverts a write of an earlier undo. */
export async function* findingsOf(step: Step, cluster: Cluster, isTakeBack: boolean): Findings {
  const { past, current } = step;
  if (past === undefined) return yield* deletionFindings(current!, cluster, isTakeBack);
  yield* keyFindings(past, current);
  yield* namespaceFindings(past, cluster);
  yield* readingFindings(past, cluster);
  yield* allocationFindings(past, cluster);
  yield* ownerFindings(past, cluster);
  yield* backendFindings(past, cluster);
  if (current === undefined) yield* creationFindings(past, cluster);
}
