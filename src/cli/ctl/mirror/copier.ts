import { EtcdError, ops } from "../../../client/index.ts";
import type { Client, KeyValue, Op } from "../../../client/index.ts";

/**
 * Maximum bytes of keys and values per transaction, below the 1.5 MiB request limit. A larger pair
 * is sent alone.
 */
const TXN_BYTES = 1024 * 1024;

/** The source, destination and key mapping of a mirror. */
export interface MirrorPlan {
  readonly from: Client;
  readonly to: Client;
  readonly prefix: Uint8Array;
  /** Replaces `prefix` in the keys of the copies. */
  readonly newPrefix: Uint8Array;
  /** Maximum operations per transaction. */
  readonly txnOpsMax: number;
  /** Reports that the destination cannot be reached, and pauses before the next attempt. */
  readonly awaitDestination: (error: EtcdError) => Promise<void>;
}

/** Copies the keys with some prefix to another cluster, and then all their changes. */
export class Copier {
  /** Number of keys that were written or deleted in the other cluster. */
  total = 0;
  readonly #plan: MirrorPlan;
  /** The operations of the next transaction. */
  #operations: Op[] = [];
  #bytes = 0;
  /** The revision of the source whose changes are being copied; 0 during the first copy. */
  revision = 0;

  constructor(plan: MirrorPlan) {
    this.#plan = plan;
  }

  /** Copies all present keys. @returns their revision. Rejects with EtcdError. */
  async copyAll(): Promise<number> {
    const { from, prefix } = this.#plan;
    const scan = from.kv.scan(prefix, { prefix: true });
    for await (const kv of scan) await this.#put(kv);
    await this.#commit();
    return scan.revision;
  }

  /** Counts the destination's keys with the new prefix. Rejects with EtcdError. */
  countDestination(): Promise<number> {
    return this.#plan.to.kv.count(this.#plan.newPrefix);
  }

  /** Copies all changes from `startRevision` on, in order. Only ends with an EtcdError. */
  async follow(startRevision: number): Promise<void> {
    const { from, prefix } = this.#plan;
    this.revision = startRevision;
    for await (const { events } of from.watch(prefix, { prefix: true, startRevision })) {
      for (const { type, kv } of events) {
        if (kv.modRevision !== this.revision) await this.#commit();
        this.revision = kv.modRevision;
        await (type === "put" ? this.#put(kv) : this.#delete(kv));
      }
      await this.#commit();
    }
  }

  #keyOf({ key }: KeyValue): Uint8Array {
    const { prefix, newPrefix } = this.#plan;
    return Buffer.concat([newPrefix, key.subarray(prefix.length)]);
  }

  #put(kv: KeyValue): Promise<void> {
    const key = this.#keyOf(kv);
    return this.#add(ops.put(key, kv.value), key.length + kv.value.length);
  }

  #delete(kv: KeyValue): Promise<void> {
    const key = this.#keyOf(kv);
    return this.#add(ops.delete(key), key.length);
  }

  async #add(operation: Op, bytes: number): Promise<void> {
    const { txnOpsMax } = this.#plan;
    const isFull = this.#operations.length >= txnOpsMax || this.#bytes + bytes > TXN_BYTES;
    if (isFull) await this.#commit();
    this.#operations.push(operation);
    this.#bytes += bytes;
  }

  async #commit(): Promise<void> {
    const success = this.#operations;
    if (success.length === 0) return;
    this.#operations = [];
    this.#bytes = 0;
    await this.#send(success);
    this.total += success.length;
  }

  /**
   * Waits for a destination that is down, because a new mirror would miss the deletions of that
   * time. A write in doubt is not repeated: its first attempt could overwrite later changes.
   */
  async #send(success: readonly Op[]): Promise<void> {
    for (;;) {
      try {
        await this.#plan.to.kv.runTxn({ success });
        return;
      } catch (error) {
        if (this.revision === 0 || !isUnsent(error)) throw error;
        await this.#plan.awaitDestination(error);
      }
    }
  }
}

function isUnsent(error: unknown): error is EtcdError {
  if (!(error instanceof EtcdError) || error.mayHaveApplied) return false;
  return error.code === "Unavailable" || error.code === "DeadlineExceeded";
}
