// The undo of a namespace's deletion. `applyUndo` writes the plan like any other.
//
// Invariant: only absent keys are written, and only those of this namespace.
// Invariant: a transaction commits only if the namespace has its old UID afterwards, and is not
// terminating.

import type { Bytes, KeyRevision, Store, Write } from "../store.ts";
import { type Change, planChanges, type UndoPlan } from "../undo-plan.ts";
import { NamespaceError } from "./deletion.ts";
import {
  folderRange,
  isSameObject,
  isTerminating,
  ObjectReader,
  type Scan,
  type StoredObject,
} from "./objects.ts";
import { inWriteOrder } from "./order.ts";
import { cautionsOf, serviceConflicts, SERVICES } from "./rules.ts";
import { survey, type Verdicts } from "./survey.ts";

/** The gRPC status FailedPrecondition, which tells `applyUndo` that nothing was written. */
const REFUSED = 9;

/** A namespace in a cluster. */
export interface NamespaceTarget {
  readonly store: Store;
  /** The API server's --etcd-prefix, with a slash at its end. */
  readonly prefix: Bytes;
  readonly name: Bytes;
}

/** A namespace, and the state to bring back. */
export interface NamespaceUndo extends NamespaceTarget {
  /** The keys at `revision`, at which the namespace was complete. */
  readonly past: Scan;
  readonly revision: number;
  readonly signal: AbortSignal;
}

/** A plan, and what the user needs to judge it. */
export interface NamespacePlan {
  readonly plan: UndoPlan;
  readonly verdicts: Verdicts;
  readonly cautions: ReadonlySet<string>;
}

/** The cluster's objects now, and its Namespace object. @throws NamespaceError if terminating. */
export async function currentNamespace({ store, prefix, name }: NamespaceTarget) {
  const revision = await store.revision(prefix);
  const now = new ObjectReader((keys) => store.scan(keys, revision), prefix);
  const current = await now.get(`namespaces/${name}`);
  if (current === undefined || !isTerminating(current.fields)) return { now, current };
  throw new NamespaceError(
    `the namespace ${name} is terminating, so Kubernetes would delete its objects again. ` +
      "Keep the history now with skeinctl snapshot save FILE, wait until the namespace is gone, " +
      "and run this command again, with --from FILE if it has no --from",
  );
}

/** As `currentNamespace`. @throws NamespaceError also if another namespace has the name. */
async function checkedNamespace(undo: NamespaceUndo, namespace: StoredObject) {
  const found = await currentNamespace(undo);
  if (found.current === undefined || isSameObject(namespace, found.current)) return found;
  const finding = found.current.fields === null ? "an encrypted UID" : "another UID";
  throw new NamespaceError(
    `a namespace ${undo.name} exists with ${finding}. If you do not need its contents, delete it ` +
      `with kubectl, and run this command again with --to-revision ${undo.revision}`,
  );
}

/** The user may confirm minutes after the preview, so each transaction repeats its checks. */
function guardedStore(
  undo: NamespaceUndo,
  namespace: StoredObject,
  services: readonly StoredObject[],
): Store {
  const { store } = undo;
  const { key } = namespace.kv;
  const guardOf = async (writes: readonly Write[]): Promise<KeyRevision> => {
    const keys = new Set(writes.map((write) => write.key));
    const { now, current } = await checkedNamespace(undo, namespace);
    if (current === undefined && keys.size > 0 && !keys.has(key)) {
      throw new NamespaceError(`the namespace ${undo.name} was deleted during the undo`);
    }
    const written = services.filter(({ kv }) => keys.has(kv.key));
    const conflict = written.length > 0 && written.map(await serviceConflicts(now)).find(Boolean);
    if (conflict) throw new NamespaceError(`a Service cannot come back any more: ${conflict}`);
    return { key, modRevision: current?.kv.modRevision ?? 0 };
  };
  return {
    revision: (each) => store.revision(each),
    scan: (...args) => store.scan(...args),
    watch: (...args) => store.watch(...args),
    hasLease: (id) => store.hasLease(id),
    statusOf: (error) => (error instanceof NamespaceError ? REFUSED : store.statusOf(error)),
    async txn(expected, writes) {
      for (;;) {
        undo.signal.throwIfAborted();
        const outcome = await store.txn([...expected, await guardOf(writes)], writes);
        // If all keys are still absent, then it is the Namespace object that has changed.
        if (outcome.succeeded || writes.length === 0 || outcome.found.some(Boolean)) return outcome;
      }
    },
  };
}

/**
 * Passes each object that will be created to `preview`, in the order of writing. It writes nothing.
 * @throws NamespaceError, and the errors of the store and of `past`.
 */
export async function planNamespaceUndo(
  undo: NamespaceUndo,
  preview: (change: Change) => void,
): Promise<NamespacePlan> {
  const { prefix, name, revision, signal } = undo;
  const past = new ObjectReader(undo.past, prefix);
  const namespace = await past.get(`namespaces/${name}`);
  if (namespace === undefined || isTerminating(namespace.fields)) {
    const state = namespace === undefined ? "did not exist" : "was already terminating";
    throw new NamespaceError(
      `the namespace ${name} ${state} at revision ${revision}. ` +
        "Without --to-revision and --to-time, the command finds the revision itself",
    );
  }
  const { now } = await checkedNamespace(undo, namespace);
  const verdicts = await survey(namespace, past, now);
  const own = verdicts.get(namespace);
  if (typeof own === "object") {
    const remedy = "Bring that key back first, with skeinctl undo KEY --only-create";
    throw new NamespaceError(
      `the namespace ${name} cannot come back: ${own.lost}. ${remedy} --to-revision ${revision}`,
    );
  }
  const created = [...verdicts.keys()].filter((object) => verdicts.get(object) === "create");
  const cautions = new Set<string>();
  for (const object of created)
    for await (const text of cautionsOf(object, now)) cautions.add(text);
  const changes = inWriteOrder(created).flatMap((group) =>
    group.map(({ kv }, at): Change => {
      return { kind: "create", key: kv.key, past: kv, current: undefined, joinsPrevious: at > 0 };
    }),
  );
  const store = guardedStore(
    undo,
    namespace,
    created.filter(({ resource }) => resource === SERVICES),
  );
  const target = { store, keys: folderRange(prefix), signal, onlyCreates: true };
  return { plan: await planChanges(target, () => changes, preview), verdicts, cautions };
}
