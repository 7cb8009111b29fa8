// The user may confirm minutes after the preview, so each transaction repeats the checks.
//
// Invariant: a transaction commits only if the Namespaces that it compares are as they were
// checked.

import type { ByteString, KeyRevision, Store, Write } from "../../remote-store/store.ts";
import { UndoError, type UndoOptions } from "../undo-types.ts";
import { Cluster } from "./cluster.ts";
import { isSameObject, type Step, type StoredObject, subjectOf } from "./object.ts";
import { ObjectReader } from "./reader.ts";
import { findingsOf } from "./rules.ts";

/** Each comparison takes the place of a write. Further Namespaces are only read just before. */
const COMPARED_NAMESPACES_MAX = 16;

class Guard {
  readonly #options: UndoOptions;
  readonly #preview: Cluster;
  /** In the order of writing. */
  readonly #steps: readonly Step[];
  readonly #positions: ReadonlyMap<ByteString, number>;
  /** The Namespaces that objects are written to, as the preview expects them, by key. */
  readonly namespaces = new Map<ByteString, StoredObject | undefined>();

  constructor(options: UndoOptions, preview: Cluster, steps: readonly Step[]) {
    this.#options = options;
    this.#preview = preview;
    this.#steps = steps;
    this.#positions = new Map(steps.map((step, at) => [subjectOf(step).kv.key, at]));
  }

  /**
   * Returns the comparisons for a transaction. @throws UndoError if a write has an obstacle now.
   */
  async check(writes: readonly Write[]): Promise<KeyRevision[]> {
    const { store, goal } = this.#options;
    const { now, origin } = this.#preview;
    const positions = writes.flatMap(({ key }) => this.#positions.get(key) ?? []);
    if (positions.length === 0) return [];
    const batch = positions.map((at) => this.#steps[at]!);
    const later = this.#steps.slice(positions.at(-1)! + 1);
    const revision = await store.revision(writes[0]!.key);
    const fresh = new ObjectReader((keys) => store.scan(keys, revision), now.prefix);
    const cluster = new Cluster(fresh, origin, [...batch, ...later]);
    const namespaces = new Set<ByteString>();
    for (const step of batch) {
      for await (const { isObstacle, text } of findingsOf(step, cluster, goal === "takeBack")) {
        if (isObstacle) throw changed(subjectOf(step).kv.key, text.split(". ")[0]!);
      }
      const key = step.past && (await cluster.namespaceKeyOf(step.past));
      if (key && !cluster.steps.has(key)) namespaces.add(key);
    }
    const comparisons: KeyRevision[] = [];
    for (const key of namespaces) {
      const found = (await cluster.get(key))!;
      if (!isSameObject(this.namespaces.get(key)!, found)) throw changed(key, "it was made again");
      comparisons.push({ key, modRevision: found.kv.modRevision });
    }
    return comparisons.slice(0, COMPARED_NAMESPACES_MAX);
  }
}

function changed(key: ByteString, reason: string): UndoError {
  return new UndoError(`the cluster has changed since the preview, for ${key}: ${reason}`);
}

/** The store of `options`, whose transactions check the `steps` that `preview` has accepted. */
export async function guardedStore(
  options: UndoOptions,
  preview: Cluster,
  steps: readonly Step[],
): Promise<Store> {
  const { store, signal } = options;
  const guard = new Guard(options, preview, steps);
  for (const { past } of steps) {
    const key = past && (await preview.namespaceKeyOf(past));
    if (key) guard.namespaces.set(key, await preview.get(key));
  }
  const mostComparisons = [...guard.namespaces.keys()]
    .slice(0, COMPARED_NAMESPACES_MAX)
    .map((key) => ({ key, modRevision: 0 }));
  return {
    revision: (key) => store.revision(key),
    scan: (...args) => store.scan(...args),
    watch: (...args) => store.watch(...args),
    syncWatch: async (revision) => store.syncWatch?.(revision),
    history: (...args) => store.history(...args),
    hasLease: (id) => store.hasLease(id),
    // A put follows a transaction that has passed the checks, and was refused for its size.
    put: (...args) => store.put(...args),
    probe: (...args) => store.probe(...args),
    statusOf: (error) => store.statusOf(error),
    async txn(expected, writes) {
      // The planner asks with such a transaction how many operations the server accepts.
      if (writes.length === 0) return store.txn([...expected, ...mostComparisons], writes);
      for (;;) {
        const comparisons = await guard.check(writes).catch((error: Error) => {
          // No transaction was sent, so the outcome is known.
          throw error instanceof UndoError ? error : new UndoError(error.message, { cause: error });
        });
        const outcome = await store.txn([...expected, ...comparisons], writes);
        const isAsExpected = expected.every(
          ({ modRevision }, at) => modRevision === outcome.found[at],
        );
        // If it failed although all keys are as expected, then a Namespace has changed.
        if (outcome.succeeded || !isAsExpected) return outcome;
        if (signal.aborted) throw new UndoError("interrupted");
      }
    },
  };
}
