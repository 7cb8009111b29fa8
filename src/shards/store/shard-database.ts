// The one database file in which a member keeps all its shards.

import { copyOfSpan, joinBytes, newSpan } from "../../base/span.ts";
import type { Sliced } from "../../base/sliced.ts";
import { POLL_MS, pollUntil } from "../../platform/sched/retry.ts";
import { reservePageCache } from "../../storage/bolt/pages/page-file.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import type { Task } from "../../platform/sched/scheduler.ts";
import { DefragmentationDriver } from "../../replica/compactor/defragmentation-driver.ts";
import type { MemberConfig } from "../../replica/config.ts";
import { Committer } from "../../state/apply/committer.ts";
import type { Backend } from "../../storage/backend/backend.ts";
import { type BoltBackend, openingBolt } from "../../storage/bolt/tree/bolt-backend.ts";
import { indexing, type ShardIndex } from "../protocol/shard-index.ts";
import { CompactionHolds } from "./compaction-holds.ts";
import { PrefixCursor, SpaceBackend, leadingUint32, uint32Bytes } from "./space-backend.ts";
import { SPACES_BUCKET } from "./space-backend.ts";

/** A shard begins in the space of its own number. Those for Raft snapshots follow this. */
const FIRST_NEW_SPACE = 2 ** 16;
/** In the `meta` bucket, beside the space of each shard under the shard's number. */
const LAST_SPACE_KEY = new TextEncoder().encode("lastSpace");
/** In the `meta` bucket of a database that a restore has made. */
export const RESTORED_KEY = new TextEncoder().encode("restored");
/** Keys of a discarded space that one step deletes: about a millisecond. */
const STEP_DELETIONS = 100;
/** A snapshot is sent in chunks of about this size. */
const CHUNK_BYTES = 256 * 1024;
const LENGTH_BYTES = 4;

/** Opens or creates the file. @throws BoltError, DiskError */
export function* openingShardDatabase(
  platform: ProcessPlatform,
  config: MemberConfig,
  path: string,
  onFailure: (error: Error) => void,
): Sliced<ShardDatabase> {
  const { disk, clock, scheduler, logger, memory } = platform;
  const checksums = { path: `${path}.sums`, logger };
  const frameBytesMax = reservePageCache(memory.account("pageCache"));
  const options = { disk, clock, scheduler, path, checksums, frameBytesMax, onFailure };
  return new ShardDatabase(platform, config, yield* openingBolt(options));
}

/**
 * Gives each shard a space. A Raft snapshot is received into a new space, which then replaces the
 * old one in a single write.
 *
 * Invariant: a batch is committed only in `changed` or between calls, and without an open write.
 * Invariant: the number of a space is never used twice.
 */
export class ShardDatabase {
  readonly backend: BoltBackend;
  readonly defragmentation: DefragmentationDriver;
  readonly holds: CompactionHolds;
  /** True while a shard has paused within a write. Only one shard may do so at a time. */
  hasOpenWrite = false;
  readonly #platform: ProcessPlatform;
  readonly #committer: Committer;
  readonly #discarded: number[] = [];
  /** By space. */
  readonly #indexes = new Map<number, ShardIndex>();
  #flushes: { readonly change: number; readonly done: () => void }[] = [];

  constructor(platform: ProcessPlatform, config: MemberConfig, backend: BoltBackend) {
    this.#platform = platform;
    this.backend = backend;
    this.holds = new CompactionHolds(platform.clock);
    // Its consistent index only counts calls of `changed`. Each shard stores its own log index.
    const committer = new Committer(backend, undefined, {
      intervalMs: config.backendBatchIntervalMs,
      ops: config.backendBatchLimitOps,
      openBytesMax: platform.memory.capBytes("backendBatch"),
    });
    this.#committer = committer;
    const pendingChanges = (): number => Number(this.hasOpenWrite);
    const store = {
      get pendingChanges() {
        return pendingChanges();
      },
      counts: { ranges: 0 },
    };
    this.defragmentation = new DefragmentationDriver({
      clock: platform.clock,
      scheduler: platform.scheduler,
      store,
      committer,
      backend,
    });
  }

  /** True while entries must wait for the disk. */
  get isBehind(): boolean {
    return this.#committer.isBehind;
  }

  /** True after a fault. */
  get isSealed(): boolean {
    return this.#committer.isSealed;
  }

  get isRestored(): boolean {
    return this.backend.get("meta", RESTORED_KEY, newSpan());
  }

  /** The space that holds `shard`. */
  open(shard: number): SpaceBackend {
    return this.openSpace(spaceOf(this.backend, shard));
  }

  openSpace(space: number): SpaceBackend {
    return new SpaceBackend(this.backend, space);
  }

  /** At the start: builds the indexes of the shards that have keys. @throws DamagedStoreError */
  *indexingAll(shards: readonly number[]): Sliced<void> {
    for (const shard of shards) {
      const backend = this.open(shard);
      if (!backend.changes().next()) continue;
      this.#indexes.set(backend.space, yield* indexing(backend, this.#platform.random.uint32()));
    }
  }

  /** Hands over what `indexingAll` has built for `shard`, once. */
  takeIndex(shard: number): ShardIndex | undefined {
    const { space } = this.open(shard);
    const index = this.#indexes.get(space);
    this.#indexes.delete(space);
    return index;
  }

  /** Deletes, in the background, what a restart has left of discarded or half received spaces. */
  discardAllBut(shards: readonly number[]): void {
    const used = new Set(shards.map((shard) => this.open(shard).space));
    const cursor = this.backend.cursor(SPACES_BUCKET);
    while (cursor.next()) {
      const space = leadingUint32(cursor.key);
      if (!used.has(space)) this.discard(space);
      cursor.seek(uint32Bytes(space + 1));
    }
  }

  /** Returns the number of an empty space. */
  newSpace(): number {
    const space = (readNumber(this.backend, LAST_SPACE_KEY) ?? FIRST_NEW_SPACE) + 1;
    this.backend.put("meta", LAST_SPACE_KEY, uint32Bytes(space));
    return space;
  }

  /** Makes `space` hold `shard`, and discards the one that did. */
  assign(shard: number, space: number): void {
    this.discard(this.open(shard).space);
    this.backend.put("meta", uint32Bytes(shard), uint32Bytes(space));
  }

  /** Gives `shard` an empty space, unless it has one. */
  clear(shard: number): void {
    if (!new PrefixCursor(this.backend, uint32Bytes(this.open(shard).space)).next()) return;
    this.assign(shard, this.newSpace());
    this.changed();
  }

  discard(space: number): void {
    this.#indexes.delete(space);
    this.#discarded.push(space);
    this.#platform.scheduler.add(this.#deleting);
  }

  /** The content of a space at the first `next`, as chunks for `write`. */
  *chunksOf(space: number): Generator<Uint8Array> {
    const root = this.backend.openRoot();
    try {
      const cursor = new PrefixCursor(root, uint32Bytes(space));
      for (let hasMore = cursor.next(); hasMore;) {
        const parts: Uint8Array[] = [];
        for (let bytes = 0; hasMore && bytes < CHUNK_BYTES; hasMore = cursor.next()) {
          for (const part of [copyOfSpan(cursor.key), cursor.value.bytes]) {
            parts.push(uint32Bytes(part.length), part);
            bytes += LENGTH_BYTES + part.length;
          }
        }
        yield joinBytes(parts);
      }
    } finally {
      root.close();
    }
  }

  /** Adds a chunk of `chunksOf` to a space. */
  write(space: number, chunk: Uint8Array): void {
    writeChunk(this.backend, space, chunk);
    this.changed();
  }

  /** Call after writing. Commits if the batch is large. */
  changed(): void {
    const committer = this.#committer;
    if (this.hasOpenWrite) return;
    if (this.backend.pendingOps > 0) committer.advance(committer.consistentIndex + 1, 0);
  }

  /** Calls `done` at a later tick, when everything written so far is durable. */
  flush(done: () => void): void {
    this.changed();
    // The end of an open write counts as the next change.
    const change = this.#committer.consistentIndex + Number(this.hasOpenWrite);
    this.#flushes.push({ change, done });
  }

  /** Commits if the batch is old, and does maintenance. */
  tick(nowMs: number): void {
    const committer = this.#committer;
    const flushes = this.#flushes;
    const durable = committer.durable.index;
    this.#flushes = flushes.filter(({ change }) => change > durable);
    for (const { change, done } of flushes) if (change <= durable) done();
    if (this.hasOpenWrite) return;
    if (this.#flushes.length > 0 && committer.isFree) committer.commit();
    committer.tick(nowMs);
    committer.maintain();
    this.defragmentation.tick();
  }

  /** After a fault: a shard may be half written, so nothing more is committed. */
  seal(): void {
    this.#committer.seal();
    this.defragmentation.stop();
  }

  /** The log has every entry, so the last commit only shortens the next start. */
  close(done: () => void): void {
    if (!this.#committer.isSealed && !this.hasOpenWrite) this.#committer.commit();
    this.seal();
    const isIdle = (): boolean => this.backend.isIdle;
    pollUntil(this.#platform.clock, POLL_MS.disk, isIdle, () => {
      this.backend.close();
      done();
    });
  }

  readonly #deleting: Task = {
    step: () => {
      const [space] = this.#discarded;
      if (space === undefined || this.#committer.isSealed) return true;
      const cursor = new PrefixCursor(this.backend, uint32Bytes(space));
      const keys: Uint8Array[] = [];
      while (keys.length < STEP_DELETIONS && cursor.next()) keys.push(cursor.key.bytes);
      for (const key of keys) this.backend.delete(SPACES_BUCKET, key);
      if (keys.length < STEP_DELETIONS) this.#discarded.shift();
      this.changed();
      return false;
    },
  };
}

/** The number of the space that holds `shard` in a member's database. */
export function spaceOf(backend: Backend, shard: number): number {
  return readNumber(backend, uint32Bytes(shard)) ?? shard;
}

/** Adds a chunk of `ShardDatabase.chunksOf` to a space. */
export function writeChunk(backend: Backend, space: number, chunk: Uint8Array): void {
  const rest = newSpan(chunk);
  const take = (): Uint8Array => {
    const start = rest.start + LENGTH_BYTES;
    rest.start = start + leadingUint32(rest);
    return chunk.subarray(start, rest.start);
  };
  while (rest.start < rest.end) {
    backend.put(SPACES_BUCKET, joinBytes([uint32Bytes(space), take()]), take());
  }
}

function readNumber(backend: Backend, key: Uint8Array): number | null {
  const found = newSpan();
  return backend.get("meta", key, found) ? leadingUint32(found) : null;
}
