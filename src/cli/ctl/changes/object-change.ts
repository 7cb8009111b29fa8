// A put of a Kubernetes object, decoded.

import { isDeepStrictEqual } from "node:util";
import { decodeObject, type Tree } from "../../../kubernetes/decode.ts";
import { kubernetesObject } from "../../../kubernetes/recognize.ts";
import type { ByteString } from "../../../remote-store/store.ts";

/** The API server maintains these fields of `metadata` for every writer. */
const BOOKKEEPING: ReadonlySet<string> = new Set([
  "managedFields",
  "generation",
  "resourceVersion",
]);

/** One version of an object. */
export interface ObjectVersion {
  /** The object without the fields that the API server maintains. */
  readonly content: Tree;
  /** The entries of `metadata.managedFields`. Any client can store anything in them. */
  readonly managedFields: readonly Tree[];
}

/** `value` if it has fields; else an empty object. */
export function treeOf(value: unknown): Tree {
  return typeof value === "object" && value !== null ? (value as Tree) : {};
}

/** Null unless `value` is an intact Kubernetes object. */
export function objectVersion(value: ByteString): ObjectVersion | null {
  const object = kubernetesObject(value);
  if (object === null) return null;
  try {
    const tree = decodeObject(object);
    const metadata = treeOf(tree["metadata"]);
    const { managedFields } = metadata;
    const own = Object.entries(metadata).filter(([name]) => !BOOKKEEPING.has(name));
    return {
      content: { ...tree, metadata: Object.fromEntries(own) },
      managedFields: Array.isArray(managedFields) ? managedFields.map(treeOf) : [],
    };
  } catch (error) {
    if (error instanceof SyntaxError || error instanceof RangeError) return null;
    throw error;
  }
}

/** The names of the fields in which two objects differ. */
export function differingNames(before: unknown, after: unknown): string[] {
  const from = treeOf(before);
  const to = treeOf(after);
  const names = new Set([...Object.keys(to), ...Object.keys(from)]);
  return [...names].filter((name) => !isDeepStrictEqual(from[name], to[name]));
}

/** The fields that differ, two levels deep: `spec.replicas`, `status.conditions`, `subsets`. */
export function changedFields(before: Tree, after: Tree): string[] {
  return differingNames(before, after).flatMap((name) => {
    const isList = Array.isArray(before[name]) || Array.isArray(after[name]);
    const inner = isList ? [] : differingNames(before[name], after[name]);
    return inner.length === 0 ? [name] : inner.map((each) => `${name}.${each}`);
  });
}
