// Reads the objects of Kubernetes API servers, at one revision.

import { isErrorNamed } from "../../wire/grpc/error-names.ts";
import { isStoredObject } from "../../kubernetes/recognize.ts";
import { firstOf } from "../../remote-store/scan.ts";
import {
  type ByteString,
  folderRange,
  type KeyRange,
  oneKey,
  type Scan,
} from "../../remote-store/store.ts";
import { objectOf, resourceFolder, type StoredObject } from "./object.ts";

/**
 * The most keys and folders without a Kubernetes object that one walk skips before it gives up.
 * Each costs a request. Few stores have more top-level keys and folders than this.
 */
const OTHER_FOLDERS_MAX = 1000;

/** The resources that have objects. */
export interface Resources {
  /** The first object of each resource. */
  readonly firsts: readonly StoredObject[];
  /**
   * The prefixes that have Namespace objects. Each of them is a cluster. Any other prefix belongs
   * to an API server that extends a cluster.
   */
  readonly clusters: readonly ByteString[];
  /** False if a missing permission or `OTHER_FOLDERS_MAX` has ended the search early. */
  readonly isComplete: boolean;
  /** The range that the user may read: all prefixes, or else only the reader's own prefix. */
  readonly permitted: KeyRange;
}

/**
 * Reads Kubernetes objects below the --etcd-prefix of any API server in the store. Keys and folders
 * include that prefix, and a folder ends with a slash.
 */
export class ObjectReader {
  readonly scan: Scan;
  /** The reader's own prefix. Below it, an object is recognized by its key alone. */
  readonly prefix: ByteString;
  #resources: Promise<Resources> | undefined;

  constructor(scan: Scan, prefix: ByteString) {
    this.scan = scan;
    this.prefix = prefix;
  }

  /** The object with this key. */
  get(key: ByteString): Promise<StoredObject | undefined> {
    return firstOf(this.#objects(oneKey(key)));
  }

  /** The objects below a folder such as `/registry/pods/shop/`. */
  list(folder: ByteString): AsyncGenerator<StoredObject> {
    return this.#objects(folderRange(folder));
  }

  /** True if an API server keeps Namespace objects below `prefix`. */
  async isCluster(prefix: ByteString): Promise<boolean> {
    const first = await firstOf(this.scan(folderRange(`${prefix}namespaces/`)));
    return first !== undefined && isStoredObject(first.value);
  }

  /** Finds the resources. It reads only one key of each, so a large cluster costs little. */
  resources(): Promise<Resources> {
    return (this.#resources ??= this.#findResources());
  }

  async #findResources(): Promise<Resources> {
    const firsts: StoredObject[] = [];
    const own = folderRange(this.prefix);
    let isComplete = await this.#walk(own, firsts);
    // An API server puts a slash before its prefix.
    let permitted = folderRange("/");
    try {
      const before = await this.#walk({ start: "/", end: own.start }, firsts);
      const after = await this.#walk({ start: own.end, end: permitted.end }, firsts);
      isComplete &&= before && after;
    } catch (error) {
      if (!isErrorNamed(error, "PermissionDenied")) throw error;
      isComplete = false;
      permitted = own;
    }
    const namespaces = firsts.filter(({ resource }) => resource === "namespaces");
    return { firsts, clusters: namespaces.map(({ prefix }) => prefix), isComplete, permitted };
  }

  /** Adds the first object of each resource to `firsts`. False if it has stopped at the limit. */
  async #walk({ start, end }: KeyRange, firsts: StoredObject[]): Promise<boolean> {
    for (let others = 0; start < end;) {
      const kv = await firstOf(this.scan({ start, end }));
      if (kv === undefined) break;
      const object = objectOf(kv, this.prefix);
      if (object !== null) {
        firsts.push(object);
        start = folderRange(resourceFolder(object)).end;
        continue;
      }
      if (++others > OTHER_FOLDERS_MAX) return false;
      // An API server has a few other keys, such as `health`. Another program's folder is skipped.
      const top = kv.key.slice(0, kv.key.indexOf("/", 1) + 1);
      const isKnown = [this, ...firsts].some(({ prefix }) => prefix.startsWith(top));
      start = isKnown ? `${kv.key}\0` : folderRange(top).end;
    }
    return true;
  }

  async *#objects(keys: KeyRange): AsyncGenerator<StoredObject> {
    for await (const kv of this.scan(keys)) {
      const object = objectOf(kv, this.prefix);
      if (object !== null) yield object;
    }
  }
}
