// A change that is computed from the state in memory, and becomes one transaction of the cluster.

import { isDeepStrictEqual } from "node:util";
import { byteBuffer } from "../../../base/text.ts";
import { compare, type Op, ops, prefixEnd, type TxnParts } from "../../../client/index.ts";
import { HttpError } from "../../../edge/http/exchange.ts";
import { type ConsulState, RECORD_BYTES_MAX, type Stored } from "./state.ts";
import { clusterKey, HISTORY_MARK, type Key, type Prefixes, tableOf, VALUES } from "./tables.ts";

/** Stands for the revision that the plan's transaction will get. */
export const PENDING = -1;
/** Leaves room for one more repair below the cluster's default `--max-txn-ops` of 128. */
const ROOMY_OPS_MAX = 80;

/** A permission on a relative key, or on all keys with that prefix. */
export interface Need {
  readonly action: "get" | "put" | "delete";
  readonly key: string;
  readonly prefix?: boolean;
}

/**
 * Collects reads and writes. Reads see the plan's own writes.
 *
 * Invariant: the transaction succeeds only if no key that `get` has read has changed since.
 */
export class WritePlan {
  /** The state without the plan's writes. Reads from it are not guarded. */
  readonly state: ConsulState;
  readonly nowMs: number;
  /** The end of the last outage, or the last time that the cluster had no space for a renewal. */
  readonly reachableSinceMs: number;
  /** What the caller must be allowed. `put` and `delete` add the permissions of their records. */
  readonly needs: Need[] = [];
  /** The new entries; undefined for a deletion. */
  readonly writes = new Map<string, Stored | undefined>();
  /** Set for a caller that may not read. A skipped write would confirm its guess of a value. */
  writesUnchangedKeys = false;
  readonly #guards = new Set<string>();
  readonly #guardedTrees = new Set<string>();
  readonly #deletedTrees: string[] = [];
  #hasPut = false;

  constructor(state: ConsulState, nowMs: number, reachableSinceMs: number) {
    this.state = state;
    this.nowMs = nowMs;
    this.reachableSinceMs = reachableSinceMs;
  }

  get hasRoom(): boolean {
    const size = Math.max(this.#guards.size, this.writes.size);
    return size < ROOMY_OPS_MAX && this.#deletedTrees.length === 0;
  }

  get<T>(key: Key<T>): Stored<T> | undefined {
    this.#guards.add(key);
    return this.peek(key);
  }

  /** Like `get`, without a guard. */
  peek<T>(key: Key<T>): Stored<T> | undefined {
    if (this.writes.has(key)) return this.writes.get(key) as Stored<T> | undefined;
    return this.#deletedTrees.some((tree) => key.startsWith(tree))
      ? undefined
      : this.state.get(key);
  }

  /** Makes the transaction fail if a key under `prefix` has been created or updated. */
  guardTree(prefix: string): void {
    this.#guardedTrees.add(prefix);
  }

  /** Writes a record unless it is unchanged. Missing fields are zero. @throws HttpError */
  put<T>(key: Key<T>, fields: NoInfer<Partial<T>>, lease = 0n): void {
    const record = tableOf(key)!.decode(fields, "the record") as T;
    if (Buffer.byteLength(JSON.stringify(record)) > RECORD_BYTES_MAX) {
      throw new HttpError(413, `The record is larger than ${RECORD_BYTES_MAX} bytes`);
    }
    const before = this.get(key);
    this.#need(key, before?.record);
    this.#need(key, record);
    if (before?.lease === lease && isDeepStrictEqual(before.record, record)) return;
    this.write(key, record, lease);
  }

  delete(key: string): void {
    this.#need(key, this.get(key)?.record);
    this.write(key, undefined);
  }

  /** Writes or deletes a record, without a guard or a permission. */
  write<T>(key: Key<T>, record: T | undefined, lease = 0n): void {
    if (record !== undefined) {
      const createRevision = this.peek(key)?.createRevision ?? PENDING;
      const seenMs = this.nowMs;
      this.#hasPut = true;
      this.writes.set(key, {
        key,
        record,
        createRevision,
        modRevision: PENDING,
        lease,
        seenMs,
        bytes: 0,
      });
    } else if (this.state.revisionOf(key) === 0) this.writes.delete(key);
    else this.writes.set(key, undefined);
  }

  deleteTree(prefix: string): void {
    for (const key of this.writes.keys()) if (key.startsWith(prefix)) this.writes.delete(key);
    this.#deletedTrees.push(prefix);
  }

  /** The transaction; null if the plan changes nothing. Call it before the state changes. */
  toTxn(prefixes: Prefixes): TxnParts | null {
    const { state } = this;
    const isEmpty =
      this.writes.size === 0 && !this.#deletedTrees.some((tree) => state.hasUnder(tree));
    if (isEmpty && !this.#hasPut) return null;
    const full = (key: string): Buffer => clusterKey(prefixes, key);
    // Revisions mean nothing in another history, which has another mark.
    const mark = JSON.stringify(state.get(HISTORY_MARK.dir)?.record ?? null);
    const conditions = [compare.value(full(HISTORY_MARK.dir), "=", mark)];
    for (const key of this.#guards) {
      conditions.push(compare.modRevision(full(key), "=", state.revisionOf(key)));
    }
    for (const tree of this.#guardedTrees) {
      const isOld = compare.modRevision(full(tree), "<", state.revision + 1);
      conditions.push(compare.withRange(isOld, prefixEnd(full(tree))));
    }
    const success = Array.from(this.writes, ([key, entry]) => this.#opOf(full(key), entry));
    // A key that the plan has created and deleted again still gets an index of its own.
    if (isEmpty) success.push(ops.put(full("state/filler"), ""));
    // A transaction must not delete and put one key, so the deleted ranges leave those keys out.
    for (const tree of this.#deletedTrees) {
      let from = tree;
      for (const key of [...this.writes.keys()].filter((each) => each.startsWith(tree)).sort()) {
        if (from < key) success.push(ops.delete(full(from), { rangeEnd: full(key) }));
        from = `${key}\0`;
      }
      success.push(ops.delete(full(from), { rangeEnd: prefixEnd(full(tree)) }));
    }
    return { compare: conditions, success };
  }

  #opOf(target: Buffer, entry: Stored | undefined): Op {
    if (entry === undefined) return ops.delete(target);
    const { key, record, lease } = entry;
    if (tableOf(key) !== VALUES) return ops.put(target, JSON.stringify(record), { lease });
    // The end of a session must fit into one request, however large the values of its locks are.
    if (record === this.state.get(key)?.record) return ops.put(target, "", { ignoreValue: true });
    return ops.put(target, byteBuffer(record as string));
  }

  #need(key: string, record: unknown): void {
    const right = record === undefined ? undefined : tableOf(key)!.rightOf?.(record);
    if (right !== undefined) this.needs.push({ action: "put", key: right });
  }
}
