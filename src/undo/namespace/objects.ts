// Selects the objects of a namespace, below every prefix. `objects/` decides what becomes of them.

import {
  isSameObject,
  isTerminating,
  keyOf,
  resourceFolder,
  type StoredObject,
} from "../objects/object.ts";
import { checkHeld } from "../objects/plan.ts";
import { ObjectReader } from "../objects/reader.ts";
import { type History, unmarked } from "../past.ts";
import { byKey } from "../../remote-store/scan.ts";
import { type ByteString, type Kv, type Scan, type Store } from "../../remote-store/store.ts";
import type { Scope } from "../take-back.ts";
import { newNotes, type Selection, UndoError, type UndoNotes } from "../undo-types.ts";
import { noteEarlierDeletions } from "./earlier.ts";

export type { Scan };

/** A namespace in a cluster. */
export interface NamespaceTarget {
  readonly store: Store;
  /** The --etcd-prefix of the API server that has the Namespace object, with a slash at its end. */
  readonly prefix: ByteString;
  readonly name: ByteString;
}

/** A namespace, and the state to bring back. */
export interface NamespaceUndo extends NamespaceTarget {
  /** The keys at a revision at which the namespace was complete. */
  readonly past: History;
  /** Set if the user has not named the revision: the oldest one to search for earlier deletions. */
  readonly searchesFrom: number | null;
  /** The user agrees to fill a namespace that was made again. */
  readonly mayFill: boolean;
}

/** The key of the Namespace object. */
export function namespaceKey({
  prefix,
  name,
}: Pick<NamespaceTarget, "prefix" | "name">): ByteString {
  return keyOf(prefix, "namespaces", "", name);
}

/** The cluster's objects at `revision`. */
export function readerAt(
  { store, prefix }: Omit<NamespaceTarget, "name">,
  revision: number,
): ObjectReader {
  return new ObjectReader((keys) => store.scan(keys, revision), prefix);
}

/**
 * The folders that may have objects of the namespace. A prefix without Namespace objects belongs to
 * an aggregated API server. If several clusters share the store, its cluster is `doubtful`.
 */
async function foldersOf(reader: ObjectReader, name: ByteString) {
  const { firsts, clusters, isComplete } = await reader.resources();
  const others = clusters.filter((prefix) => prefix !== reader.prefix);
  const own: ByteString[] = [];
  const doubtful: ByteString[] = [];
  for (const first of firsts.filter(({ prefix }) => !others.includes(prefix))) {
    const isOwn = others.length === 0 || first.prefix.startsWith(reader.prefix);
    (isOwn ? own : doubtful).push(`${resourceFolder(first)}${name}/`);
  }
  return { own, doubtful, isComplete };
}

/** The Namespace object and the objects in `folders`, in ascending order. */
async function objectsIn(
  reader: ObjectReader,
  name: ByteString,
  folders: readonly ByteString[],
): Promise<StoredObject[]> {
  const namespace = await reader.get(namespaceKey({ prefix: reader.prefix, name }));
  const objects = namespace === undefined ? [] : [namespace];
  let bytes = 0;
  for (const folder of folders) {
    for await (const object of reader.list(folder)) {
      objects.push(object);
      checkHeld((bytes += object.kv.value.length));
    }
  }
  return objects.sort((a, b) => byKey(a.kv, b.kv));
}

/** The keys of a namespace at any revision. */
export async function namespaceScope(target: NamespaceTarget): Promise<Scope> {
  const now = readerAt(target, await target.store.revision(target.prefix));
  return {
    keys: (await now.resources()).permitted,
    container: namespaceKey(target),
    async *scan(revision) {
      const reader = readerAt(target, revision);
      const { own } = await foldersOf(reader, target.name);
      for (const { kv } of await objectsIn(reader, target.name, own)) yield kv;
    },
  };
}

/** @throws UndoError unless the past has the active namespace, and it may be written to now. */
async function checkNamespace(
  undo: NamespaceUndo,
  past: ObjectReader,
  now: ObjectReader,
  notes: UndoNotes,
): Promise<void> {
  const { name } = undo;
  const before = await past.get(namespaceKey(undo));
  if (before === undefined || isTerminating(before.fields)) {
    const state = before === undefined ? "did not exist" : "was already terminating";
    throw new UndoError(
      `the namespace ${name} ${state} at revision ${undo.past.revision}. ` +
        "Without --to-revision and --to-time, the command finds the revision itself",
    );
  }
  const current = await now.get(namespaceKey(undo));
  if (current !== undefined && isTerminating(current.fields)) {
    notes.cautions.add(
      `the namespace ${name} is terminating; the lines with "waits for" name the finalizers. ` +
        "Keep the history now with skeinctl snapshot save FILE. When the namespace is gone, run " +
        "this command again, with --from FILE if it has no --from. " +
        "Or cancel the deletion with --force.",
    );
  } else if (current !== undefined && !isSameObject(before, current) && !undo.mayFill) {
    const finding = current.fields === null ? "an encrypted UID" : "another UID";
    throw new UndoError(
      `a namespace ${name} exists with ${finding}, so it was made again. ` +
        "To add the objects that it lacks, add --only-create",
    );
  }
}

/** Selects the deleted objects of a namespace. @throws UndoError, and the errors of the sources. */
export async function namespaceSelection(undo: NamespaceUndo): Promise<Selection> {
  const { store, prefix, name, past, searchesFrom } = undo;
  const notes = newNotes();
  const reader = new ObjectReader(past.scan, prefix);
  const now = readerAt(undo, await store.revision(prefix));
  await checkNamespace(undo, reader, now, notes);
  const { own, doubtful, isComplete } = await foldersOf(reader, name);
  if (!isComplete) notes.cautions.add(`objects outside of ${prefix} could not be searched for.`);
  for (const { kv, namespace } of await objectsIn(reader, name, doubtful)) {
    if (namespace === "" || (await now.get(kv.key)) !== undefined) continue;
    const reason = "its prefix may belong to another cluster in this store. Undo it by its key";
    notes.leftOut.push({ kv, reason });
  }
  const objects = await objectsIn(reader, name, own);
  const wanted: Kv[] = [];
  for (const { kv } of objects)
    wanted.push(searchesFrom === null ? kv : await unmarked(kv, past, prefix));
  const { clusters, permitted: keys } = await reader.resources();
  if (searchesFrom !== null) {
    const search = { past, now, keys, name, objects, clusters, first: searchesFrom };
    await noteEarlierDeletions(search, notes);
  }
  return {
    keys,
    past: () => wanted,
    async *current(revision) {
      for (const { kv } of await objectsIn(readerAt(undo, revision), name, own)) yield kv;
    },
    goal: "undelete",
    surroundings: past.scan,
    isForeign: past.isForeign,
    notes,
  };
}
