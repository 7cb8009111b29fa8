// Decides what becomes of each object of a deleted namespace.

import {
  isSameObject,
  type ObjectReader,
  type Owner,
  ownersOf,
  type StoredObject,
} from "./objects.ts";
import { inWriteOrder, type OwnerLookup, ownerLookup } from "./order.ts";
import * as rules from "./rules.ts";

/** `lost` has the reason as a clause, such as "its volume data was deleted". */
export type Verdict = "create" | "exists" | "madeAgain" | { readonly lost: string };

/** A verdict for the Namespace object and for each object in it, with owners first. */
export type Verdicts = ReadonlyMap<StoredObject, Verdict>;

/** Compares a namespace of `past` with the cluster. It holds the namespace's objects in memory. */
export async function survey(
  namespace: StoredObject,
  past: ObjectReader,
  now: ObjectReader,
): Promise<Verdicts> {
  const surveyor = new Surveyor({ past, now, conflictOf: await rules.serviceConflicts(now) });
  return surveyor.run(namespace);
}

function pathOf({ resource, name }: Pick<StoredObject, "resource" | "name">): string {
  return `${resource}/${name}`;
}

/** These kinds are in a namespace, even if the cluster has no object left that shows it. */
const BUILT_IN_OWNERS = "CronJob DaemonSet Deployment Job Pod ReplicaSet Service StatefulSet";

class Surveyor {
  readonly #around: rules.Surroundings;
  /** The objects of the namespace then and now, by `pathOf`. */
  readonly #before = new Map<string, StoredObject>();
  readonly #current = new Map<string, StoredObject | undefined>();
  /** The cluster-scoped resources, by kind. */
  readonly #clusterResources = new Map<string | undefined, string>();
  readonly #namespacedKinds = new Set<string | undefined>(BUILT_IN_OWNERS.split(" "));
  readonly #resourceObstacles = new Map<string, string | null>();
  readonly #verdicts = new Map<StoredObject, Verdict>();

  constructor(around: rules.Surroundings) {
    this.#around = around;
  }

  async run(namespace: StoredObject): Promise<Verdicts> {
    await this.#read(namespace);
    const objects = [...this.#before.values()];
    const lookUp = ownerLookup(objects);
    for (const object of inWriteOrder(objects).flat()) {
      this.#verdicts.set(object, await this.#judge(object, lookUp));
    }
    return this.#verdicts;
  }

  async #read(namespace: StoredObject): Promise<void> {
    const { past, now } = this.#around;
    this.#before.set(pathOf(namespace), namespace);
    this.#current.set(pathOf(namespace), await now.get(pathOf(namespace)));
    for await (const first of past.firstOfEachResource()) {
      const { resource } = first;
      if (first.namespace === "") this.#clusterResources.set(first.fields?.kind, resource);
      else this.#namespacedKinds.add(first.fields?.kind);
      const [folder, count] = [`${resource}/${namespace.name}`, this.#before.size];
      for await (const object of past.list(folder)) this.#before.set(pathOf(object), object);
      if (this.#before.size === count) continue;
      for await (const object of now.list(folder)) this.#current.set(pathOf(object), object);
      this.#resourceObstacles.set(resource, await rules.resourceObstacle(resource, this.#around));
    }
  }

  async #judge(object: StoredObject, lookUp: OwnerLookup): Promise<Verdict> {
    const sibling: rules.Sibling = (resource, name) => this.#before.get(pathOf({ resource, name }));
    const current = this.#current.get(pathOf(object));
    if (current && (current.fields === null || isSameObject(object, current))) return "exists";
    if (rules.isMadeAgain(object, sibling)) return "madeAgain";
    const owners = ownersOf(object).map(lookUp);
    // What belongs to a Pod, such as an ephemeral volume's claim, comes with the next Pod.
    if (
      owners.some(
        (owner) => owner?.resource === "pods" && this.#verdicts.get(owner) === "madeAgain",
      )
    ) {
      return "madeAgain";
    }
    if (current) return { lost: "another object has its name now" };
    const lost =
      this.#resourceObstacles.get(object.resource) ??
      (await rules.obstacleOf(object, this.#around)) ??
      (await this.#ownerObstacle(object, lookUp));
    return lost === null ? "create" : { lost };
  }

  /** The garbage collector deletes an object only if all of its owners are gone. */
  async #ownerObstacle(object: StoredObject, lookUp: OwnerLookup): Promise<string | null> {
    let key: string | null = null;
    for (const owner of ownersOf(object)) {
      key = await this.#keyIfGone(owner, lookUp(owner));
      if (key === null) break;
    }
    return key && `its owner ${key} is gone, so Kubernetes would delete it again`;
  }

  async #keyIfGone(
    { kind, name }: Owner,
    inNamespace: StoredObject | undefined,
  ): Promise<string | null> {
    if (inNamespace !== undefined) {
      // In a cycle of owners, one has no verdict yet.
      const verdict = this.#verdicts.get(inNamespace) ?? "create";
      return verdict === "create" || verdict === "exists" ? null : inNamespace.kv.key;
    }
    const resource = this.#clusterResources.get(kind);
    if (resource !== undefined) return rules.lostOwner(pathOf({ resource, name }), this.#around);
    return this.#namespacedKinds.has(kind) ? `${kind} ${name}` : null;
  }
}
