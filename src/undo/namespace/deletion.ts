// Finds the revision to go back to. Kubernetes first marks a namespace as terminating, then deletes
// its objects, and deletes the Namespace object last. So the last revision with all objects is the
// one before the mark, and not the one before the key's deletion. The same search serves any key.

import { isStoredObject } from "../../kubernetes/recognize.ts";
import { fieldsOf, isTerminating } from "../objects/object.ts";
import type { Kv } from "../../remote-store/store.ts";

/** A change of one key. A deletion has the `createRevision` 0. */
export type Version = Pick<Kv, "value" | "modRevision" | "createRevision">;

/** A revision at which the key existed, and its deletion had not begun. */
export interface NamespaceGoal {
  /** Infinity stands for the last revision of the source, which has not seen the deletion. */
  readonly revision: number;
  /** The key at that revision. */
  readonly version: Version;
  /** The same for each earlier deletion in the source, oldest first. */
  readonly earlier: readonly number[];
  /** The revisions of all changes of the key. */
  readonly changes: readonly number[];
}

/** The last value of a key, and the revision that deleted it. */
export interface Deletion {
  readonly kv: Kv;
  readonly revision: number;
}

function isActive(version: Version | undefined): version is Version {
  if (version === undefined || version.createRevision === 0) return false;
  return !isStoredObject(version.value) || !isTerminating(fieldsOf(version.value));
}

/**
 * Chooses the newest deletion in `versions`, which are oldest first. `current` is the key as the
 * cluster has it now, for example after an interrupted undo. Null if the source does not reach back
 * to before a deletion.
 */
export function namespaceGoal(
  versions: readonly Version[],
  current?: Version,
): NamespaceGoal | null {
  const changes = versions.map(({ modRevision }) => modRevision);
  const starts = versions.filter((each, at) => !isActive(each) && isActive(versions[at - 1]));
  const earlier = starts.map(({ modRevision }) => modRevision - 1);
  const last = versions.at(-1);
  if (isActive(last) && last.createRevision !== current?.createRevision) {
    return { revision: Infinity, version: last, earlier, changes };
  }
  const revision = earlier.pop();
  if (revision === undefined) return null;
  const version = versions.findLast(({ modRevision }) => modRevision <= revision)!;
  return { revision, version, earlier, changes };
}
