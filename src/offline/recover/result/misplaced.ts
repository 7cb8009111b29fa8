// Finds the objects whose key has a damaged byte. An API server stores an object at
// `FOLDER/NAMESPACE/NAME`, and all objects of one type in one folder, whatever its prefix is.

import { byteBuffer, byteText } from "../../../base/text.ts";
import { builtInFolderOf, type InspectedObject } from "../../../kubernetes/inspect.ts";
import type { KvStore } from "../../../state/mvcc/store/store.ts";
import { storedRange } from "../../snapshot-reader.ts";
import { LISTED_MAX } from "../report.ts";

/** An object that may be misplaced. `key` and `suffix` are the `byteText` of their bytes. */
interface Candidate {
  readonly key: string;
  readonly type: string;
  /** `/NAMESPACE/NAME` or `/NAME`, as the value has them. */
  readonly suffix: string;
}

/** The only place at which two texts of the same length differ; −1 if there is no such place. */
export function onlyDifference(a: string, b: string): number {
  if (a.length !== b.length) return -1;
  let at = 0;
  while (at < a.length && a[at] === b[at]) at++;
  return at < a.length && a.slice(at + 1) === b.slice(at + 1) ? at : -1;
}

/** True if no other key begins like `key`, up to the end of the segment that has the place `at`. */
function isAloneInSegment(store: KvStore, key: string, at: number): boolean {
  const start = key.slice(0, key.indexOf("/", at + 1));
  const range = {
    key: byteBuffer(`${start}/`),
    rangeEnd: byteBuffer(`${start}0`),
  };
  for (const other of storedRange(store, range, store.currentRevision)) {
    if (byteText(other.key) !== key) return false;
  }
  return true;
}

/** The folders of the live objects. */
export class Folders {
  /** By type, the folders in which an API server has certainly stored an object. */
  readonly #known = new Map<string, Set<string>>();
  /** By type and folder, the only object there; null if there are several. */
  readonly #lone = new Map<string, Candidate | null>();

  /**
   * @param isAtHome True if the key is in the folder of the object's resource.
   * @param hasMagic False if another program may have written the object.
   */
  note(key: string, object: InspectedObject, isAtHome: boolean, hasMagic: boolean): void {
    const { apiVersion, kind, namespace, name } = object;
    const type = `${apiVersion} ${kind}`;
    const suffix = byteText(Buffer.from(namespace === "" ? `/${name}` : `/${namespace}/${name}`));
    const folder = key.endsWith(suffix) ? key.slice(0, -suffix.length) : null;
    const usual = builtInFolderOf(object);
    const known = this.#known.get(type) ?? new Set(usual === null ? [] : [usual]);
    this.#known.set(type, known);
    const id = `${type} ${folder ?? key}`;
    // The folder of a single object may be the damaged one.
    if (folder !== null && (isAtHome || (hasMagic && this.#lone.has(id)))) known.add(folder);
    if (isAtHome || this.#lone.has(id)) this.#lone.set(id, null);
    else if (this.#lone.size < LISTED_MAX) this.#lone.set(id, { key, type, suffix });
  }

  /**
   * Yields each key that is one byte from the key that its object should have. If the folder is
   * damaged, and so not the name in the value, it also yields that other key.
   */
  *misplaced(store: KvStore): Generator<[key: string, home: string | null]> {
    for (const candidate of this.#lone.values()) {
      if (candidate === null) continue;
      const { key, type, suffix } = candidate;
      for (const folder of this.#known.get(type)!) {
        const at = onlyDifference(key, folder + suffix);
        if (at >= folder.length) yield [key, null];
        // Two API servers can have prefixes such as /cluster1 and /cluster2.
        else if (at >= 0 && isAloneInSegment(store, key, at)) yield [key, folder + suffix];
      }
    }
  }
}
