// All records in memory, and the indexes of blocking queries.

import { byteText } from "../../../base/text.ts";
import type { KeyValue } from "../../../client/index.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { type HandoverRecord, OWN_SERVICE } from "./records.ts";
import { decodeJson } from "./schema.ts";
import { SortedMap } from "./sorted-map.ts";
import { AGENTS, CHECKS, FLOOR, type Key, namePart, NODES, serviceKey } from "./tables.ts";
import { rightOf, RIGHTS, SERVICES, SESSIONS, type Table, tableOf, VALUES } from "./tables.ts";

/** The JSON of one record. It has room for Consul's 64 metadata pairs of the largest size. */
export const RECORD_BYTES_MAX = 64 * 1024;
/** Estimated memory of an entry, and of a link or topic, without their texts. */
const ENTRY_BYTES = 256;
const SLOT_BYTES = 96;
/** A decoded record takes about this many times the size of its JSON. */
const DECODED_FACTOR = 2;

/** A key of the cluster with its decoded value. */
export interface Stored<T = unknown> {
  readonly key: Key<T>;
  readonly record: T;
  readonly createRevision: number;
  readonly modRevision: number;
  readonly lease: bigint;
  /** When this process saw the write. A period that is measured from here never ends early. */
  readonly seenMs: number;
  /** Its estimated memory. */
  readonly bytes: number;
}

/** True if `entry` belongs to `table`. */
export function isIn<T>(table: Table<T>, entry: Stored): entry is Stored<T> {
  return entry.key.startsWith(table.dir);
}

/**
 * What a query can depend on. It names topics by prefix. A key's topic begins with the key. Every
 * other topic ends with a space and the permission that is needed to learn of its changes.
 */
export const TOPICS = {
  key: (key: string) => `${key}\0`,
  table: ({ dir }: Table) => `table ${dir}`,
  /** The instances of a service, and their nodes. */
  service: (name: string) => `service ${RIGHTS.service(name)}`,
  allServices: "service ",
  /** The checks of those instances and nodes. */
  health: (name: string) => `health ${RIGHTS.service(name)}`,
  /** The records of a table that belong to a node. */
  node: (name: string, { dir }: Table) => `node ${namePart(name)} ${dir}`,
} as const;

/** The last change of a topic. */
export interface TopicChange {
  readonly topic: string;
  readonly revision: number;
  /** True if no record shows this change. */
  readonly isRemoval: boolean;
}

/** The highest revision of the changes that a caller may see, but at least `floor`. */
export function visibleIndex(
  changes: readonly TopicChange[],
  floor: number,
  mayRead: (key: string) => boolean,
): number {
  const rightFor = (topic: string): string =>
    topic.startsWith(VALUES.dir) ? topic.slice(0, -1) : topic.slice(topic.lastIndexOf(" ") + 1);
  return changes.reduce(
    (index, { topic, revision }) =>
      revision > index && mayRead(rightFor(topic)) ? revision : index,
    floor,
  );
}

/** The estimated memory of an entry whose value has `valueBytes` in the cluster. */
export function entryBytes(key: string, record: unknown, valueBytes: number): number {
  const table = tableOf(key)!;
  let bytes = ENTRY_BYTES + key.length;
  if (record === undefined) return bytes;
  for (const link of table.linksOf?.(record, key) ?? []) bytes += SLOT_BYTES + link.length;
  return bytes + valueBytes * (table === VALUES ? 1 : DECODED_FACTOR);
}

/** Decodes a key of the cluster. The record is undefined if the value is malformed. */
export function decodeEntry(key: string, kv: KeyValue, seenMs: number): Stored {
  const record = decodeRecord(tableOf(key)!, key, kv);
  const bytes = entryBytes(key, record, kv.value.length);
  const { createRevision, modRevision, lease } = kv;
  return { key, record, createRevision, modRevision, lease, seenMs, bytes };
}

function decodeRecord(table: Table, key: string, kv: KeyValue): unknown {
  if (table === VALUES) return byteText(kv.value);
  if (kv.value.length > RECORD_BYTES_MAX || (table === AGENTS && kv.lease === 0n)) return undefined;
  try {
    const record = decodeJson(table.decode, kv.text());
    return (table.keyOf?.(record) ?? key) === key ? record : undefined;
  } catch (error) {
    if (error instanceof HttpError) return undefined;
    throw error;
  }
}

/** The records at one revision. A malformed record counts as absent. Entries never change. */
export class ConsulState {
  /** The state has all writes up to this revision. The records of the registry may differ. */
  revision = 0;
  /** The lowest index. Changes up to this revision are forgotten. */
  floor = 0;
  /** Estimated memory of the entries, and of the topics that have changed since the floor. */
  bytes = 0;
  topicBytes = 0;
  readonly #entries = new SortedMap<Stored>();
  readonly #links = new SortedMap<Stored>();
  #topics = new SortedMap<TopicChange>();

  get<T>(key: Key<T>): Stored<T> | undefined {
    const entry = this.#entries.get(key);
    return entry?.record === undefined ? undefined : (entry as Stored<T>);
  }

  /** Like `get`, as a list. */
  only<T>(key: Key<T>): Stored<T>[] {
    const entry = this.get(key);
    return entry === undefined ? [] : [entry];
  }

  /** The entries whose keys begin with `prefix`, in order. */
  under<T>(prefix: Key<T>): Stored<T>[] {
    return this.#entries.under(prefix).filter(({ record }) => record !== undefined) as Stored<T>[];
  }

  hasUnder(prefix: string): boolean {
    return this.#entries.hasUnder(prefix);
  }

  /** The entries for a prefix from `LINKS`, in order. */
  linked<T>(prefix: Key<T>): Stored<T>[] {
    return this.#links.under(prefix) as Stored<T>[];
  }

  /** The revision of the last write of a key, even a malformed one; 0 if the key does not exist. */
  revisionOf(key: string): number {
    return this.#entries.get(key)?.modRevision ?? 0;
  }

  /** The changes since the floor of the topics with these prefixes; see `visibleIndex`. */
  changesOf(topics: readonly string[]): TopicChange[] {
    // `flatMap` copies long arrays far more slowly.
    return ([] as TopicChange[]).concat(...topics.map((prefix) => this.#topics.under(prefix)));
  }

  /** The changes that an agent cannot learn by reading all records. */
  *removals(): Generator<HandoverRecord["Removals"][number]> {
    for (const { topic, revision, isRemoval } of this.#topics.under(""))
      if (isRemoval) yield { Topic: topic, Revision: revision };
  }

  /** Takes over the `removals` of another state. Lowers no index. */
  addRemovals(removals: Iterable<HandoverRecord["Removals"][number]>): void {
    for (const { Topic, Revision } of removals)
      this.#note({ topic: Topic, revision: Revision, isRemoval: true });
  }

  /** Replaces or deletes the entry of `key`. */
  set(key: string, entry: Stored | undefined): void {
    const linksOf = (each?: Stored): string[] =>
      each?.record === undefined ? [] : (tableOf(key)!.linksOf?.(each.record, key) ?? []);
    const before = this.#entries.get(key);
    this.bytes += (entry?.bytes ?? 0) - (before?.bytes ?? 0);
    for (const link of linksOf(before)) this.#links.delete(link);
    for (const link of linksOf(entry)) this.#links.set(link, entry!);
    if (entry === undefined) this.#entries.delete(key);
    else this.#entries.set(key, entry);
    if (key !== FLOOR.dir) return;
    this.floor = this.revisionOf(key);
    this.#topics = new SortedMap();
    this.topicBytes = 0;
  }

  /** Records that `entry` was written or removed at `revision`. Returns the topics of the entry. */
  touch(entry: Stored, revision: number): string[] {
    const topics = this.#topicsOf(entry);
    const isRemoval = this.get(entry.key) !== entry;
    for (const topic of topics) this.#note({ topic, revision, isRemoval });
    return topics;
  }

  /** The instances whose address or health depends on `entry`. */
  instancesOf(entry: Stored) {
    if (isIn(SERVICES, entry)) return [entry];
    if (isIn(CHECKS, entry) && entry.record.ServiceID !== "") {
      return this.only(serviceKey(entry.record.Node, entry.record.ServiceID));
    }
    const isOfNode = isIn(CHECKS, entry) || isIn(NODES, entry) || isIn(AGENTS, entry);
    return isOfNode ? this.under(serviceKey(entry.record.Node)) : [];
  }

  #note(change: TopicChange): void {
    const last = this.#topics.get(change.topic);
    if (change.revision <= this.floor || change.revision < (last?.revision ?? 0)) return;
    if (last === undefined) this.topicBytes += SLOT_BYTES + change.topic.length;
    this.#topics.set(change.topic, change);
  }

  #topicsOf(entry: Stored): string[] {
    const table = tableOf(entry.key)!;
    // The metadata of a key changes only together with its value.
    if (table === VALUES) return [TOPICS.key(entry.key)];
    const right = rightOf(entry);
    const ofTable = `${TOPICS.table(table)} ${right}`;
    if (table === SESSIONS) return [ofTable];
    if (!(isIn(NODES, entry) || isIn(SERVICES, entry) || isIn(CHECKS, entry))) return [];
    const names = new Set(this.instancesOf(entry).map(({ record }) => record.Service));
    const services = Array.from(names, table === CHECKS ? TOPICS.health : TOPICS.service);
    const topics = [`${TOPICS.node(entry.record.Node, table)} ${right}`, ...services];
    // The list of services has the agents' own service anyway, so a new agent does not change it.
    const isAgent =
      isIn(SERVICES, entry) &&
      entry.record.Service === OWN_SERVICE &&
      entry.record.Tags.length === 0;
    return isAgent ? topics : [ofTable, ...topics];
  }
}
