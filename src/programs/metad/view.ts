// What one caller sees at one path.

import type { Mirror } from "./mirror.ts";
import { Access, type Charge, directoryOf, type Rule, storedRules, type Visible } from "./rules.ts";
import { parsePath, type Path, type Tree } from "./tree.ts";

const SELF = "self";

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

/** Evaluates `query` on the current state. */
export function viewOf(mirror: Mirror, { group, address, path }: Query, charge: Charge): View {
  const { data, control } = mirror;
  const checks: (() => boolean)[] = [() => mirror.data !== data || mirror.control !== control];
  const track = (root: Tree, at: Path): Tree | undefined => {
    const revision = root.find(at)?.revision;
    checks.push(() => root.find(at)?.revision !== revision);
    return root.find(at);
  };
  const mayHaveChanged = (): boolean => checks.some((check) => check());
  const mapping = track(control, ["mapping", group, address]);
  const rules = rulesOf(track(control, ["rule", group, address]), mapping);
  if (rules === undefined) return { value: undefined, mayHaveChanged };
  const access = new Access(rules, charge);
  const read = (at: Path): Visible | undefined => track(data, at) && access.read(data, at);
  if (path[0] === SELF) {
    const value = mapping && resolve(mapping, path.slice(1), read, charge);
    return {
      value: value ?? (mapping && path.length === 1 ? new Map() : undefined),
      mayHaveChanged,
    };
  }
  if (path.length > 0) return { value: read(path), mayHaveChanged };
  const root = new Map(read([]) as Map<string, Visible> | undefined);
  root.delete(SELF);
  if (mapping !== undefined) root.set(SELF, resolve(mapping, [], read, charge) ?? new Map());
  return { value: root, mayHaveChanged };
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
function resolve(
  mapping: Tree,
  path: Path,
  read: (path: Path) => Visible | undefined,
  charge: Charge,
): Visible | undefined {
  if (mapping.children === undefined) {
    return isLink(mapping.value!) ? read([...parsePath(mapping.value!), ...path]) : undefined;
  }
  if (path.length === 0)
    return directoryOf(mapping, charge, (child) => resolve(child, [], read, charge));
  const child = mapping.children.get(path[0]!);
  return child && resolve(child, path.slice(1), read, charge);
}
