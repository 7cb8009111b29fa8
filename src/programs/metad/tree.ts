import type { Sliced } from "../../base/sliced.ts";

/** Bounds the recursion over a tree. Deeper keys are ignored, and cannot be written. */
export const DEPTH_MAX = 100;

/** The names on the way from a root to a node. */
export type Path = readonly string[];

/** The names in `text`, such as `/a/b`. Empty names are dropped; `..` has no special meaning. */
export function parsePath(text: string): Path {
  return text.split("/").filter((name) => name !== "");
}

/** A node of keys that are split at their slashes. A node with children hides its own value. */
export class Tree {
  value: string | undefined;
  /** Invariant: undefined or not empty, and every child has a value or children. */
  children: Map<string, Tree> | undefined;
  /** The revision of the last change at or below this node. */
  revision = 0;
  /** True if an alias needs `children` as they are, so that `set` must copy them first. */
  isShared = false;

  /** A node with the same children. It sees later changes to them, unless `isShared` is set. */
  alias(isShared = false): Tree {
    return Object.assign(new Tree(), this, { isShared });
  }

  /** The node at `path`, if there is one. */
  find(path: Path): Tree | undefined {
    return path.reduce<Tree | undefined>((node, name) => node?.children?.get(name), this);
  }

  /** Sets the value at `path`, or removes it if `value` is undefined. */
  set(path: Path, value: string | undefined, revision: number): void {
    this.revision = Math.max(this.revision, revision);
    const [name, ...rest] = path;
    if (name === undefined) {
      this.value = value;
      return;
    }
    const children = this.#ownChildren();
    const child = children.get(name) ?? new Tree();
    child.set(rest, value, revision);
    if (child.value === undefined && child.children === undefined) children.delete(name);
    else children.set(name, child);
    this.children = children.size === 0 ? undefined : children;
  }

  #ownChildren(): Map<string, Tree> {
    if (!this.isShared) return this.children ?? new Map();
    this.isShared = false;
    return new Map(Array.from(this.children ?? [], ([name, child]) => [name, child.alias(true)]));
  }

  /** All values at or below this node. */
  *values(): Generator<string> {
    if (this.children === undefined && this.value !== undefined) yield this.value;
    for (const child of this.children?.values() ?? []) yield* child.values();
  }
}

/** The metadata, and the mappings and rules. */
export interface Trees {
  readonly data: Tree;
  readonly control: Tree;
}

/** Runs `read` on the trees as they are at its first step, although they change between steps. */
export function* onSnapshot<T>(live: Trees, read: (snapshot: Trees) => Sliced<T>): Sliced<T> {
  const { data, control } = live;
  const steps = read({ data: data.alias(), control: control.alias() });
  const first = steps.next();
  // Most reads take one step, and must not cause copies.
  if (first.done === true) return first.value;
  data.isShared = control.isShared = true;
  yield;
  return yield* steps;
}
