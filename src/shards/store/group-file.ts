// The database file of one replica. It has etcd's buckets, with the changes of one group.
import type { Clock } from "../../platform/clock.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { POLL_MS, pollUntil } from "../../platform/sched/retry.ts";
import { DefragmentationDriver } from "../../replica/compactor/defragmentation-driver.ts";
import { type CommitLimits, Committer } from "../../state/apply/committer.ts";
import type { Quota } from "../../state/apply/quota.ts";
import type { BoltBackend } from "../../storage/bolt/tree/bolt-backend.ts";
import type { GroupIndex } from "../protocol/group-index.ts";
import { GroupState } from "../protocol/group-state.ts";
import { FileOrigin } from "./origin.ts";

/** A Raft snapshot is sent in chunks of this size. */
const CHUNK_BYTES = 256 * 1024;
/** The first chunk cannot wait for the disk. It lies within a meta page, which is not read. */
const FIRST_CHUNK_BYTES = 512;

export interface GroupFileOptions {
  readonly platform: ProcessPlatform;
  readonly path: string;
  readonly limits: CommitLimits;
  readonly backend: BoltBackend;
  readonly index: GroupIndex;
}

/** Invariant: a batch is committed only between the writes of `state`, and with its progress. */
export class GroupFile {
  readonly path: string;
  readonly backend: BoltBackend;
  readonly state: GroupState;
  readonly origin: FileOrigin;
  /** The backend's size after the last `changed`. The quota asks for it at every put. */
  sizeBytes: number;
  readonly #clock: Clock;
  readonly #committer: Committer;
  readonly #defragmentation: DefragmentationDriver;
  #flushes: { readonly change: number; readonly done: () => void }[] = [];
  readonly #afterDefragmentation = new Set<() => void>();

  constructor({ platform: { clock, scheduler }, path, limits, backend, index }: GroupFileOptions) {
    const state = new GroupState(backend, index);
    // Its consistent index only counts calls of `changed`. The state stores the log index.
    const committer = new Committer(backend, undefined, limits);
    committer.beforeCommit = () => state.save();
    this.path = path;
    this.backend = backend;
    this.state = state;
    this.origin = new FileOrigin(backend);
    this.sizeBytes = backend.sizeBytes;
    this.#clock = clock;
    this.#committer = committer;
    const store = {
      get pendingChanges() {
        return Number(state.keys.isWriting);
      },
      counts: state.keys.store.counts,
    };
    this.#defragmentation = new DefragmentationDriver({
      clock,
      scheduler,
      store,
      committer,
      backend,
    });
  }

  /** True while entries must wait for the disk. */
  get isBehind(): boolean {
    return this.#committer.isBehind;
  }

  /** Call after the state has changed. Commits if the batch is large, or a flush waits for it. */
  changed(): void {
    const committer = this.#committer;
    if (this.state.keys.isWriting || committer.isSealed) return;
    committer.advance(committer.consistentIndex + 1, 0);
    const isAwaited = (this.#flushes.at(-1)?.change ?? 0) > committer.durable.index;
    if (isAwaited && committer.isFree) committer.tryCommit();
    this.sizeBytes = this.backend.sizeBytes;
  }

  /** Calls `done` at a later tick, when the present state is durable. */
  flush(done: () => void): void {
    this.#flushes.push({ change: this.#committer.consistentIndex + 1, done });
    this.changed();
  }

  /** Commits if the batch is old, and does maintenance. */
  tick(nowMs: number, quota: () => Quota): void {
    const committer = this.#committer;
    while ((this.#flushes[0]?.change ?? Infinity) <= committer.durable.index) {
      this.#flushes.shift()!.done();
    }
    if (this.state.keys.isWriting || committer.isSealed) return;
    if (this.#flushes.length > 0) this.changed();
    committer.tick(nowMs);
    committer.maintain();
    this.#defragmentation.tick(quota);
    this.sizeBytes = this.backend.sizeBytes;
  }

  /** See `DefragmentationDriver.request`. `done` is also called if the file is given up. */
  defragment(done: (error?: Error) => void): void {
    const end = (error?: Error): void => {
      this.sizeBytes = this.backend.sizeBytes;
      if (this.#afterDefragmentation.delete(end)) done(error);
    };
    this.#afterDefragmentation.add(end);
    this.#defragmentation.request(end);
  }

  /**
   * A copy of the file with the present state. It is no generator, so that a `next` that has given
   * up for a read can be repeated. @throws BoltError, DiskError
   */
  chunks(): Iterable<Uint8Array> {
    this.state.finishWrite();
    this.#committer.commit();
    const snapshot = this.backend.openSnapshot();
    let sentBytes = 0;
    const end = (): IteratorResult<Uint8Array> => {
      snapshot.close();
      return { done: true, value: undefined };
    };
    const next = (): IteratorResult<Uint8Array> => {
      const left = snapshot.totalBytes - sentBytes;
      if (left === 0) return end();
      const value = new Uint8Array(
        sentBytes === 0 ? FIRST_CHUNK_BYTES : Math.min(left, CHUNK_BYTES),
      );
      sentBytes += snapshot.read(value);
      return { done: false, value };
    };
    return { [Symbol.iterator]: () => ({ next, return: end }) };
  }

  /** Nothing more is committed: the state may be half written, or is no longer needed. */
  seal(): void {
    this.#committer.seal();
    this.#defragmentation.stop();
  }

  /** The log has every entry, so the last commit only shortens the next start. */
  close(done: () => void): void {
    if (!this.#committer.isSealed && !this.state.keys.isWriting) this.#committer.commit();
    this.seal();
    for (const end of this.#afterDefragmentation) end();
    const isIdle = (): boolean => this.backend.isIdle;
    pollUntil(this.#clock, POLL_MS.disk, isIdle, () => {
      this.backend.close();
      done();
    });
  }
}
