import type { ByteString } from "../../remote-store/store.ts";
import { keyOf, type Step, type StoredObject, subjectOf } from "./object.ts";
import type { ObjectReader } from "./reader.ts";

/** What does not change while an undo runs. */
export interface Origin {
  /** The cluster at the time that the undo goes back to. It is empty if that is not known. */
  readonly past: ObjectReader;
  /** See `Selection.isForeign`. */
  readonly isForeign: boolean;
  /** Remembers the results of `Cluster.homeOf`, by the object's prefix. */
  readonly homes: Map<ByteString, Promise<ByteString | null>>;
}

/** The cluster as it will be after the planned steps. All checks ask this one view. */
export class Cluster {
  /** The cluster as it is, without the steps. */
  readonly now: ObjectReader;
  readonly origin: Origin;
  /** The planned steps, by key. The planner removes those that it leaves out. */
  readonly steps: Map<ByteString, Step>;
  readonly #answers = new Map<string, Promise<unknown>>();

  constructor(now: ObjectReader, origin: Origin, steps: readonly Step[]) {
    this.now = now;
    this.origin = origin;
    this.steps = new Map(steps.map((step) => [subjectOf(step).kv.key, step]));
  }

  /** Calls `read` once for each `question`. Its result must not depend on `steps`. */
  once<T>(question: string, read: () => Promise<T>): Promise<T> {
    if (!this.#answers.has(question)) this.#answers.set(question, read());
    return this.#answers.get(question) as Promise<T>;
  }

  /** The object with this key. */
  async get(key: ByteString): Promise<StoredObject | undefined> {
    const step = this.steps.get(key);
    return step === undefined ? this.once(`get ${key}`, () => this.now.get(key)) : step.past;
  }

  /** The objects below a folder, in no order. */
  async *list(folder: ByteString): AsyncGenerator<StoredObject> {
    for await (const object of this.now.list(folder)) {
      if (!this.steps.has(object.kv.key)) yield object;
    }
    for (const [key, { past }] of this.steps) if (past && key.startsWith(folder)) yield past;
  }

  /**
   * The prefix with the Namespaces, definitions and Services that `object` depends on. That is not
   * its own prefix if an aggregated API server has stored it. Null if it is not known.
   */
  homeOf({ prefix }: StoredObject): Promise<ByteString | null> {
    const { homes } = this.origin;
    if (!homes.has(prefix)) homes.set(prefix, this.#findHome(prefix));
    return homes.get(prefix)!;
  }

  /**
   * The key of the Namespace that `object` is in; null if it has none, or its home is not known.
   */
  async namespaceKeyOf(object: StoredObject): Promise<ByteString | null> {
    const home = object.namespace === "" ? null : await this.homeOf(object);
    return home && keyOf(home, "namespaces", "", object.namespace);
  }

  async #findHome(prefix: ByteString): Promise<ByteString | null> {
    for (const each of new Set([prefix, this.now.prefix])) {
      if ((await this.now.isCluster(each)) || (await this.origin.past.isCluster(each))) return each;
    }
    const { clusters } = await this.now.resources();
    return clusters.length === 1 ? clusters[0]! : null;
  }
}

/** What a rule has to say about a step. */
export interface Finding {
  /** True if it speaks against the write. Otherwise the text is a caution. */
  readonly isObstacle: boolean;
  /** See `LeftOut.reason` and `UndoNotes.cautions`. */
  readonly text: string;
}

/** The findings of one rule. The planner stops reading at the first obstacle. */
export type Findings = AsyncGenerator<Finding, void>;

/** Evidence against a write. */
export function obstacle(text: string): Finding {
  return { isObstacle: true, text };
}

/** A doubt or a consequence, which the preview shows. */
export function caution(text: string): Finding {
  return { isObstacle: false, text };
}
