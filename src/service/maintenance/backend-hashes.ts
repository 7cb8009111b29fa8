import { byteText } from "../../base/text.ts";
import type { DiskReads } from "../../platform/disk-reads.ts";
import { crc32cUpdate } from "../../base/crc32c.ts";
import type { ByteSpan } from "../../base/span.ts";
import type { Stopwatch } from "../../platform/metrics.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import {
  createHashResponse,
  decodeHashRequest,
  encodeHashResponseToBytes,
  type ResponseHeader,
} from "../../proto/gen/etcdserverpb.ts";
import { encodeRevision } from "../../state/mvcc/store/revision-key.ts";
import {
  type BackendRoot,
  type BucketCursor,
  type ChangeCursor,
  PLAIN_BUCKETS,
} from "../../storage/backend/backend.ts";
import type { ReplySink, CallId } from "../../rpc/rpc.ts";
import { CallQueue, HASHES_MAX } from "./call-queue.ts";
import { isPageDamage } from "../../storage/bolt/pages/error.ts";
import { WIRE_ERRORS } from "../../rpc/errors.ts";

/** Pairs that one step reads: a fraction of a millisecond. */
const STEP_PAIRS = 500;
/** Bytes after which a step ends, as values may be large. */
const STEP_BYTES = 512 * 1024;
/** All buckets, in the order of the file: by name. */
const BUCKETS = ([...PLAIN_BUCKETS, "key"] as const).toSorted();
/** Keys of `meta` that depend on when this member committed: they are left out. */
const IGNORED = ["term", "consistent_index", "storageVersion"];

export interface BackendHashesOptions {
  /** Opens the current state of the database. Null means: retry later. */
  readonly openRoot: () => BackendRoot | null;
  readonly reads: DiskReads;
  readonly scheduler: Scheduler;
  readonly sink: ReplySink;
  readonly header: () => ResponseHeader;
}

/**
 * Maintenance.Hash: CRC-32C over the names of all buckets and all their pairs, in order, as etcd
 * makes it. In slices, beside everything else.
 */
export class BackendHashes {
  readonly #options: BackendHashesOptions;
  readonly #calls = new CallQueue(HASHES_MAX);
  /** Times each hash that is computed. */
  stopwatch: Stopwatch | null = null;

  constructor(options: BackendHashesOptions) {
    this.#options = options;
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeHashRequest(bytes, start, end);
    this.#calls.add(callId, () => {
      const timed = this.stopwatch?.();
      const hash = new BackendHash(this.#options, (sum) => {
        timed?.();
        this.#answer(callId, sum);
      });
      const onError = (error: unknown): void => {
        if (!isPageDamage(error)) throw error;
        this.#calls.cancel(callId);
        this.#options.sink.finish(callId, WIRE_ERRORS.damaged.code, WIRE_ERRORS.damaged.message);
      };
      this.#options.scheduler.add({ step: () => hash.step(), onError });
      return () => hash.close();
    });
  }

  /** Stops the work of a cancelled call. */
  cancel(callId: CallId): void {
    this.#calls.cancel(callId);
  }

  /** Ends all work, as the backend is about to be closed. */
  stop(): void {
    this.#calls.stop();
  }

  #answer(callId: CallId, sum: number): void {
    this.#calls.finished(callId);
    const response = createHashResponse();
    response.header = this.#options.header();
    response.hash = sum;
    const reply = encodeHashResponseToBytes(response);
    this.#options.sink.reply(callId, reply, 0, reply.length);
  }
}

class BackendHash implements Task {
  readonly #options: BackendHashesOptions;
  readonly #onDone: (sum: number) => void;
  #root: BackendRoot | null = null;
  #isClosed = false;
  /** Index of the bucket that is read, and the cursor in it. */
  #bucket = -1;
  #pairs: BucketCursor | null = null;
  #changes: ChangeCursor | null = null;
  #sum = 0;
  #bytesLeft = 0;

  constructor(options: BackendHashesOptions, onDone: (sum: number) => void) {
    this.#options = options;
    this.#onDone = onDone;
  }

  step(): StepOutcome {
    if (this.#isClosed) return "done";
    const outcome = this.#options.reads.attempt(() => this.#hashSome());
    if (outcome !== "done") return outcome;
    this.close();
    this.#onDone(this.#sum);
    return "done";
  }

  /** Hashes the next pairs. */
  #hashSome(): StepOutcome {
    this.#root ??= this.#options.openRoot();
    if (this.#root === null) return "again";
    this.#bytesLeft = STEP_BYTES;
    for (let i = 0; i < STEP_PAIRS && this.#bytesLeft > 0; i += 1) {
      if (!this.#next(this.#root)) return "done";
    }
    return "again";
  }

  /** Idempotent. */
  close(): void {
    this.#isClosed = true;
    this.#root?.close();
    this.#root = null;
  }

  /** Takes one pair, or goes on to the next bucket; false at the end. */
  #next(root: BackendRoot): boolean {
    if (this.#changes?.next() === true) {
      const { main, sub, isTombstone, value } = this.#changes;
      const key = encodeRevision(main, sub, isTombstone);
      this.#add(key, 0, key.length);
      this.#addSpan(value);
      return true;
    }
    if (this.#pairs?.next() === true) {
      const { key, value } = this.#pairs;
      if (BUCKETS[this.#bucket] === "meta" && IGNORED.includes(textOf(key))) return true;
      this.#addSpan(key);
      this.#addSpan(value);
      return true;
    }
    return this.#nextBucket(root);
  }

  #nextBucket(root: BackendRoot): boolean {
    const name = BUCKETS[(this.#bucket += 1)];
    this.#pairs = null;
    this.#changes = null;
    if (name === undefined) return false;
    const bytes = new TextEncoder().encode(name);
    this.#add(bytes, 0, bytes.length);
    if (name === "key") this.#changes = root.changes();
    else this.#pairs = root.cursor(name);
    return true;
  }

  #addSpan({ bytes, start, end }: ByteSpan): void {
    this.#add(bytes, start, end);
  }

  #add(bytes: Uint8Array, start: number, end: number): void {
    this.#bytesLeft -= end - start;
    this.#sum = crc32cUpdate(this.#sum, bytes, start, end);
  }
}

function textOf({ bytes, start, end }: ByteSpan): string {
  return byteText(bytes.subarray(start, end));
}
