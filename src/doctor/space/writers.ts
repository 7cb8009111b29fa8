// Counts writes by key and by Kubernetes field manager.

import { kubernetesObject, textOf, wireFields } from "../../kubernetes/recognize.ts";
import type { ByteString } from "../../remote-store/store.ts";
import { type Change, directoriesOf } from "./source.ts";

/** The doctor counts the writers of this many revisions. Older writers may have stopped. */
export const WRITERS_REVISIONS = 1000;
/** The levels of a prefix that stands for its keys, such as `/registry/events/shop/`. */
const PREFIX_LEVELS = 3;
/** A key with a smaller share of both writes and bytes is counted with its prefix. */
const OWN_ROW_SHARE = 0.05;
/** Bounds the memory. Further keys are counted with their prefix, and further prefixes together. */
const KEYS_MAX = 10_000;
/** An API server accepts no longer name of a manager. Any client can store a longer one. */
const MANAGER_LENGTH_MAX = 128;
/** Objects are compressed to about a fifth. Hostile ones would cost a thousand times their size. */
const EXPANSION_MAX = 64;
/** The numbers of Kubernetes' protobuf fields. */
const FIELD = { metadata: 1, managedFields: 17, manager: 1, time: 4, seconds: 1 } as const;

/** The puts and deletions of a key, or of the keys with a prefix. */
export interface Writer {
  readonly name: ByteString;
  readonly isPrefix: boolean;
  /** The field manager of a Kubernetes object; else empty. */
  readonly manager: string;
  readonly writes: number;
  readonly bytes: number;
}

/** Finds the busiest keys and prefixes in bounded memory. */
export class Writers {
  readonly #rows = new Map<string, Writer>();
  #writes = 0;

  /** The number of all counted changes. */
  get writes(): number {
    return this.#writes;
  }

  add(change: Pick<Change, "key" | "bytes" | "value">): void {
    const { key: name, bytes } = change;
    let row = { name, isPrefix: false, manager: fieldManager(change.value()), writes: 1, bytes };
    const fits = (max: number): boolean => this.#rows.size < max || this.#rows.has(idOf(row));
    if (!fits(KEYS_MAX)) row = asPrefix(row);
    if (!fits(2 * KEYS_MAX)) row = { ...row, name: "", manager: "" };
    const known = this.#rows.get(idOf(row));
    // A copy, because a part of a string would keep the whole value in memory.
    this.#rows.set(idOf(row), known === undefined ? structuredClone(row) : sum(known, row));
    this.#writes += 1;
  }

  /** The busiest `count` rows of all `parts` together. Each write is in one row. */
  static busiest(parts: readonly Writers[], count: number): Writer[] {
    const all = parts.flatMap((part) => [...part.#rows.values()]);
    const writes = parts.reduce((total, part) => total + part.#writes, 0);
    const rows = [...Map.groupBy(all, idOf).values()].map((same) => same.reduce(sum));
    const bytes = rows.reduce((total, row) => total + row.bytes, 0);
    // A few large writes load a cluster as much as many small ones.
    const share = (row: Writer): number => Math.max(row.writes / writes, row.bytes / bytes);
    const groups = Map.groupBy(rows, (row) =>
      idOf(row.writes > 1 && share(row) >= OWN_ROW_SHARE ? row : asPrefix(row)),
    );
    return [...groups.values()]
      .map((group) => (group.length === 1 ? group[0]! : asPrefix(group.reduce(sum))))
      .sort((a, b) => share(b) - share(a) || b.bytes - a.bytes)
      .slice(0, count);
  }
}

function idOf({ name, isPrefix, manager }: Writer): string {
  return JSON.stringify([name, isPrefix, manager]);
}

function asPrefix(row: Writer): Writer {
  return { ...row, name: directoriesOf(row.name, PREFIX_LEVELS).at(-1) ?? "", isPrefix: true };
}

function sum(a: Writer, b: Writer): Writer {
  return { ...a, writes: a.writes + b.writes, bytes: a.bytes + b.bytes };
}

/**
 * The field manager that changed a Kubernetes object last; empty for any other value. Kubernetes
 * stores whole seconds, so all managers of the last second are named.
 */
export function fieldManager(value: ByteString): string {
  const object = kubernetesObject(value, EXPANSION_MAX * value.length);
  if (object === null) return "";
  try {
    const entries = (object.encoding === "json" ? jsonManagers : protobufManagers)(object.body);
    const newest = Math.max(...entries.map(([, time]) => time));
    const names = entries.filter(([, time]) => time === newest).map(([name]) => name);
    return [...new Set(names)].join(", ").slice(0, MANAGER_LENGTH_MAX);
  } catch {
    // Any client can store a value that only looks like an object.
    return "";
  }
}

function jsonManagers(body: ByteString): [name: string, time: number][] {
  type Parsed = { metadata: { managedFields?: { manager: string; time: string }[] } };
  const { managedFields = [] } = (JSON.parse(body) as Parsed).metadata;
  return managedFields.map(({ manager, time }) => [textOf(manager), Date.parse(time) || 0]);
}

function protobufManagers(body: ByteString): [name: string, time: number][] {
  const all = (message: ByteString | undefined, wanted: number): string[] =>
    [...wireFields(message ?? "")].flatMap(([at, value]) => (at === wanted ? String(value) : []));
  return all(all(body, FIELD.metadata)[0], FIELD.managedFields).map((entry) => [
    textOf(all(entry, FIELD.manager)[0] ?? ""),
    Number(all(all(entry, FIELD.time)[0], FIELD.seconds)[0] ?? 0),
  ]);
}
