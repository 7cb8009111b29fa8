// The responses of one Watch call that are in memory, but that its connection has not taken yet.
// They let a slow client survive a compaction, and let a replay arrive in etcd's batches.

import { Queue } from "../../base/queue.ts";
import { joinBytes } from "../../base/span.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";
import { PartsSource, SMALL_REPLY_BYTES } from "../../rpc/parts.ts";
import type { CallId, ReplySink } from "../../rpc/rpc.ts";
import { GRPC_JS_EVENT_BYTES_MAX, resumesAfterHeader } from "../../rpc/watch-headers.ts";
import type { KvStore } from "../../state/mvcc/store/store.ts";
import type { HeldEvents } from "../../state/mvcc/watch/watcher.ts";
import type { WatchResponses } from "./responses.ts";
import type { StreamWatcher } from "./stream-watcher.ts";

/** Revisions in one response of a watcher that is catching up, at most: etcd's number. */
const BATCH_REVISIONS_MAX = 1000;
/** The fraction of the account for one such response: 64 MiB with the largest budget. */
const BATCH_FRACTION = 1 / 8;
/** Events are kept for a client that is behind while the account is at most this full. */
const UNREAD_FRACTION = 1 / 4;
/** The same for a batch whose client is waiting. It is higher, so stalled clients cut no batch. */
const AWAITED_FRACTION = 1 / 2;
/** The memory of a byte array and its place in a response, besides the bytes. */
const PART_BYTES = 350;
/** Messages up to this size are copied to a connection even while memory is short. */
export const ALWAYS_COPIED_BYTES = 8 * 1024;

/** What the backlogs of all streams share. */
export interface BacklogContext {
  readonly store: Pick<KvStore, "currentRevision">;
  readonly sink: ReplySink;
  readonly responses: WatchResponses;
  readonly memory: MemoryAccount;
  /** A response of this size is split, if the client asked for fragments. */
  readonly fragmentBytes: number;
}

/** The events for the next response of a watcher that is catching up. */
interface Batch {
  readonly parts: Uint8Array[];
  bytes: number;
  revisions: number;
  lastRevision: number;
}

/** Invariant: all its bytes are charged to the call, until the front end has taken them. */
export class WatchBacklog {
  /** If true, batches are small, and their header names their last event. */
  readonly isForGrpcJs: boolean;
  readonly #context: BacklogContext;
  readonly #callId: CallId;
  readonly #onQueued: (watcher: StreamWatcher, lastRevision: number) => void;
  readonly #responses = new Queue<readonly Uint8Array[]>();
  readonly #batches = new Map<StreamWatcher, Batch>();
  /** The watcher and the header's revision of each queued response with events. */
  readonly #headers = new WeakMap<object, { watcher: StreamWatcher; revision: number }>();
  /** True while the front end reads a response from a source. */
  #isPulled = false;

  /** `onQueued` is called for each response with events, with the revision of the last one. */
  constructor(
    context: BacklogContext,
    callId: CallId,
    onQueued: (watcher: StreamWatcher, lastRevision: number) => void,
  ) {
    this.isForGrpcJs = resumesAfterHeader(context.sink, callId);
    this.#context = context;
    this.#callId = callId;
    this.#onQueued = onQueued;
  }

  /** The number of complete responses. */
  get size(): number {
    return this.#responses.size;
  }

  /** For each watcher with queued events, the revision of its oldest response. */
  oldestRevisions(): ReadonlyMap<StreamWatcher, number> {
    const oldest = new Map<StreamWatcher, number>();
    for (let at = this.size - 1; at >= 0; at -= 1) {
      const header = this.#headers.get(this.#responses.at(at)!);
      if (header !== undefined) oldest.set(header.watcher, header.revision);
    }
    return oldest;
  }

  hasBatch(watcher: StreamWatcher): boolean {
    return this.#batches.has(watcher);
  }

  /** Queues an encoded response, even beyond the memory limit. */
  push(parts: readonly Uint8Array[]): void {
    this.#context.memory.takeFor(this.#callId, costOf(parts));
    this.#responses.push(parts);
  }

  /** Queues an encoded response, or returns false if the account is full. */
  tryPush(response: Uint8Array): boolean {
    if (!this.#context.memory.tryTakeFor(this.#callId, costOf([response]))) return false;
    this.#responses.push([response]);
    return true;
  }

  /** Queues one response for each revision, or returns false if memory is short. */
  tryAddLive(watcher: StreamWatcher, { bytes, revisions }: HeldEvents): boolean {
    if (!this.#hasRoom(bytes.length, UNREAD_FRACTION)) return false;
    let start = 0;
    for (const { revision, end } of revisions) {
      this.#pushEvents(watcher, revision, [bytes.slice(start, end)]);
      this.#onQueued(watcher, revision);
      start = end;
    }
    return true;
  }

  /**
   * Adds history to the watcher's batch, and queues the batch when it is full. Returns false if
   * memory is short. `isAwaited` says that the client has read all earlier responses.
   */
  tryAddHistory(watcher: StreamWatcher, held: HeldEvents, isAwaited: boolean): boolean {
    const { memory, store } = this.#context;
    const { bytes, revisions } = held;
    if (!this.#hasRoom(bytes.length, isAwaited ? AWAITED_FRACTION : UNREAD_FRACTION)) return false;
    const batchBytes = (this.#batches.get(watcher)?.bytes ?? 0) + bytes.length;
    if (batchBytes > memory.capBytes * BATCH_FRACTION) this.endBatch(watcher);
    const bytesMax = this.isForGrpcJs ? GRPC_JS_EVENT_BYTES_MAX : Infinity;
    for (let at = 0; at < revisions.length;) {
      const start = revisions[at - 1]?.end ?? 0;
      const batch = this.#batches.get(watcher) ?? newBatch();
      // An empty batch takes one revision of any size, because revisions are never split.
      const fits = (count: number): boolean =>
        batch.revisions + count === 1 ||
        (batch.revisions + count <= BATCH_REVISIONS_MAX &&
          batch.bytes + revisions[at + count - 1]!.end - start <= bytesMax);
      let count = 0;
      while (at + count < revisions.length && fits(count + 1)) count += 1;
      if (count === 0) {
        this.endBatch(watcher, store.currentRevision);
        continue;
      }
      this.#batches.set(watcher, batch);
      const last = revisions[at + count - 1]!;
      const part = bytes.slice(start, last.end);
      memory.takeFor(this.#callId, costOf([part]));
      batch.parts.push(part);
      batch.bytes += part.length;
      batch.revisions += count;
      batch.lastRevision = last.revision;
      at += count;
    }
    return true;
  }

  /**
   * Queues the watcher's batch, if it has one. Without `headerRevision` the batch is shorter than
   * etcd's. Its header then names its last event, because some clients resume after the header.
   */
  endBatch(watcher: StreamWatcher, headerRevision?: number): void {
    const batch = this.dropBatch(watcher);
    if (batch === undefined) return;
    const revision = this.isForGrpcJs ? batch.lastRevision : (headerRevision ?? batch.lastRevision);
    this.#pushEvents(watcher, revision, batch.parts);
    this.#onQueued(watcher, batch.lastRevision);
  }

  dropBatch(watcher: StreamWatcher): Batch | undefined {
    const batch = this.#batches.get(watcher);
    if (batch !== undefined) this.#release(batch.parts);
    this.#batches.delete(watcher);
    return batch;
  }

  /** Sends complete responses. Returns false if the stream must now wait for `writable`. */
  send(): boolean {
    const { sink } = this.#context;
    while (!this.#isPulled && this.size > 0) {
      const parts = this.#responses.shift()!;
      const bytes = lengthOf(parts);
      const isShort = sink.isUnderMemoryPressure(this.#callId);
      if (bytes > (isShort ? ALWAYS_COPIED_BYTES : SMALL_REPLY_BYTES)) {
        this.#sendPulled(parts);
        return false;
      }
      this.#release(parts);
      if (!sink.send(this.#callId, joinBytes(parts), 0, bytes)) return false;
    }
    return !this.#isPulled;
  }

  /** Ends all batches, and removes and returns all responses. */
  takeAll(): Uint8Array[] {
    for (const watcher of this.#batches.keys()) this.endBatch(watcher);
    const all = Array.from({ length: this.size }, (_, at) => joinBytes(this.#responses.at(at)!));
    this.clear();
    return all;
  }

  clear(): void {
    for (const watcher of this.#batches.keys()) this.dropBatch(watcher);
    while (this.size > 0) this.#release(this.#responses.shift()!);
  }

  #sendPulled(parts: readonly Uint8Array[]): void {
    this.#isPulled = true;
    const source = new PartsSource(parts, () => {
      this.#isPulled = false;
      this.#release(parts);
    });
    this.#context.sink.sendFrom(this.#callId, lengthOf(parts), source);
  }

  #pushEvents(watcher: StreamWatcher, revision: number, events: readonly Uint8Array[]): void {
    const { responses, fragmentBytes } = this.#context;
    responses.head(revision, watcher, false);
    const parts = [responses.out.bytes.slice(0, responses.out.length), ...events];
    const push = (response: readonly Uint8Array[]): void => {
      this.#headers.set(response, { watcher, revision });
      this.push(response);
    };
    if (!watcher.fragment || lengthOf(parts) < fragmentBytes) return push(parts);
    for (const fragment of responses.fragments(
      revision,
      watcher,
      joinBytes(events),
      fragmentBytes,
    )) {
      push([fragment]);
    }
  }

  #hasRoom(bytes: number, fraction: number): boolean {
    const { usedBytes, limitBytes } = this.#context.memory;
    return usedBytes + bytes <= limitBytes * fraction;
  }

  #release(parts: readonly Uint8Array[]): void {
    this.#context.memory.releaseFor(this.#callId, costOf(parts));
  }
}

function newBatch(): Batch {
  return { parts: [], bytes: 0, revisions: 0, lastRevision: 0 };
}

function lengthOf(parts: readonly Uint8Array[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0);
}

function costOf(parts: readonly Uint8Array[]): number {
  return lengthOf(parts) + PART_BYTES * parts.length;
}
