// Reads the objects of a Kubernetes API server, at one revision.

import { decodeObject } from "../kubernetes-decode.ts";
import { type KubernetesKey, parseKubernetesKey } from "../kubernetes-keys.ts";
import { kubernetesObject } from "../kubernetes.ts";
import type { Bytes, KeyRange, Kv } from "../store.ts";

/** An entry of `metadata.ownerReferences`. */
export interface Owner {
  readonly kind: string;
  readonly name: string;
  readonly uid: string;
  readonly controller?: boolean;
}

/** The fields that an undo looks at. `spec` and `status` have this shape only in built-in kinds. */
export interface Fields {
  readonly kind?: string;
  readonly metadata?: {
    readonly uid?: string;
    readonly deletionTimestamp?: string | null;
    readonly ownerReferences?: readonly Owner[];
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly spec?: {
    readonly paused?: boolean;
    readonly selector?: object;
    readonly type?: string;
    readonly clusterIP?: string;
    readonly clusterIPs?: readonly string[];
    readonly ports?: readonly { readonly nodePort?: number | bigint }[];
    readonly healthCheckNodePort?: number | bigint;
    readonly volumeName?: string;
    readonly claimRef?: {
      readonly uid?: string;
      readonly namespace: string;
      readonly name: string;
    };
    readonly persistentVolumeReclaimPolicy?: string;
  };
  readonly status?: {
    readonly phase?: string;
    readonly conditions?: readonly { readonly type: string; readonly status: string }[];
  };
}

/** An object with its key. */
export interface StoredObject extends KubernetesKey {
  readonly kv: Kv;
  /** Null if the value cannot be decoded, which usually means that it is encrypted. */
  readonly fields: Fields | null;
}

/** Yields the keys of a range at one fixed revision, in ascending order. */
export type Scan = (keys: KeyRange) => Iterable<Kv> | AsyncIterable<Kv>;

/** Decodes a value; null if that is not possible. */
export function fieldsOf(value: Bytes): Fields | null {
  const object = kubernetesObject(value);
  try {
    return object && decodeObject(object);
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return null;
    throw error;
  }
}

/** True if the deletion of the object has begun. */
export function isTerminating(fields: Fields | null): boolean {
  return Boolean(fields?.metadata?.deletionTimestamp);
}

/** The owners that an object names. */
export function ownersOf({ fields }: StoredObject): readonly Owner[] {
  return fields?.metadata?.ownerReferences ?? [];
}

/** True if both are versions of one object. Encrypted values prove that only by being equal. */
export function isSameObject(a: StoredObject, b: StoredObject): boolean {
  if (a.fields === null || b.fields === null) return a.kv.value === b.kv.value;
  return a.fields.metadata?.uid === b.fields.metadata?.uid;
}

/** The keys below `folder`, which ends with a slash. */
export function folderRange(folder: Bytes): KeyRange {
  return { start: folder, end: `${folder.slice(0, -1)}0` };
}

/** The objects below one --etcd-prefix. All paths are relative to that prefix. */
export class ObjectReader {
  readonly #scan: Scan;
  readonly #prefix: Bytes;

  constructor(scan: Scan, prefix: Bytes) {
    this.#scan = scan;
    this.#prefix = prefix;
  }

  /** The object at a path such as `namespaces/shop`. */
  get(path: Bytes): Promise<StoredObject | undefined> {
    const start = this.#prefix + path;
    return this.#first({ start, end: `${start}\0` });
  }

  /** The objects below a path such as `pods/shop`. */
  list(path: Bytes): AsyncGenerator<StoredObject> {
    return this.#objects(folderRange(`${this.#prefix}${path}/`));
  }

  /** The first object of each resource. It skips the others, so a large cluster costs little. */
  async *firstOfEachResource(): AsyncGenerator<StoredObject> {
    const { start, end } = folderRange(this.#prefix);
    for (let first = await this.#first({ start, end }); first !== undefined;) {
      yield first;
      const next = folderRange(`${this.#prefix}${first.resource}/`).end;
      first = await this.#first({ start: next, end });
    }
  }

  async #first(keys: KeyRange): Promise<StoredObject | undefined> {
    for await (const object of this.#objects(keys)) return object;
    return undefined;
  }

  async *#objects(keys: KeyRange): AsyncGenerator<StoredObject> {
    for await (const kv of this.#scan(keys)) {
      const parts = parseKubernetesKey(kv.key, this.#prefix);
      if (parts !== null) yield { ...parts, kv, fields: fieldsOf(kv.value) };
    }
  }
}
