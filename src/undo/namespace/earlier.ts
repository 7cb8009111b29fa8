// `helm uninstall` and GitOps tools delete the objects first, and their namespace some time later.
// The other writes of the cluster say nothing about what belongs together. The namespace's own do:
// its deletion began after the last time that somebody created an object in it.

import { isAlwaysManaged } from "../objects/managed.ts";
import { isSameObject, objectOf, ownersOf, type StoredObject } from "../objects/object.ts";
import type { ObjectReader } from "../objects/reader.ts";
import { beforeDeletion, type History } from "../past.ts";
import type { ByteString, KeyRange } from "../../remote-store/store.ts";
import type { UndoNotes } from "../undo-types.ts";
import type { Deletion } from "./deletion.ts";

/** A namespace just before it was marked as terminating. */
export interface EarlierSearch {
  readonly past: History;
  readonly now: ObjectReader;
  /** The keys to search. */
  readonly keys: KeyRange;
  readonly name: ByteString;
  /** The Namespace object and all objects in it. */
  readonly objects: readonly StoredObject[];
  /** The prefixes that have Namespace objects. */
  readonly clusters: readonly ByteString[];
  /** The oldest revision to search. */
  readonly first: number;
}

type DeletedObject = Deletion & { readonly object: StoredObject };

/** True unless a controller has created it, and may have deleted it in the normal course. */
function isByHand(object: StoredObject): boolean {
  const isManaged = isAlwaysManaged(object) || object.resource === "services/endpoints";
  return !isManaged && ownersOf(object).length === 0;
}

/** The newest deletion of each object that is missing in the past, and now. */
async function missingObjects(search: EarlierSearch, created: number): Promise<DeletedObject[]> {
  const { past, now, name, objects, clusters } = search;
  const present = new Set(objects.map(({ kv }) => kv.key));
  const wants = (key: ByteString): boolean =>
    key.includes(`/${name}/`) && !present.has(key) && !key.startsWith(`${now.prefix}events/`);
  const newest = new Map<ByteString, DeletedObject>();
  const first = Math.max(created, search.first);
  for (const { kv, revision } of await past.deletions(search.keys, first, wants)) {
    const object = wants(kv.key) ? objectOf(kv, now.prefix) : null;
    if (object?.namespace !== name || isAlwaysManaged(object)) continue;
    if (object.prefix !== now.prefix && clusters.includes(object.prefix)) continue;
    newest.set(kv.key, { kv, revision, object });
  }
  const missing: DeletedObject[] = [];
  for (const [key, each] of newest) {
    const current = await now.get(key);
    if (current === undefined || !isSameObject(each.object, current)) missing.push(each);
  }
  return missing;
}

/** Those that somebody has deleted, and those that have gone with them or with their dependents. */
function deletedByHand(
  missing: readonly DeletedObject[],
  present: readonly StoredObject[],
): DeletedObject[] {
  const uidOf = ({ fields }: StoredObject) => fields?.metadata?.uid;
  const named = new Set(missing.filter(({ object }) => isByHand(object)));
  // An owner that is deleted in the foreground stays until its dependents are gone.
  const marked = present.filter(({ fields }) => fields?.metadata?.deletionTimestamp);
  const uids = new Set([...marked, ...Array.from(named, ({ object }) => object)].map(uidOf));
  for (let size = -1; size < named.size;) {
    size = named.size;
    for (const each of missing) {
      if (each.object.resource === "replicasets") continue;
      if (!ownersOf(each.object).some(({ uid }) => uids.has(uid))) continue;
      named.add(each);
      uids.add(uidOf(each.object));
    }
  }
  return [...named];
}

/**
 * Names the objects that were deleted before their namespace. Those that belong to its deletion
 * count as left out, with one revision that has them all. Older ones are cautions.
 */
export async function noteEarlierDeletions(search: EarlierSearch, notes: UndoNotes): Promise<void> {
  const { past, objects } = search;
  const created = objects.find(({ namespace }) => namespace === "")!.kv.createRevision;
  const deleted = deletedByHand(await missingObjects(search, created), objects);
  const lastCreation = [...objects, ...deleted.map(({ object }) => object)]
    .filter(isByHand)
    .reduce((last, { kv }) => Math.max(last, kv.createRevision), 0);
  const versions = [];
  for (const each of deleted) versions.push(await beforeDeletion(each, past));
  const recent = versions.filter(({ revision }) => revision >= lastCreation);
  const complete = recent.reduce((least, { revision }) => Math.min(least, revision), Infinity);
  for (const { kv, revision } of versions) {
    if (revision >= lastCreation) {
      const remedy = `To include it, add --to-revision ${complete}`;
      notes.leftOut.push({ kv, reason: `it was deleted before its namespace. ${remedy}` });
    } else {
      notes.cautions.add(
        `${kv.key} was deleted earlier, and does not come back. ` +
          `To get it too, undo its key with --to-revision ${revision} afterwards.`,
      );
    }
  }
  if (search.first > created) {
    notes.cautions.add(`deletions before revision ${search.first} were not searched for.`);
  }
}
