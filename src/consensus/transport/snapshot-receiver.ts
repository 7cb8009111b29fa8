import { crc32cUpdate } from "../../base/crc32c.ts";
import { decodeMessage } from "./message-codec.ts";
import { copyBytes } from "../../base/byte-writer.ts";
import { PartReader, readUint64 } from "./frames.ts";
import { beforeCreating, DiskError, isStalled } from "../../platform/disk.ts";
import type { Disk, DiskOp, FileId } from "../../platform/disk.ts";
import { ProtoError } from "../../proto/wire.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { snapDatabaseName, TEMPORARY_PREFIX } from "../../storage/snap/names.ts";
import { DiskReserve } from "../../platform/disk-reserve.ts";

/** The trailer field with the CRC-32C of the body, in hexadecimal. etcd ignores it. */
export const CHECKSUM_FIELD = "x-skein-crc32c";
/** The header field with the length of the chunked body. etcd ignores it. */
export const BODY_BYTES_FIELD = "x-skein-body-bytes";

/** The limit for the MsgSnap that precedes the database, as in etcd. */
const MESSAGE_BYTES_MAX = 64 * 1024 * 1024;
/** Bytes of one write. */
const PIECE_BYTES = 512 * 1024;
/** With this many disk writes in flight, reading from the leader pauses. This bounds memory. */
const PIECES_MAX = 16;
/**
 * Bytes between two syncs, each of which takes about 0.1 s. A single sync at the end would block
 * other syncs on the disk for seconds.
 */
const SYNC_BYTES = 16 * 1024 * 1024;
const NO_SPACE = "not enough disk space for the Raft snapshot";

/** Flow control for the incoming connection of a peer request. */
export interface PeerConnection {
  /** Stops reading from the peer until `resume`. */
  pause(): void;
  resume(): void;
  /** Called once when the connection has closed. */
  onClose: () => void;
}

/** A received Raft snapshot whose database is on disk. */
export interface ReceivedSnapshot {
  readonly message: Message;
  /**
   * The temporary database file. Its name is unique, so the receiver may delete it. The next start
   * removes leftovers.
   */
  readonly path: string;
  /**
   * The sender's HISTORY_FIELD, which becomes the history of a member that installs the snapshot.
   */
  readonly history?: string | undefined;
}

export interface SnapshotReceiverOptions {
  readonly disk: Disk;
  /** `<data>/member/snap`. */
  readonly dir: string;
  /** Makes the file name unique: two leaders may send snapshots of the same index at once. */
  readonly serial: number;
  /** The announced length of the body; 0 if the sender is etcd. */
  readonly bodyBytes: number;
  readonly connection: PeerConnection;
  /** The last sync has ended, and the disk has needed `syncMs` for it. */
  readonly onSynced?: (syncMs: number) => void;
  /** Called once, with the snapshot or the reason for the failure. */
  readonly onDone: (result: ReceivedSnapshot | string) => void;
}

/**
 * Reads the body of `POST /raft/snapshot`: a length-prefixed MsgSnap, then a database file, which
 * is streamed to disk.
 */
export class SnapshotReceiver {
  readonly #options: SnapshotReceiverOptions;
  readonly #head = new PartReader();
  #headLength = -1;
  #message: Message | null = null;
  #file: FileId | null = null;
  #temporary = "";
  /** How large the file may become. */
  #availableBytes = 0;
  /** Where the next piece goes. */
  #offset = 0;
  #piece: Uint8Array;
  #filled = 0;
  /** Buffers of pieces that were written, to be used again. */
  readonly #spare: Uint8Array[] = [];
  /** Writes that the disk has not reported yet. */
  #writing = 0;
  /** Those of them that wait for the file to be created. */
  readonly #earlyWrites: ((file: FileId) => void)[] = [];
  #checksum = 0;
  #hasEnded = false;
  #isOver = false;

  constructor(options: SnapshotReceiverOptions) {
    this.#options = options;
    this.#piece = options.disk.sharedBuffer(PIECE_BYTES);
  }

  onBody(bytes: Uint8Array, start: number, end: number): void {
    if (this.#isOver) return;
    this.#checksum = crc32cUpdate(this.#checksum, bytes, start, end);
    if (this.#message !== null) {
      this.#keep(bytes, start, end);
      return;
    }
    this.#head.push(bytes, start, end);
    this.#readHead();
  }

  /** Refuses the snapshot if `line` has the sender's checksum and ours differs. */
  onTrailer(line: string): void {
    const [name, value = ""] = line.toLowerCase().split(":");
    if (name !== CHECKSUM_FIELD) return;
    if (Number.parseInt(value, 16) !== this.#checksum) this.#finish("checksum mismatch");
  }

  onEnd(): void {
    this.#hasEnded = true;
    if (this.#message === null) {
      this.#finish("unexpected EOF");
      return;
    }
    this.#write();
  }

  /** Call when the connection has closed. Discards an incomplete snapshot. */
  abort(): void {
    if (!this.#hasEnded) this.#finish("the connection was closed");
  }

  #readHead(): void {
    if (this.#headLength < 0) {
      const length = this.#head.take(8);
      if (length === null) return;
      this.#headLength = readUint64(length);
      if (this.#headLength > MESSAGE_BYTES_MAX) {
        this.#finish("rafthttp: error limit exceeded");
        return;
      }
    }
    const frame = this.#head.take(this.#headLength);
    if (frame === null) return;
    const message = messageOf(frame);
    if (message === null || message.type !== MessageType.snap || message.snapshot === null) {
      this.#finish("wrong raft message type");
      return;
    }
    if (!this.#open(message.snapshot.metadata.index)) return;
    this.#message = message;
    const rest = this.#head.takeRest();
    this.#keep(rest, 0, rest.length);
  }

  /** Has the file created. False if space is short or the disk fails; the leader then retries. */
  #open(index: number): boolean {
    const { disk, dir, serial, bodyBytes } = this.#options;
    this.#temporary = `${dir}/${TEMPORARY_PREFIX}-${snapDatabaseName(index)}.${serial}`;
    if (isStalled(disk)) {
      this.#finish("the disk of the receiver makes no progress");
      return false;
    }
    try {
      this.#availableBytes = new DiskReserve(disk, [dir]).availableBytes;
      // Refused at once, before the leader sends all of it.
      if (bodyBytes > this.#availableBytes) {
        this.#finish(NO_SPACE);
        return false;
      }
      beforeCreating(disk, this.#temporary, () => this.#create());
      return true;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#finish(error.code);
      return false;
    }
  }

  #create(): void {
    const { disk, connection } = this.#options;
    const options = { write: true, create: true, exclusive: true };
    try {
      if (!this.#isOver) this.#file = disk.openSync(this.#temporary, options);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      this.#finish(error.code);
    }
    // A paused connection never reports its close.
    if (this.#file === null) connection.resume();
    else for (const write of this.#earlyWrites.splice(0)) write(this.#file);
  }

  #keep(bytes: Uint8Array, start: number, end: number): void {
    // A write ends the transfer if the disk is too full.
    for (let at = start; at < end && !this.#isOver;) {
      const taken = Math.min(end - at, PIECE_BYTES - this.#filled);
      copyBytes(bytes, at, at + taken, this.#piece, this.#filled);
      this.#filled += taken;
      at += taken;
      if (this.#filled === PIECE_BYTES) this.#write();
    }
  }

  #write(): void {
    if (this.#isOver) return;
    const { disk, connection } = this.#options;
    const bytes = this.#piece;
    const end = this.#filled;
    const offset = this.#offset;
    this.#offset += end;
    if (this.#offset > this.#availableBytes) {
      this.#finish(NO_SPACE);
      return;
    }
    this.#piece = this.#spare.pop() ?? disk.sharedBuffer(PIECE_BYTES);
    this.#filled = 0;
    this.#writing += 1;
    // Backpressure: reading resumes when a write completes.
    if (this.#writing >= PIECES_MAX) connection.pause();
    const write = (file: FileId): void => {
      const ops: DiskOp[] = [{ op: "write", file, bytes, start: 0, end, offset }];
      if ((offset + end) % SYNC_BYTES === 0) ops.push({ op: "sync", file });
      disk.submit(ops, (error) => {
        this.#spare.push(bytes);
        this.#written(error);
      });
    };
    if (this.#file === null) this.#earlyWrites.push(write);
    else write(this.#file);
  }

  #written(error: DiskError | null): void {
    this.#writing -= 1;
    // Resume even after the transfer has ended: a paused connection never reports its close.
    this.#options.connection.resume();
    if (this.#isOver) return;
    if (error !== null) this.#finish(error.code);
    // Sync only after all writes have succeeded: the sync would not report their failure.
    else if (this.#hasEnded && this.#writing === 0) this.#complete();
  }

  /** All bytes are written: makes them durable. */
  #complete(): void {
    const message = this.#message!;
    const path = this.#temporary;
    const { disk, onSynced } = this.#options;
    disk.submit([{ op: "sync", file: this.#file! }], (error) => {
      onSynced?.(disk.completedTimes().syncMs);
      this.#finish(error === null ? { message, path } : error.code);
    });
  }

  #finish(result: ReceivedSnapshot | string): void {
    if (this.#isOver) return;
    this.#isOver = true;
    const { disk, onDone } = this.#options;
    if (this.#file !== null) {
      // Queue the close behind writes in flight, or they could hit a file that reuses the
      // descriptor.
      const ops: DiskOp[] = [{ op: "close", file: this.#file }];
      if (typeof result === "string") ops.push({ op: "unlink", path: this.#temporary });
      disk.submit(ops, () => {});
    }
    onDone(result);
  }
}

function messageOf(frame: Uint8Array): Message | null {
  try {
    return decodeMessage(frame, 0, frame.length);
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}
