/** Selects deleted keys. It is loaded on demand, because it brings Kubernetes' schemas. */
import { REGISTRY_PREFIX } from "../../../src/kubernetes/keys.ts";
import { isStoredObject } from "../../../src/kubernetes/recognize.ts";
import { namespaceScope, namespaceSelection } from "../../../src/undo/namespace/objects.ts";
import { objectOf } from "../../../src/undo/objects/object.ts";
import { atRevision, beforeDeletion, clusterHistory } from "../../../src/undo/past.ts";
import type { Scope } from "../../../src/undo/take-back.ts";
import type { Selection } from "../../../src/undo/undo-types.ts";
import { get, type Kv } from "../api/kv.ts";
import { type ByteString, type KeyRange, singleKey } from "../lib/bytes.ts";
import { STORE } from "./gateway-store.ts";

/** What to undo, and which keys a take-back of that has to look at. */
export interface UndoTask {
  readonly selection: Selection;
  readonly scope: Scope;
  /** See `UndoOptions.registryPrefix`. */
  readonly registryPrefix?: ByteString | undefined;
}

/** The keys in `within` that the revision `deletedAt` deleted, and no others. */
export async function undeletion(within: KeyRange, deletedAt: number): Promise<UndoTask> {
  const deleted = new Set<ByteString>();
  await STORE.history(within, deletedAt, deletedAt, ({ key, isDeletion }) => {
    if (isDeletion) deleted.add(key);
  });
  // None are found after a compaction, which the next read reports.
  const [first = within.start, ...others] = [...deleted].sort();
  if (others.length === 0) return undeletionOfKey(first, deletedAt);
  const keys = { start: first, end: singleKey(others.at(-1)!).end };
  const before = clusterHistory(STORE, deletedAt - 1);
  async function* past(): AsyncGenerator<Kv> {
    for await (const kv of before.scan(keys)) if (deleted.has(kv.key)) yield kv;
  }
  return {
    selection: { ...atRevision(keys, before), past, goal: "undelete" },
    scope: { keys, scan: (at) => STORE.scan(keys, at) },
  };
}

/**
 * The key as it was before the deletion at `deletedAt` began. A Namespace comes with its objects.
 */
async function undeletionOfKey(key: ByteString, deletedAt: number): Promise<UndoTask> {
  const deletion = { kv: (await get(key, deletedAt - 1))!, revision: deletedAt };
  const { kv, revision } = await beforeDeletion(deletion, clusterHistory(STORE, deletedAt));
  const past = clusterHistory(STORE, revision);
  const object = isStoredObject(kv.value) ? objectOf(kv, REGISTRY_PREFIX) : null;
  // The mark of an encrypted Namespace cannot be seen, so the revision with its objects is unknown.
  if (object?.resource === "namespaces" && object.fields !== null) {
    const { prefix, name } = object;
    const undo = { store: STORE, prefix, name, past, searchesFrom: 1, mayFill: false };
    return {
      selection: await namespaceSelection(undo),
      scope: await namespaceScope(undo),
      registryPrefix: prefix,
    };
  }
  const keys = singleKey(key);
  return {
    selection: { ...atRevision(keys, past), goal: "undelete" },
    scope: { keys, scan: (at) => STORE.scan(keys, at) },
  };
}
