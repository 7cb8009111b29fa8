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

/** The default of kube-apiserver's --etcd-prefix, with the slash that follows it. */
export const REGISTRY_PREFIX = "/registry/";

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
  const hasTwo = segments[0] === "services" || segments[0]!.includes(".");
  const resource = segments.splice(0, hasTwo ? 2 : 1).join("/");
  const name = segments.pop();
  if (name === undefined || segments.length > 1) return null;
  return { resource, namespace: segments[0] ?? "", name };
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
