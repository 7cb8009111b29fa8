// What one caller sees at one path.

import type { Sliced } from "../../base/sliced.ts";
import { Access, type Charge, type Rule, storedRules, type Visible } from "./rules.ts";
import { onSnapshot, parsePath, type Path, type Tree, type Trees } from "./tree.ts";

/** The first name of the paths that a caller's mapping resolves. */
export const SELF = "self";

/** A request of the metadata API. */
export interface Query {
  readonly group: string;
  /** The caller's IP address, in canonical form. */
  readonly address: string;
  readonly path: Path;
}

/** The result of a query. */
export interface View {
  /** Undefined if the path is missing or forbidden. A caller cannot tell these apart. */
  readonly value: Visible | undefined;
  /** False as long as no key that `value` depends on has changed. Cheaper than a new view. */
  readonly mayHaveChanged: () => boolean;
}

/** A node that a view has read, with its revision then; undefined if it was missing. */
type Dependency = readonly [tree: keyof Trees, path: Path, revision: number | undefined];

/** Evaluates `query` on the state that `live` has at the first step. */
export function* viewOf(live: Trees, query: Query, charge: Charge): Sliced<View> {
  const { data, control } = live;
  const dependencies: Dependency[] = [];
  const value = yield* onSnapshot(live, (trees) => evaluate(trees, query, charge, dependencies));
  const mayHaveChanged = (): boolean =>
    live.data !== data ||
    live.control !== control ||
    dependencies.some(([tree, path, revision]) => live[tree].find(path)?.revision !== revision);
  return { value, mayHaveChanged };
}

function* evaluate(
  trees: Trees,
  { group, address, path }: Query,
  charge: Charge,
  dependencies: Dependency[],
): Sliced<Visible | undefined> {
  const track = (tree: keyof Trees, at: Path): Tree | undefined => {
    const node = trees[tree].find(at);
    dependencies.push([tree, at, node?.revision]);
    return node;
  };
  const mapping = track("control", ["mapping", group, address]);
  const rules = rulesOf(track("control", ["rule", group, address]), mapping);
  if (rules === undefined) return undefined;
  const access = new Access(rules, charge);
  const read = (at: Path): Sliced<Visible | undefined> => {
    track("data", at);
    return access.read(trees.data, at);
  };
  if (path[0] === SELF) {
    const value = mapping && (yield* resolve(mapping, path.slice(1), read, access));
    return value ?? (mapping && path.length === 1 ? new Map() : undefined);
  }
  if (path.length > 0) return yield* read(path);
  const root = ((yield* read([])) ?? new Map()) as Map<string, Visible>;
  root.delete(SELF);
  if (mapping === undefined) return root;
  return root.set(SELF, (yield* resolve(mapping, [], read, access)) ?? new Map());
}

/** A caller without rules may read the targets of its mapping. */
function rulesOf(stored: Tree | undefined, mapping: Tree | undefined): Rule[] | undefined {
  if (stored?.value !== undefined) return storedRules(stored.value);
  return mapping && [...mapping.values()].filter(isLink).map((path) => ({ path, mode: 1 }));
}

/** An empty value, written past the management API, must not grant the root. */
function isLink(value: string): boolean {
  return value.startsWith("/");
}

/** Follows `path` through a mapping, and on into the data that a link names. */
function* resolve(
  mapping: Tree,
  path: Path,
  read: (path: Path) => Sliced<Visible | undefined>,
  access: Access,
): Sliced<Visible | undefined> {
  if (mapping.children === undefined) {
    if (!isLink(mapping.value!)) return undefined;
    return yield* read([...parsePath(mapping.value!), ...path]);
  }
  if (path.length === 0)
    return yield* access.directoryOf(mapping, (child) => resolve(child, [], read, access));
  const child = mapping.children.get(path[0]!);
  return child && (yield* resolve(child, path.slice(1), read, access));
}
