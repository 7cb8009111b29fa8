// All records in memory, and the indexes of blocking queries.

import type { KeyValue } from "../../../client/index.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { decodeJson } from "./schema.ts";
import { SortedMap } from "./sorted-map.ts";
import { AGENTS, CHECKS, EPOCH, type Key, namePart, NODES, serviceKey } from "./tables.ts";
import { SERVICES, SESSIONS, type Table, tableOf, VALUES } from "./tables.ts";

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

/** What a query can depend on. It names topics by prefix; a key's topic begins with the key. */
export const TOPICS = {
  key: (key: string) => `${key}\0`,
  table: ({ dir }: Table) => `table ${dir}`,
  /** The instances of a service, and their nodes. */
  service: (name: string) => `service ${namePart(name)} `,
  /** The checks of those instances and nodes. */
  health: (name: string) => `health ${namePart(name)} `,
  /** The records of a table that belong to a node. */
  node: (name: string, { dir }: Table) => `node ${namePart(name)} ${dir}`,
} as const;

/** Decodes a key of the cluster. The record is undefined if the value is malformed. */
export function decodeEntry(key: string, kv: KeyValue, seenMs: number): Stored {
  const table = tableOf(key)!;
  const record = decodeRecord(table, key, kv);
  let bytes = ENTRY_BYTES + key.length;
  if (record !== undefined) {
    bytes += kv.value.length * (table === VALUES ? 1 : DECODED_FACTOR);
    for (const link of table.linksOf?.(record, key) ?? []) bytes += SLOT_BYTES + link.length;
  }
  const { createRevision, modRevision, lease } = kv;
  return { key, record, createRevision, modRevision, lease, seenMs, bytes };
}

function decodeRecord(table: Table, key: string, kv: KeyValue): unknown {
  if (table === VALUES) return Buffer.from(kv.value).toString("latin1");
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
  /** Estimated memory of the entries, and of the topics that have changed in this epoch. */
  bytes = 0;
  topicBytes = 0;
  readonly #entries = new SortedMap<Stored>();
  readonly #links = new SortedMap<Stored>();
  /** The revision of the last change of each topic in this epoch. */
  #topics = new SortedMap<number>();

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

  /**
   * The revision of the last change to these topics, or of the start of the epoch if that is later.
   * A process that has not seen all deletions of the epoch starts a new one before it serves.
   *
   * Invariant: at one revision all processes compute the same index, and it never falls.
   */
  indexOf(topics: readonly string[]): number {
    const revisions = topics.flatMap((prefix) => this.#topics.under(prefix));
    return revisions.reduce((a, b) => Math.max(a, b), this.revisionOf(EPOCH.dir));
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
    if (key === EPOCH.dir) [this.#topics, this.topicBytes] = [new SortedMap(), 0];
  }

  /** Records that `entry` was written or removed at `revision`. Returns the topics of the entry. */
  touch(entry: Stored, revision: number): string[] {
    const topics = this.#topicsOf(entry);
    for (const topic of topics) {
      if (this.#topics.get(topic) === undefined) this.topicBytes += SLOT_BYTES + topic.length;
      this.#topics.set(topic, revision);
    }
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

  #topicsOf(entry: Stored): string[] {
    const table = tableOf(entry.key)!;
    // The metadata of a key changes only together with its value.
    if (table === VALUES) return [TOPICS.key(entry.key)];
    if (table === SESSIONS) return [TOPICS.table(table)];
    if (!(isIn(NODES, entry) || isIn(SERVICES, entry) || isIn(CHECKS, entry))) return [];
    const names = new Set(this.instancesOf(entry).map(({ record }) => record.Service));
    const services = Array.from(names, table === CHECKS ? TOPICS.health : TOPICS.service);
    return [TOPICS.table(table), TOPICS.node(entry.record.Node, table), ...services];
  }
}
