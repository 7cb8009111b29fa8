// Access rules. Of the rules for a path and its ancestors, the one with the highest priority
// decides. Rules are compared name by name: an exact name beats `*`, and both beat the end of the
// rule. For `/clusters/a/env`, the order is:
//
//   /clusters/a/env, /clusters/a, /clusters/*/env, /clusters/*, /clusters, /
//
// Invariant: a path that no rule covers is forbidden.

import type { Sliced } from "../../base/sliced.ts";
import { parsePath, type Path, type Tree } from "./tree.ts";

/** A rule as it is stored, and as the management API shows it. Mode 0 forbids; 1 allows reads. */
export interface Rule {
  readonly path: string;
  readonly mode: 0 | 1;
}

/** A value, or a directory that is not empty. */
export type Visible = string | Map<string, Visible>;

/** Counts the bytes of a result while it is built. Throws if there is no memory for them. */
export type Charge = (bytes: number) => void;

/** The memory of a directory in a result, and of each entry. Names and values are the mirror's. */
const DIRECTORY_BYTES = 200;
const ENTRY_BYTES = 64;
/** The memory of each name of a directory that is being listed. */
const NAME_BYTES = 8;
/** Nodes times the rules that apply to them, in one step: about half a millisecond. */
const STEP_WORK = 1000;

interface Pattern {
  readonly path: Path;
  readonly allows: boolean;
}

/** The rules in parsed JSON; null unless all are valid. */
export function checkRules(json: unknown): Rule[] | null {
  if (!Array.isArray(json)) return null;
  const rules: Rule[] = [];
  for (const each of json) {
    const { path, mode } = (each ?? {}) as Record<string, unknown>;
    if (typeof path !== "string" || !path.startsWith("/")) return null;
    if (mode !== 0 && mode !== 1) return null;
    rules.push({ path, mode });
  }
  return rules;
}

/** The rules in a stored value. An invalid value has none, so it forbids everything. */
export function storedRules(text: string): Rule[] {
  try {
    return checkRules(JSON.parse(text)) ?? [];
  } catch {
    return [];
  }
}

/** What one caller may read. */
export class Access {
  /** Highest priority first. */
  readonly #patterns: readonly Pattern[];
  readonly #charge: Charge;
  #work = 0;

  constructor(rules: readonly Rule[], charge: Charge = () => {}) {
    this.#charge = charge;
    const patterns = rules.map(({ path, mode }) => ({ path: parsePath(path), allows: mode === 1 }));
    this.#patterns = patterns.sort(byPriority);
  }

  /** The readable part of the node at `path`; undefined if there is none. */
  *read(root: Tree, path: Path): Sliced<Visible | undefined> {
    const node = root.find(path);
    this.#work += this.#patterns.length;
    return node && (yield* this.#visible(node, path.reduce(matching, this.#patterns), path.length));
  }

  /** The results of `read` for the children of `node`, sorted; undefined if there are none. */
  *directoryOf(
    node: Tree,
    read: (child: Tree, name: string) => Sliced<Visible | undefined>,
  ): Sliced<Visible | undefined> {
    const children = node.children!;
    const entries = new Map<string, Visible>();
    this.#charge(NAME_BYTES * children.size);
    for (const name of [...children.keys()].sort()) {
      const value = yield* read(children.get(name)!, name);
      if (value !== undefined) {
        this.#charge(ENTRY_BYTES + (entries.size === 0 ? DIRECTORY_BYTES : 0));
        entries.set(name, value);
      }
      if (++this.#work < STEP_WORK) continue;
      this.#work = 0;
      yield;
    }
    this.#charge(-NAME_BYTES * children.size);
    return entries.size === 0 ? undefined : entries;
  }

  *#visible(node: Tree, patterns: readonly Pattern[], depth: number): Sliced<Visible | undefined> {
    if (!patterns.some(({ allows }) => allows)) return undefined;
    if (node.children === undefined) {
      return patterns.find(({ path }) => path.length <= depth)?.allows ? node.value : undefined;
    }
    return yield* this.directoryOf(node, (child, name) => {
      this.#work += patterns.length;
      return this.#visible(child, matching(patterns, name, depth), depth + 1);
    });
  }
}

/** Of two rules for the same path, the one that forbids comes first. */
function byPriority(a: Pattern, b: Pattern): number {
  const rank = (name: string | undefined): number =>
    name === undefined ? 0 : name === "*" ? 1 : 2;
  for (let at = 0; at < Math.max(a.path.length, b.path.length); at++) {
    const order = rank(b.path[at]) - rank(a.path[at]);
    if (order !== 0) return order;
  }
  return Number(a.allows) - Number(b.allows);
}

/** The patterns that still apply below the child `name` of a node at `depth`. */
function matching(patterns: readonly Pattern[], name: string, depth: number): readonly Pattern[] {
  // A pattern that has ended covers all below, so those of lower priority never decide.
  const count = patterns.findIndex(({ path }) => depth >= path.length) + 1 || patterns.length;
  return patterns
    .slice(0, count)
    .filter(({ path }) => depth >= path.length || ["*", name].includes(path[depth]!));
}
