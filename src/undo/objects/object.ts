// A Kubernetes object in the store: its place, and the fields that an undo looks at.

import { decodeObject } from "../../kubernetes/decode.ts";
import { type KubernetesKey, parseKubernetesKey } from "../../kubernetes/keys.ts";
import { isStoredObject, kubernetesObject } from "../../kubernetes/recognize.ts";
import type { ByteString, Kv } from "../../remote-store/store.ts";

/** The resource of Services, as in their keys. */
export const SERVICES = "services/specs";
/** The resource of CustomResourceDefinitions. */
export const DEFINITIONS = "apiextensions.k8s.io/customresourcedefinitions";
/** The resource of APIServices. */
export const API_SERVICES = "apiregistration.k8s.io/apiservices";
/** The resource of PersistentVolumeClaims. */
export const CLAIMS = "persistentvolumeclaims";
/** The resource of PersistentVolumes. */
export const VOLUMES = "persistentvolumes";

/** An entry of `metadata.ownerReferences`. */
export interface Owner {
  readonly apiVersion?: string;
  readonly kind: string;
  readonly name: string;
  readonly uid: string;
  readonly controller?: boolean;
}

/** Names another object. */
export interface Reference {
  readonly uid?: string;
  readonly namespace: string;
  readonly name: string;
}

/** Apart from the type and `metadata`, a field has this shape only in the built-in kinds. */
export interface Fields {
  readonly apiVersion?: string;
  readonly kind?: string;
  readonly metadata?: {
    readonly name?: string;
    readonly namespace?: string;
    readonly uid?: string;
    readonly deletionTimestamp?: string | null;
    readonly finalizers?: readonly string[];
    readonly ownerReferences?: readonly Owner[];
    readonly annotations?: Readonly<Record<string, string>>;
    readonly labels?: Readonly<Record<string, string>>;
  };
  readonly type?: string;
  readonly endpoints?: readonly { readonly conditions?: { readonly ready?: boolean } }[] | null;
  readonly range?: string;
  readonly imagePullSecrets?: readonly object[];
  readonly webhooks?: readonly {
    readonly failurePolicy?: string;
    readonly clientConfig?: { readonly service?: Reference };
  }[];
  readonly spec?: {
    readonly paused?: boolean;
    readonly selector?: object;
    readonly type?: string;
    readonly clusterIP?: string;
    readonly clusterIPs?: readonly string[];
    readonly ports?: readonly { readonly nodePort?: number | bigint }[];
    readonly healthCheckNodePort?: number | bigint;
    readonly podCIDRs?: readonly string[];
    readonly cidrs?: readonly string[];
    readonly parentRef?: Reference;
    readonly service?: Reference | null;
    readonly volumeName?: string;
    readonly claimRef?: Reference;
    readonly persistentVolumeReclaimPolicy?: string;
    readonly finalizers?: readonly string[];
    readonly group?: string;
    readonly scope?: string;
    readonly names?: { readonly kind?: string; readonly plural?: string };
    readonly versions?: readonly { readonly name: string; readonly storage?: boolean }[];
    readonly conversion?: {
      readonly strategy?: string;
      readonly webhook?: { readonly clientConfig?: { readonly service?: Reference } };
      /** The same in v1beta1, in which the API server stores definitions. */
      readonly webhookClientConfig?: { readonly service?: Reference };
    };
  };
  readonly status?: {
    readonly phase?: string;
    readonly storedVersions?: readonly string[];
    readonly conditions?: readonly {
      readonly type: string;
      readonly status: string;
      readonly message?: string;
    }[];
  };
}

/** An object with its key. */
export interface StoredObject extends KubernetesKey {
  readonly kv: Kv;
  /** The --etcd-prefix of the API server that has stored it, with a slash at its end. */
  readonly prefix: ByteString;
  /** Null if the value cannot be decoded, which usually means that it is encrypted. */
  readonly fields: Fields | null;
}

/** A key that an undo would write. It has an object before the write, after it, or both. */
export interface Step {
  readonly past: StoredObject | undefined;
  readonly current: StoredObject | undefined;
}

/** The object that a step writes, or else the one that it deletes. */
export function subjectOf({ past, current }: Step): StoredObject {
  return (past ?? current)!;
}

/** Decodes a value; null if that is not possible. */
export function fieldsOf(value: ByteString): Fields | null {
  const object = kubernetesObject(value);
  if (object === null) return null;
  try {
    const tree = decodeObject(object);
    // No rule reads these, and they are most of an object's size.
    delete tree["data"];
    delete (tree["metadata"] as Record<string, unknown> | undefined)?.["managedFields"];
    return tree;
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return null;
    throw error;
  }
}

/**
 * Splits a key into a prefix and the parts of an object's key; null if it has no such shape. Below
 * `registryPrefix`, the key is enough. Any other prefix is the shortest one that fits the value.
 */
export function objectOf(kv: Kv, registryPrefix: ByteString): StoredObject | null {
  const { key, value } = kv;
  const own = parseKubernetesKey(key, registryPrefix);
  if (own !== null) return { ...own, kv, prefix: registryPrefix, fields: fieldsOf(value) };
  if (!key.startsWith("/") || !isStoredObject(value)) return null;
  const fields = fieldsOf(value);
  const { name, namespace = "" } = fields?.metadata ?? {};
  const folders = Array.from(key.matchAll(/\//g), ({ index }) => key.slice(0, index + 1));
  // With the prefix "/", a first segment such as "openshift.io" would be taken for a group.
  for (const prefix of [...folders.slice(1), "/"]) {
    const parts = parseKubernetesKey(key, prefix);
    if (parts === null || (key.startsWith(registryPrefix) && !prefix.startsWith(registryPrefix)))
      continue;
    if (name === undefined || (name === parts.name && namespace === parts.namespace)) {
      return { ...parts, kv, prefix, fields };
    }
  }
  return null;
}

/** The key of an object. `namespace` is empty for a cluster-scoped one. */
export function keyOf(
  prefix: ByteString,
  resource: ByteString,
  namespace: ByteString,
  name: ByteString,
): ByteString {
  return prefix + [resource, namespace, name].filter(Boolean).join("/");
}

/** The folder with all objects of the same resource. */
export function resourceFolder({ prefix, resource }: StoredObject): ByteString {
  return `${prefix}${resource}/`;
}

/** The folder with the objects that a definition, which is named `plural.group`, defines. */
export function definedFolder({ prefix, name }: StoredObject): ByteString {
  const dot = name.indexOf(".");
  return `${prefix}${name.slice(dot + 1)}/${name.slice(0, dot)}/`;
}

/** True for a resource that a definition or an aggregated API server adds to Kubernetes. */
export function isCustom({ resource }: StoredObject): boolean {
  return resource.includes(".") && resource !== DEFINITIONS && resource !== API_SERVICES;
}

/** True if the deletion of the object has begun. */
export function isTerminating(fields: Fields | null): boolean {
  return Boolean(fields?.metadata?.deletionTimestamp);
}

/** True if the object exists, and its deletion has not begun. */
export function isActive(object: StoredObject | undefined): object is StoredObject {
  return object !== undefined && !isTerminating(object.fields);
}

/** The owners that an object names. Kubernetes also deletes a token without its ServiceAccount. */
export function ownersOf({ resource, fields }: StoredObject): readonly Owner[] {
  const { ownerReferences, annotations } = fields?.metadata ?? {};
  const name = annotations?.["kubernetes.io/service-account.name"];
  const uid = annotations?.["kubernetes.io/service-account.uid"];
  const isToken = resource === "secrets" && fields?.type === "kubernetes.io/service-account-token";
  if (!isToken || name === undefined || uid === undefined) return ownerReferences ?? [];
  return [{ kind: "ServiceAccount", name, uid }];
}

/** True if both are versions of one object. Without a UID, only the key's history shows that. */
export function isSameObject(a: StoredObject, b: StoredObject): boolean {
  if (a.fields !== null && b.fields !== null) {
    return a.fields.metadata?.uid === b.fields.metadata?.uid;
  }
  return a.kv.value === b.kv.value || a.kv.createRevision === b.kv.createRevision;
}
