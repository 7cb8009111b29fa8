// Finds the field manager that has written one version of a Kubernetes object.
//
// `managedFields` says who owns each field, and not who wrote last. But a revision is one request,
// and the API server records a request that sets a field in two ways:
//
// 1. The writer's entry is created, or gets the current time. That time has whole seconds, and the
//    entry of `kubectl scale` has none.
// 2. The writer becomes the owner of each field to which it has given a new value.
//
// A request that only removes fields leaves neither trace. Nor does the start of a deletion, the
// binding of a Pod, or a write to etcd that bypasses the API server.

import { isDeepStrictEqual } from "node:util";
import type { Tree } from "../../../kubernetes/decode.ts";
import { differingNames, type ObjectVersion, treeOf } from "./object-change.ts";

/** The API server's time limit for a request. An older entry is from an earlier write. */
const REQUEST_MS_MAX = 60_000;

function timeOf(entry: Tree): number {
  return typeof entry["time"] === "string" ? Date.parse(entry["time"]) : NaN;
}

/**
 * Returns the identity of an entry of `managedFields`. A manager has one entry for each operation
 * and subresource, and for each API version that it updates.
 */
function idOf({ manager, operation, subresource, apiVersion }: Tree): string {
  const parts = [manager, operation, subresource, operation === "Apply" ? "" : apiVersion];
  return JSON.stringify(parts.map((part) => (typeof part === "string" ? part : "")));
}

/** Returns a scalar as JSON text, or else undefined. Protobuf's integers arrive as bigints. */
function scalarText(value: unknown): string | undefined {
  if (typeof value === "object") return undefined;
  return typeof value === "bigint" ? String(value) : JSON.stringify(value);
}

/** True if a name in FieldsV1, such as `k:{"type":"Ready"}` or `v:"a"`, selects this list item. */
function selects(name: string, item: unknown): boolean {
  if (name.startsWith("v:")) return name.slice(2) === scalarText(item);
  if (!name.startsWith("k:")) return false;
  const keys = Object.entries(treeOf(JSON.parse(name.slice(2))));
  return keys.every(([key, value]) => scalarText(treeOf(item)[key]) === scalarText(value));
}

/**
 * True if the FieldsV1 set `owned` has every value that `after` adds to `before` or changes in it.
 * If `owned` is undefined, the set is empty. If it is `{}`, the set has the whole value.
 */
function covers(owned: unknown, before: unknown, after: unknown): boolean {
  if (after === undefined || isDeepStrictEqual(before, after)) return true;
  const set = treeOf(owned);
  const names = Object.keys(set);
  if (owned !== undefined && names.length === 0) return true;
  if (Array.isArray(after)) {
    const earlier: unknown[] = Array.isArray(before) ? before : [];
    return after.every((item) => {
      if (earlier.some((each) => isDeepStrictEqual(each, item))) return true;
      const name = names.find((each) => selects(each, item));
      if (name === undefined) return false;
      const previous = earlier.find((each) => selects(name, each));
      return covers(set[name], previous, item);
    });
  }
  const fields = treeOf(after);
  if (fields !== after) return false;
  return differingNames(before, after).every((name) =>
    covers(set[`f:${name}`], treeOf(before)[name], fields[name]),
  );
}

function ownersOfNewValues(before: ObjectVersion, after: ObjectVersion): Tree[] {
  const isOwner = (owned: unknown): boolean => covers(owned, before.content, after.content);
  try {
    if (isOwner(undefined)) return [];
    return after.managedFields.filter(
      ({ fieldsV1 }) => Object.keys(treeOf(fieldsV1)).length > 0 && isOwner(fieldsV1),
    );
  } catch (error) {
    // The name of a list item is not JSON, or the object is nested too deeply.
    if (error instanceof SyntaxError || error instanceof RangeError) return [];
    throw error;
  }
}

function soleManager(entries: readonly Tree[]): string | null {
  const [name, ...others] = new Set(entries.map(({ manager }) => manager));
  return others.length === 0 && typeof name === "string" && name !== "" ? name : null;
}

/**
 * Finds the field manager that made each put. One instance serves all keys of a cluster's history,
 * and must get the puts in the order of their revisions.
 */
export class FieldManagers {
  /** The latest time at which the API server is known to have updated an object. */
  #nowMs = -Infinity;

  /**
   * Returns the manager that wrote `after`, or null if the entries do not point to a single
   * manager. `before` is the previous version, or null for a new object.
   */
  managerOf(before: ObjectVersion | null, after: ObjectVersion): string | null {
    if (before === null) return this.#ifRecent(after.managedFields);
    const timesMs = new Map(before.managedFields.map((entry) => [idOf(entry), timeOf(entry)]));
    const laterMs = (entry: Tree): number => timeOf(entry) - (timesMs.get(idOf(entry)) ?? NaN);
    // If the time of an entry went back, a client has restored an older version of the object.
    if (after.managedFields.some((entry) => laterMs(entry) < 0)) return null;
    for (const entry of after.managedFields) {
      if (laterMs(entry) > 0) this.#nowMs = Math.max(this.#nowMs, timeOf(entry));
    }
    const renewed = after.managedFields.filter(
      (entry) => !timesMs.has(idOf(entry)) || laterMs(entry) > 0,
    );
    return this.#ifRecent(renewed) ?? this.#ifRecent(ownersOfNewValues(before, after));
  }

  #ifRecent(entries: readonly Tree[]): string | null {
    const isOld = entries.some((entry) => timeOf(entry) < this.#nowMs - REQUEST_MS_MAX);
    return isOld ? null : soleManager(entries);
  }
}
