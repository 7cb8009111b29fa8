/** Selects a deleted key. It is loaded on demand, because it brings Kubernetes' schemas. */
import { REGISTRY_PREFIX } from "../../../src/kubernetes/keys.ts";
import { isStoredObject } from "../../../src/kubernetes/recognize.ts";
import { namespaceScope, namespaceSelection } from "../../../src/undo/namespace/objects.ts";
import { objectOf } from "../../../src/undo/objects/object.ts";
import { atRevision, beforeDeletion, clusterHistory } from "../../../src/undo/past.ts";
import type { Scope } from "../../../src/undo/take-back.ts";
import type { Selection } from "../../../src/undo/undo-types.ts";
import { get } from "../api/kv.ts";
import { type ByteString, singleKey } from "../lib/bytes.ts";
import { STORE } from "./gateway-store.ts";

/** What to undo, and which keys a take-back of that has to look at. */
export interface UndoTask {
  readonly selection: Selection;
  readonly scope: Scope;
  /** See `UndoOptions.registryPrefix`. */
  readonly registryPrefix?: ByteString | undefined;
}

/**
 * The key as it was before the deletion at `deletedAt` began. A Namespace comes with its objects.
 */
export async function undeletion(key: ByteString, deletedAt: number): Promise<UndoTask> {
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
