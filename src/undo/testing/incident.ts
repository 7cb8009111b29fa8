/** A small Kubernetes cluster in memory, and the ways to undo what has happened to it. */
import assert from "node:assert/strict";
import { namespaceSelection } from "../namespace/objects.ts";
import { atRevision, clusterHistory } from "../past.ts";
import { folderRange, oneKey } from "../../remote-store/store.ts";
import { applyUndo, type UndoResult } from "../undo-apply.ts";
import { planUndo, type UndoPlan } from "../undo-plan.ts";
import type { Selection, UndoOptions } from "../undo-types.ts";
import { MemoryStore, type Values } from "./memory-store.ts";
import { json } from "../../kubernetes/testing/objects.ts";

export const PREFIX = "/k/";
/** The name is also a segment of the keys of all Services. */
export const NAMESPACE = "namespaces/specs";

/** Adds the prefix to each path that does not begin with a slash. */
export function below(values: Values): Values {
  const keyOf = (path: string): string => (path.startsWith("/") ? path : PREFIX + path);
  return Object.fromEntries(Object.entries(values).map(([path, value]) => [keyOf(path), value]));
}

/**
 * Revision 1 has `past` and the namespace `specs`. Revision 2 deletes `past`, and 3 writes `now`.
 */
export function deleted(past: Values, now: Values = {}): MemoryStore {
  const namespaces = { "namespaces/default": json("default"), [NAMESPACE]: json("n") };
  const gone = Object.fromEntries(Object.keys(past).map((path) => [path, null]));
  return new MemoryStore(below({ ...namespaces, ...past }), below(gone), below(now));
}

export function planOf(
  store: MemoryStore,
  selection: Selection,
  options: Partial<UndoOptions> = {},
): Promise<UndoPlan> {
  const { signal } = new AbortController();
  const awaitControllers = () => Promise.resolve();
  const all = { ...selection, store, signal, awaitControllers, registryPrefix: PREFIX, ...options };
  return planUndo(all, () => {});
}

/** The namespace `specs` at `revision`. */
export function byNamespace(store: MemoryStore, revision = 1, mayFill = false): Promise<Selection> {
  const past = clusterHistory(store, revision);
  return namespaceSelection({
    store,
    prefix: PREFIX,
    name: "specs",
    past,
    searchesFrom: 1,
    mayFill,
  });
}

/** One key, or a folder, at revision 1. */
export function byKeys(store: MemoryStore, key: string): Selection {
  return atRevision(key.endsWith("/") ? folderRange(key) : oneKey(key), clusterHistory(store, 1));
}

export function apply(plan: UndoPlan): Promise<UndoResult> {
  const ignore = (): void => {};
  return applyUndo(plan, {
    onStart: ignore,
    onProgress: ignore,
    onSkip: ignore,
    confirmSplit: assert.fail,
  });
}

/** What the plan does with `key`, followed by all cautions. */
export async function verdictOf(plan: UndoPlan, key: string): Promise<string> {
  const { leftOut, existing, managed, cautions } = plan.notes;
  const counted = (counts: ReadonlyMap<string, number>) =>
    [...counts.keys()].some((resource) => key.includes(`/${resource}/`));
  let verdict = leftOut.find(({ kv }) => kv.key === key)?.reason;
  for await (const change of plan.changes()) if (change.key === key) verdict = change.kind;
  verdict ??= (counted(managed) && "managed") || (counted(existing) && "exists") || "nothing";
  return [verdict, ...cautions].join(" | ");
}
