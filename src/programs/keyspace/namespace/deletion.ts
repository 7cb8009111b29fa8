// Finds the revision to go back to. Kubernetes first marks a namespace as terminating, then deletes
// its objects, and deletes the Namespace object last. So the last revision with all objects is the
// one before the mark, and not the one before the key's deletion.

import type { Kv } from "../store.ts";
import { fieldsOf, isTerminating } from "./objects.ts";
import { parseKubernetesKey } from "../kubernetes-keys.ts";

/** Why a namespace is not brought back. The message says what to do. */
export class NamespaceError extends Error {
  override readonly name = "NamespaceError";
}

/** A change of the Namespace object. A deletion has an empty value. */
export type Version = Pick<Kv, "value" | "modRevision" | "createRevision">;

/** A revision at which the namespace was complete. */
export interface NamespaceGoal {
  /** Infinity stands for the last revision of the source, which has not seen the deletion. */
  readonly revision: number;
  /** The same for each earlier deletion in the source, oldest first. */
  readonly earlier: readonly number[];
}

function isActive(version: Version | undefined): version is Version {
  return version !== undefined && version.value !== "" && !isTerminating(fieldsOf(version.value));
}

/**
 * Chooses the newest deletion in `versions`, which are oldest first. `current` is the Namespace
 * object that the cluster has now, for example after an interrupted undo. Null if the source does
 * not reach back to before a deletion. @throws NamespaceError if the versions are encrypted.
 */
export function namespaceGoal(
  versions: readonly Version[],
  current?: Version,
): NamespaceGoal | null {
  const starts = versions.filter((each, at) => !isActive(each) && isActive(versions[at - 1]));
  const earlier = starts.map(({ modRevision }) => modRevision - 1);
  const last = versions.at(-1);
  if (isActive(last) && last.createRevision !== current?.createRevision) {
    return { revision: Infinity, earlier };
  }
  const revision = earlier.pop();
  if (revision === undefined) return null;
  const before = versions.findLast(({ modRevision }) => modRevision <= revision)!;
  if (fieldsOf(before.value) !== null) return { revision, earlier };
  throw new NamespaceError(
    "the Namespace object is encrypted, so the beginning of its deletion cannot be seen. It " +
      `changed at the revisions ${versions.map(({ modRevision }) => modRevision).join(", ")}. ` +
      "Add --to-revision with the revision before the first change that belongs to the deletion",
  );
}

/** How far to look for objects that went just before their namespace: about one uninstall. */
export const LOOK_BACK_REVISIONS = 500;
/** Kubernetes deletes these all the time, although they have no owner. */
const SHORT_LIVED = ["events", "leases", "services/endpoints"];

/** The last value of a key, and the revision that deleted it. */
export interface Deletion {
  readonly kv: Kv;
  readonly revision: number;
}

/**
 * `helm uninstall` and `kubectl delete -f` may delete objects before their namespace. Returns those
 * `deletions` in the namespace that no controller has caused, each with a revision before it.
 */
export function deletedByHand(
  deletions: readonly Deletion[],
  prefix: string,
  name: string,
): { key: string; before: number }[] {
  return deletions.flatMap(({ kv, revision }) => {
    const parts = parseKubernetesKey(kv.key, prefix);
    if (parts?.namespace !== name || SHORT_LIVED.includes(parts.resource)) return [];
    const fields = fieldsOf(kv.value);
    if (fields?.metadata?.ownerReferences?.length) return [];
    return { key: kv.key, before: (isTerminating(fields) ? kv.modRevision : revision) - 1 };
  });
}
