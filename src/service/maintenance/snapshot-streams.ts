import { POLL_MS } from "../../platform/sched/retry.ts";
import { type DiskReads, DiskWait } from "../../platform/disk-reads.ts";
import type { Writes } from "../../platform/sched/transfer-throttle.ts";
import { VIEW_PROGRESS_BYTES } from "../../state/mvcc/store/store.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Digest } from "../../platform/crypto.ts";
import { DiskError } from "../../platform/disk.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Scheduler, StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import {
  createSnapshotResponse,
  decodeSnapshotRequest,
  encodeSnapshotResponse,
  sizeSnapshotResponse,
} from "../../proto/gen/etcdserverpb.ts";
import { BoltError } from "../../storage/bolt/pages/error.ts";
import { Code, type ReplySink, type CallId } from "../../rpc/rpc.ts";

/** Snapshot bytes per message, as in etcd. */
export const SNAPSHOT_CHUNK_BYTES = 32 * 1024;
/**
 * A reader that takes less than VIEW_PROGRESS_BYTES in this time loses its snapshot: until a
 * snapshot ends, none of its pages can be used again, and the file grows.
 */
export const SNAPSHOT_IDLE_MAX_MS = 30_000;

/**
 * Maximum concurrent snapshots; further calls wait. Each pins the pages of its commit, and holds
 * about 70 kB of memory while the client does not read.
 */
export const SNAPSHOTS_MAX = 64;

/** Replaces the remedy of a storage error, which is meant for a member that has stopped. */
const DAMAGE_REMEDY =
  "In a cluster, save the snapshot from another member. This member repairs itself if " +
  "self-repair is on and the others are a healthy majority; otherwise replace it. " +
  "A compaction removes damage in an old version of a large value. " +
  "If the damage stays on the only member, restore an earlier snapshot.";

/** The database as the bytes of a file, at one moment. */
export interface DatabaseSnapshot {
  readonly totalBytes: number;
  /** Fills `into` as far as there are bytes; returns how many. @throws Error when it is damaged. */
  read(into: Uint8Array): number;
  close(): void;
}

type Describe = (totalBytes: number) => Uint8Array;

export interface SnapshotStreamsOptions {
  readonly reads: DiskReads;
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly logger?: Pick<Logger, "log">;
  readonly membership?: { readonly features: readonly string[] };
  /** This member's write activity, which throttles snapshots. */
  readonly writes: () => Writes;
  readonly sink: ReplySink;
  /** Commits and opens a database snapshot. Null means: retry later. */
  readonly openSnapshot: () => DatabaseSnapshot | null;
  readonly newSha256: () => Digest;
  /** The storage version of the database; empty when it has none. */
  readonly storageVersion: () => string;
}

/**
 * Maintenance.Snapshot: the database at one commit, piece by piece as the reader takes it, then the
 * SHA-256 of all pieces in a message of its own. Writes go on meanwhile.
 */
export class SnapshotStreams {
  readonly #shared: SharedByStreams;
  readonly #streams = new Map<CallId, SnapshotStream>();

  constructor(options: SnapshotStreamsOptions) {
    const scheduler = options.scheduler.throttled(options.writes);
    this.#shared = { ...options, scheduler, piece: new Piece(), slots: new SnapshotSlots() };
  }

  request(callId: CallId, bytes: Uint8Array, start: number, end: number): void {
    decodeSnapshotRequest(bytes, start, end);
    this.begin(callId, null);
  }

  /** Sends a snapshot. `describe` makes a message that goes first, when the snapshot is opened. */
  begin(callId: CallId, describe: Describe | null): void {
    const features = this.#shared.membership?.features.join(",") ?? "";
    if (features !== "") {
      const text = "etcdutl restore would disable Skein features and drop their rules";
      this.#shared.logger?.log("warn", text, { features });
    }
    const onEnd = (): void => void this.#streams.delete(callId);
    const stream = new SnapshotStream(this.#shared, callId, onEnd, describe);
    this.#streams.set(callId, stream);
    this.#shared.scheduler.add(stream);
  }

  /** The client has caught up, so sending can continue. */
  writable(callId: CallId): void {
    this.#streams.get(callId)?.resume();
  }

  /** Frees the state of a cancelled call. */
  cancel(callId: CallId): void {
    this.#streams.get(callId)?.end();
  }

  /** To be called now and then: ends snapshots that are not read. */
  expire(nowMs: number): void {
    for (const stream of this.#streams.values()) {
      if (stream.hasBegun && nowMs - stream.usedAtMs > SNAPSHOT_IDLE_MAX_MS) {
        stream.fail(Code.aborted, "skein: the snapshot was given up, nobody read it for 30 s");
      }
    }
  }

  /** Ends all snapshots, as the database is about to be closed. */
  stop(): void {
    for (const stream of this.#streams.values()) {
      stream.fail(Code.unavailable, "etcdserver: server stopped");
    }
    this.#shared.scheduler.stop();
  }
}

/** A buffer for one piece, which all streams share: thousands may be open and unread. */
class Piece {
  readonly blob = new Uint8Array(SNAPSHOT_CHUNK_BYTES);
  readonly message = createSnapshotResponse();
  encoded = new Uint8Array(0);
}

/** A FIFO semaphore that lets SNAPSHOTS_MAX streams have a snapshot open. */
class SnapshotSlots {
  #taken = 0;
  readonly #waiting = new Set<SnapshotStream>();

  /** True if `stream` may begin now. Otherwise its `begin` is called when a slot is free. */
  take(stream: SnapshotStream): boolean {
    if (this.#taken >= SNAPSHOTS_MAX) {
      this.#waiting.add(stream);
      return false;
    }
    this.#taken += 1;
    return true;
  }

  leave(stream: SnapshotStream): void {
    this.#waiting.delete(stream);
    if (!stream.hasBegun) return;
    const [next] = this.#waiting;
    if (next === undefined) {
      this.#taken -= 1;
      return;
    }
    this.#waiting.delete(next);
    next.begin();
  }
}

interface SharedByStreams extends SnapshotStreamsOptions {
  readonly piece: Piece;
  readonly slots: SnapshotSlots;
}

class SnapshotStream implements Task {
  usedAtMs: number;
  hasBegun = false;
  readonly #options: SharedByStreams;
  readonly #callId: CallId;
  readonly #onEnd: () => void;
  readonly #describe: Describe | null;
  readonly #digest: Digest;
  readonly #piece: Piece;
  #version = "";
  #snapshot: DatabaseSnapshot | null = null;
  #leftBytes = 0;
  /** Bytes sent since `usedAtMs`. */
  #progressBytes = 0;
  #hasEnded = false;

  constructor(
    options: SharedByStreams,
    callId: CallId,
    onEnd: () => void,
    describe: Describe | null,
  ) {
    this.#describe = describe;
    this.#options = options;
    this.#piece = options.piece;
    this.#callId = callId;
    this.#onEnd = onEnd;
    this.#digest = options.newSha256();
    this.usedAtMs = options.clock.monotonicMs();
  }

  /** Sends one chunk. */
  step(): StepOutcome {
    if (this.#hasEnded) return "done";
    this.hasBegun ||= this.#options.slots.take(this);
    if (!this.hasBegun) return "asleep";
    try {
      if (this.#snapshot === null && !this.#open()) {
        this.#options.clock.startTimer(POLL_MS.disk, () => this.resume());
        return "asleep";
      }
      return this.#leftBytes > 0 ? this.#sendPiece() : this.#sendDigest();
    } catch (error) {
      // Damage of the database is reported to the client; any other error is a bug.
      if (!(error instanceof BoltError || error instanceof DiskError)) throw error;
      const text = "cannot read the database for a snapshot";
      const message =
        error instanceof BoltError
          ? error.message.replace(error.remedy, DAMAGE_REMEDY)
          : error.message;
      this.#options.logger?.log("error", text, { error: message });
      this.fail(Code.dataLoss, `skein: ${message}`);
      return "done";
    }
  }

  /** Called when the stream gets a slot. */
  begin(): void {
    this.hasBegun = true;
    this.usedAtMs = this.#options.clock.monotonicMs();
    this.resume();
  }

  resume(): void {
    if (!this.#hasEnded) this.#options.scheduler.add(this);
  }

  fail(code: Code, message: string): void {
    this.#options.sink.finish(this.#callId, code, message);
    this.end();
  }

  /** Closes the snapshot. Idempotent. */
  end(): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#snapshot?.close();
    this.#snapshot = null;
    this.#options.slots.leave(this);
    this.#onEnd();
  }

  #open(): boolean {
    const snapshot = this.#options.openSnapshot();
    if (snapshot === null) return false;
    this.#snapshot = snapshot;
    this.#leftBytes = snapshot.totalBytes;
    this.#version = this.#options.storageVersion();
    const first = this.#describe?.(snapshot.totalBytes);
    if (first !== undefined) this.#options.sink.send(this.#callId, first, 0, first.length);
    return true;
  }

  /** The task sleeps if the client has to catch up. */
  #sendPiece(): StepOutcome {
    const { blob } = this.#piece;
    const bytes = this.#options.reads.attempt(() => this.#snapshot!.read(blob));
    if (bytes instanceof DiskWait) return bytes;
    this.#progressBytes += bytes;
    if (this.#progressBytes >= VIEW_PROGRESS_BYTES) {
      this.#progressBytes = 0;
      this.usedAtMs = this.#options.clock.monotonicMs();
    }
    const piece = blob.subarray(0, bytes);
    this.#digest.update(piece);
    this.#leftBytes -= bytes;
    return this.#send(piece) ? "again" : "asleep";
  }

  #sendDigest(): "done" {
    this.#send(this.#digest.finish());
    this.#options.sink.finish(this.#callId, Code.ok, "");
    this.end();
    return "done";
  }

  #send(blob: Uint8Array): boolean {
    const { message } = this.#piece;
    message.version = this.#version;
    message.remainingBytes = this.#leftBytes;
    message.blob = blob;
    const size = sizeSnapshotResponse(message);
    if (this.#piece.encoded.length < size) this.#piece.encoded = new Uint8Array(size);
    const { encoded } = this.#piece;
    encodeSnapshotResponse(message, encoded, 0);
    return this.#options.sink.send(this.#callId, encoded, 0, size);
  }
}
