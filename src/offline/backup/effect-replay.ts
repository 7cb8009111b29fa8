import { inOneGo } from "../../base/sliced.ts";
import { BackupError } from "../../programs/backup/target.ts";
import { decodeEffectData, type Effect } from "../../proto/gen/skeinpb.ts";
import type { LogRequest } from "../../proto/log-request.ts";
import type { LeaseEntries } from "../../state/apply/lease-entries.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";

/**
 * Applies the effects that a sharded cluster has sent, in place of their entries
 * (docs/design/backup.md#change-stream), and those that were made from a watch
 * (docs/design/backup.md#backing-up-etcd).
 *
 * Invariant: no part of an effect is applied before its entry, because a backup may end between
 * two parts.
 */
export class EffectReplay {
  /** The last granted TTL that a watch has recorded for each lease, in seconds. */
  readonly ttls = new Map<bigint, number>();
  readonly #store: KvStore;
  readonly #lastRevision: number;
  /** By log index: all parts so far of each effect in the current batch. */
  #parts = new Map<number, Effect[]>();

  /** An effect can have many revisions. Those after `lastRevision` are left out. */
  constructor(store: KvStore, lastRevision: number) {
    this.#store = store;
    this.#lastRevision = lastRevision;
  }

  /** Call it before the entries of each stored batch. @throws BackupError */
  beginBatch(effects: readonly Effect[]): void {
    const earlier = this.#parts;
    this.#parts = new Map();
    for (const effect of effects) {
      const { index, part } = effect;
      // A stream that was continued has sent its unfinished effect again from the start.
      const parts = part === 0 ? [] : earlier.get(index);
      if (parts?.length !== part) throw new BackupError(`entry ${index} lacks some of its changes`);
      parts.push(effect);
      this.#parts.set(index, parts);
    }
  }

  /** Applies one revision of a watch. @throws BackupError */
  applyRevision(main: number): void {
    const parts = this.#parts.get(main);
    if (parts === undefined) throw new BackupError(`revision ${main} lacks its changes`);
    for (const { data } of parts) {
      const { changes, leases } = decodeEffectData(data, 0, data.length);
      for (const { sub, isTombstone, value } of changes)
        this.#store.importChange({ main, sub, isTombstone }, value);
      for (const { lease, ttl } of leases) this.ttls.set(lease, ttl);
    }
  }

  /** Returns false if the applier must apply the request of the entry `index`. */
  apply(index: number, request: LogRequest, leases: LeaseEntries): boolean {
    const parts = this.#parts.get(index);
    if (parts === undefined) return request.case === "shardEntry";
    for (const { data } of parts) {
      const { changes, ended } = decodeEffectData(data, 0, data.length);
      for (const { revision: main, sub, isTombstone, value } of changes) {
        if (main <= this.#lastRevision) this.#store.importChange({ main, sub, isTombstone }, value);
      }
      // The changes have already deleted the keys of these leases.
      for (const { lease, revision } of ended) {
        if (revision <= this.#lastRevision) inOneGo(leases.revokeInSteps(lease));
      }
    }
    return true;
  }
}
