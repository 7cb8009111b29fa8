// Finds the object that an owner reference names. The reference has a kind, but a key has a
// resource.

import { KINDS } from "../../kubernetes/gen/schemas.ts";
import type { ByteString } from "../../remote-store/store.ts";
import type { Cluster } from "./cluster.ts";
import {
  API_SERVICES,
  DEFINITIONS,
  isActive,
  keyOf,
  type Owner,
  ownersOf,
  SERVICES,
  type StoredObject,
} from "./object.ts";

/** The built-in kinds whose keys do not have the plural, by group and kind. */
const IRREGULAR: Readonly<Record<string, string>> = {
  " Endpoints": "services/endpoints",
  " Node": "minions",
  " ReplicationController": "controllers",
  " Service": SERVICES,
  "networking.k8s.io Ingress": "ingress",
  "apiextensions.k8s.io CustomResourceDefinition": DEFINITIONS,
  "apiregistration.k8s.io APIService": API_SERVICES,
};

function groupOf({ apiVersion = "v1" }: Owner): string {
  return apiVersion.slice(0, Math.max(0, apiVersion.indexOf("/")));
}

function pluralOf({ kind }: Owner): string {
  const singular = kind.toLowerCase();
  if (/(s|x|ch|sh)$/.test(singular)) return `${singular}es`;
  return /[^aeiou]y$/.test(singular) ? `${singular.slice(0, -1)}ies` : `${singular}s`;
}

function builtInResource(owner: Owner): string | undefined {
  const isKnown = `${owner.apiVersion ?? "v1"} ${owner.kind}` in KINDS;
  return IRREGULAR[`${groupOf(owner)} ${owner.kind}`] ?? (isKnown ? pluralOf(owner) : undefined);
}

/** An owner is in the namespace of its dependent, or it is cluster-scoped. */
function keysIn(
  prefix: ByteString,
  resource: ByteString,
  owner: Owner,
  dependent: StoredObject,
): ByteString[] {
  const namespaces = new Set([dependent.namespace, ""]);
  return Array.from(namespaces, (namespace) => keyOf(prefix, resource, namespace, owner.name));
}

/** The keys that an owner has below `prefix`, unless it is a custom kind with an unusual plural. */
export function likelyKeys(
  prefix: ByteString,
  owner: Owner,
  dependent: StoredObject,
): ByteString[] {
  const resource = builtInResource(owner) ?? `${groupOf(owner)}/${pluralOf(owner)}`;
  return keysIn(prefix, resource, owner, dependent);
}

/** The resource of each custom kind, by group and kind. */
function definedResources(home: ByteString, cluster: Cluster): Promise<Map<string, string>> {
  return cluster.once(`kinds ${home}`, async () => {
    const resources = new Map<string, string>();
    for await (const { fields } of cluster.list(`${home}${DEFINITIONS}/`)) {
      const { group, names } = fields?.spec ?? {};
      if (names) resources.set(`${group} ${names.kind}`, `${group}/${names.plural}`);
    }
    return resources;
  });
}

/** The keys that an owner may have. If `isCertain`, an owner that has none of them is gone. */
async function placesOf(owner: Owner, dependent: StoredObject, cluster: Cluster) {
  const home = await cluster.homeOf(dependent);
  if (home === null) return { keys: [], isCertain: false };
  const resource =
    builtInResource(owner) ??
    (await definedResources(home, cluster)).get(`${groupOf(owner)} ${owner.kind}`);
  if (resource) return { keys: keysIn(home, resource, owner, dependent), isCertain: true };
  // An aggregated API server, such as OpenShift's, has its own prefix and no group in its keys.
  const prefixes = await cluster.once("prefixes", async () => {
    const { firsts, clusters } = await cluster.now.resources();
    return firsts.map(({ prefix }) => prefix).filter((prefix) => !clusters.includes(prefix));
  });
  const aggregated = [...new Set([dependent.prefix, ...prefixes])]
    .filter((prefix) => prefix !== home)
    .flatMap((prefix) => keysIn(prefix, pluralOf(owner), owner, dependent));
  return { keys: [...likelyKeys(home, owner, dependent), ...aggregated], isCertain: false };
}

/** What has become of an owner. `key` is set if the source shows where it was. */
export interface OwnerState {
  readonly state: "there" | "gone" | "unknown";
  readonly key?: ByteString;
}

async function stateOf(
  owner: Owner,
  dependent: StoredObject,
  cluster: Cluster,
): Promise<OwnerState> {
  const { keys, isCertain } = await placesOf(owner, dependent, cluster);
  const isOwner = ({ fields }: StoredObject) =>
    fields === null || fields.metadata?.uid === owner.uid;
  for (const key of keys) {
    const object = await cluster.get(key);
    if (isActive(object) && isOwner(object)) return { state: "there" };
  }
  for (const key of keys) {
    const before = await cluster.once(`past ${key}`, () => cluster.origin.past.get(key));
    if (before !== undefined && isOwner(before)) return { state: "gone", key };
  }
  return { state: isCertain ? "gone" : "unknown" };
}

/**
 * The state of the owner that is most alive, because the garbage collector deletes an object only
 * if all of its owners are gone. Null for an object without owners.
 */
export async function bestOwner(
  dependent: StoredObject,
  cluster: Cluster,
): Promise<(OwnerState & { readonly name: string }) | null> {
  let best = null;
  for (const owner of ownersOf(dependent)) {
    const found = await stateOf(owner, dependent, cluster);
    const named = { ...found, name: found.key ?? `${owner.kind} ${owner.name}` };
    if (found.state === "there") return named;
    if (best === null || found.state === "unknown") best = named;
  }
  return best;
}
