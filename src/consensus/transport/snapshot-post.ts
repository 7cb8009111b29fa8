import { DiskWait } from "../../platform/disk-reads.ts";
import { crc32cUpdate } from "../../base/crc32c.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket, Network } from "../../platform/network.ts";
import { Message } from "../../raft/message.ts";
import type { Snapshot } from "../../raft/types.ts";
import { encodeHead } from "../../wire/http1/head.ts";
import { Http1Reader } from "../../wire/http1/message-reader.ts";
import { lengthFramed } from "./frames.ts";
import { type Identity, identityFields } from "./identity.ts";
import { encodeMessage } from "./message-codec.ts";
import { dialPeer, hostField } from "./peer-address.ts";
import type { PeerUrls } from "./peer-urls.ts";
import { BODY_BYTES_FIELD, CHECKSUM_FIELD } from "./snapshot-receiver.ts";
import type { Writes } from "../../platform/sched/transfer-throttle.ts";
import type { Scheduler, StepOutcome } from "../../platform/sched/scheduler.ts";

/** Bytes sent in one step of the task, which takes about half a millisecond. */
const CHUNK_BYTES = 256 * 1024;
/** The number of reusable buffers: more than a socket queues before it signals backpressure. */
const PIECES_KEPT = 3;
/** The transfer is aborted after this long without progress. */
const IDLE_MS = 30_000;
/** The receiver verifies the database before it responds. Even a busy one manages 10 MB/s. */
const VERIFIED_BYTES_PER_MS = 10_000;

/** A Raft snapshot to send: its metadata, and a reader for the database file. */
export interface OutgoingSnapshot {
  readonly snapshot: Snapshot;
  readonly totalBytes: number;
  /** Prefetches the next `bytes`. If it returns false, `onReady` is called when they are ready. */
  prepare(bytes: number, onReady: () => void): boolean;
  /** Fills `into` as far as there are bytes; returns how many. Reports damage as "unreadable". */
  read(into: Uint8Array): number | DiskWait | "unreadable";
  close(): void;
}

export interface SnapshotPostOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly scheduler: Scheduler;
  readonly identity: Identity;
  readonly urls: PeerUrls;
  /** The Raft core's MsgSnap. Its snapshot is replaced with `database.snapshot`. */
  readonly message: Message;
  readonly database: OutgoingSnapshot;
  /** The progress of local writes, by which the transfer is throttled. */
  readonly writes: () => Writes;
  /**
   * Called once. A connection that closes after the last byte counts as delivered even without a
   * response: the peer may be installing the snapshot, and its next message reports its index.
   */
  readonly onDone: (isDelivered: boolean) => void;
}

/** Sends a Raft snapshot to a follower that needs compacted log entries. */
export class SnapshotPost {
  readonly #options: SnapshotPostOptions;
  #socket: ByteSocket | null = null;
  #movedMs: number;
  #isOver = false;
  #isSent = false;
  #checksum = 0;
  readonly #scheduler: Scheduler;
  readonly #pieces: Uint8Array[] = [];
  /** The socket may still be using this many buffers at the start of `#pieces`. */
  #lent = 0;

  constructor(options: SnapshotPostOptions) {
    const { clock, urls } = options;
    this.#options = options;
    this.#movedMs = clock.monotonicMs();
    this.#scheduler = options.scheduler.throttled(options.writes);
    dialPeer(
      this.#options,
      urls.current,
      (socket) => this.#begin(socket),
      () => this.#finish(false),
    );
  }

  stop(): void {
    this.#finish(false);
  }

  #begin(socket: ByteSocket): void {
    if (this.#isOver) {
      socket.destroy();
      return;
    }
    const { identity, urls, message, database } = this.#options;
    this.#socket = socket;
    let status = "";
    const reader = new Http1Reader(
      {
        onHead: ({ line }) => (status = line[1]),
        onBody: () => {},
        onEnd: () => this.#finish(status === "204"),
        onMalformed: () => this.#finish(false),
      },
      true,
    );
    socket.attach({
      onData: (chunk) => reader.push(chunk),
      onDrain: this.#resume,
      onEnd: () => this.#finish(this.#isSent),
      onClose: () => this.#finish(this.#isSent),
    });
    const whole = Object.assign(new Message(message.type, message.to), message);
    whole.snapshot = database.snapshot;
    const first = lengthFramed(encodeMessage(whole));
    const bodyBytes = first.length + database.totalBytes;
    socket.write(
      encodeHead("POST /raft/snapshot HTTP/1.1", [
        hostField(urls.current),
        ...identityFields(identity),
        ["Content-Type", "application/octet-stream"],
        ["Transfer-Encoding", "chunked"],
        ["Trailer", CHECKSUM_FIELD],
        [BODY_BYTES_FIELD, String(bodyBytes)],
      ]),
    );
    // Only a chunked body can have a trailer. The whole body is one HTTP chunk.
    socket.write(new TextEncoder().encode(`${bodyBytes.toString(16)}\r\n`));
    this.#checksum = crc32cUpdate(0, first, 0, first.length);
    socket.write(first);
    this.#resume();
    this.#watch();
  }

  readonly #resume = (): void => this.#scheduler.add(this.#task);

  readonly #task = { step: () => this.#write() };

  /** Sends one chunk. The task sleeps while it waits for the disk or the socket. */
  #write(): StepOutcome {
    const socket = this.#socket;
    if (this.#isOver || this.#isSent) return "done";
    if (socket === null) return "asleep";
    const { clock, database } = this.#options;
    this.#movedMs = clock.monotonicMs();
    if (!database.prepare(CHUNK_BYTES, this.#resume)) return "asleep";
    const piece = this.#nextBuffer(socket);
    const bytes = this.#read(database, piece);
    if (bytes < 0) return this.#isOver ? "done" : "asleep";
    this.#checksum = crc32cUpdate(this.#checksum, piece, 0, bytes);
    this.#isSent = bytes < piece.length;
    const hasCapacity = bytes > 0 && socket.write(piece.subarray(0, bytes));
    if (this.#isSent) {
      const trailer = `${CHECKSUM_FIELD}: ${this.#checksum.toString(16)}`;
      socket.write(new TextEncoder().encode(`\r\n0\r\n${trailer}\r\n\r\n`));
    }
    if (this.#isSent) return "done";
    if (!hasCapacity) return "asleep";
    // Prefetch now, so that the disk works while the task is throttled.
    return database.prepare(CHUNK_BYTES, this.#resume) ? "again" : "asleep";
  }

  /** A buffer for the next chunk. Buffers are reused, since allocating costs as much as sending. */
  #nextBuffer(socket: ByteSocket): Uint8Array {
    if (socket.copiesOnWrite === true && socket.queuedBytes() === 0) this.#lent = 0;
    if (this.#lent === PIECES_KEPT) return new Uint8Array(CHUNK_BYTES);
    const piece = (this.#pieces[this.#lent] ??= new Uint8Array(CHUNK_BYTES));
    this.#lent += 1;
    return piece;
  }

  /** Reads the next piece; -1 if it has to wait, or if an unreadable page ends the transfer. */
  #read(database: OutgoingSnapshot, piece: Uint8Array): number {
    const bytes = database.read(piece);
    if (typeof bytes === "number") return bytes;
    if (bytes instanceof DiskWait) bytes.listen(this.#resume);
    else this.#finish(false);
    return -1;
  }

  #watch(): void {
    const { clock, database } = this.#options;
    clock.startTimer(IDLE_MS / 4, () => {
      if (this.#isOver) return;
      // The timeout also covers the wait for the response after the last byte.
      const verifyMs = this.#isSent ? database.totalBytes / VERIFIED_BYTES_PER_MS : 0;
      if (clock.monotonicMs() - this.#movedMs < IDLE_MS + verifyMs) this.#watch();
      else this.#finish(false);
    });
  }

  #finish(isDelivered: boolean): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#scheduler.stop();
    this.#options.database.close();
    this.#socket?.destroy();
    this.#options.onDone(isDelivered);
  }
}
