// Where a Kubernetes API server stores an object. Below its prefix, a key is one of:
//
//   pods/shop/web                 a built-in resource, a namespace and a name
//   services/specs/shop/web       Services and Endpoints have two segments
//   example.com/widgets/shop/w    a custom resource begins with its group, which has a dot
//   namespaces/shop               the same without a namespace, for a cluster-scoped object
//
// Neither a namespace nor a name can contain a slash. So the key alone tells the namespace, also
// if the value is encrypted or deleted.

import type { ByteString } from "../remote-store/store.ts";

export type { ByteString };

/** The default of kube-apiserver's --etcd-prefix, with the slash that follows it. */
export const REGISTRY_PREFIX = "/registry/";

/** API servers take turns in compacting through this key, which is outside of their prefix. */
export const COMPACTION_KEY = "compact_rev_key";

/** The default roots of the API servers: that of Kubernetes, and the two of OpenShift. */
const REGISTRIES = [REGISTRY_PREFIX, "/kubernetes.io/", "/openshift.io/"];
/** The longest result of `prefixOf`. A root, a group of 253 bytes and a resource of 63 fit. */
export const PREFIX_BYTES_MAX = 384;
/** The most slashes in a result of `prefixOf`. */
export const PREFIX_SLASHES_MAX = 4;

/** The parts of an object's key. */
export interface KubernetesKey {
  /** As in the key: `pods`, `services/specs`, `example.com/widgets`. */
  readonly resource: ByteString;
  /** Empty for a cluster-scoped object. */
  readonly namespace: ByteString;
  readonly name: ByteString;
}

/** `prefix` with a slash at both ends, which the API server adds too. */
export function registryPrefix(prefix: ByteString): ByteString {
  return `/${prefix}/`.replaceAll(/\/+/g, "/");
}

/** Null if `key` is not that of an object below `prefix`, which ends with a slash. */
export function parseKubernetesKey(
  key: ByteString,
  prefix = REGISTRY_PREFIX,
): KubernetesKey | null {
  if (!key.startsWith(prefix)) return null;
  const segments = key.slice(prefix.length).split("/");
  if (segments.includes("")) return null;
  const resource = segments.splice(0, hasTwoSegments(segments[0]!) ? 2 : 1).join("/");
  const name = segments.pop();
  if (name === undefined || segments.length > 1) return null;
  return { resource, namespace: segments[0] ?? "", name };
}

/** The default root of an API server that `key` lies below, such as `/registry/`, or null. */
export function registryOf(key: ByteString): ByteString | null {
  return REGISTRIES.find((registry) => key.startsWith(registry)) ?? null;
}

/**
 * The prefix under which the space of a key is counted. It is the key's resource, such as
 * `/registry/pods/`, or else its first directory, such as `/app/`. A key without one has the empty
 * prefix.
 */
export function prefixOf(key: ByteString): ByteString {
  const head = key.slice(0, PREFIX_BYTES_MAX);
  const registry = registryOf(head);
  if (registry === null) return head.slice(0, head.indexOf("/", 1) + 1);
  let slash = head.indexOf("/", registry.length);
  if (slash >= 0 && hasTwoSegments(head.slice(registry.length, slash))) {
    slash = head.indexOf("/", slash + 1);
  }
  return slash < 0 ? registry : head.slice(0, slash + 1);
}

function hasTwoSegments(firstSegment: ByteString): boolean {
  return firstSegment === "services" || firstSegment.includes(".");
}

/** True for the objects in a namespace, and for the Namespace object itself. */
export function isInNamespace(
  key: ByteString,
  namespace: ByteString,
  prefix = REGISTRY_PREFIX,
): boolean {
  if (key === `${prefix}namespaces/${namespace}`) return true;
  return parseKubernetesKey(key, prefix)?.namespace === namespace;
}
