import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket, Network } from "../../platform/network.ts";
import { Message } from "../../raft/message.ts";
import type { Snapshot } from "../../raft/types.ts";
import { encodeHead } from "../../wire/http1/head.ts";
import { MessageReader } from "../../wire/http1/message-reader.ts";
import { lengthFramed } from "./frames.ts";
import { type Identity, identityFields } from "./identity.ts";
import { encodeMessage } from "./message-codec.ts";
import { hostField, peerAddress } from "./peer-address.ts";
import type { PeerUrls } from "./peer-urls.ts";
import { TransferThrottle, type Writes } from "../../platform/sched/transfer-throttle.ts";

/** Bytes that are sent in one turn of the event loop: half a millisecond. */
const TURN_BYTES = 256 * 1024;
/** Buffers that are used again: more than a socket queues before it asks us to wait. */
const PIECES_KEPT = 3;
/** A peer that has taken nothing for this time is given up. */
const IDLE_MS = 30_000;

/** The state of a member at one entry: what a snapshot says, and the bytes of its database. */
export interface OutgoingSnapshot {
  readonly snapshot: Snapshot;
  readonly totalBytes: number;
  /** Fetches the next `bytes`. False when they are not there yet: `onReady` is called then. */
  prepare(bytes: number, onReady: () => void): boolean;
  /** Fills `into` as far as there are bytes; returns how many. */
  read(into: Uint8Array): number;
  close(): void;
}

export interface SnapshotPostOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly identity: Identity;
  readonly urls: PeerUrls;
  /** The core's message; its snapshot is replaced by that of `image`. */
  readonly message: Message;
  readonly image: OutgoingSnapshot;
  /** The writes of this member, to which whole states give way. */
  readonly writes: () => Writes;
  /**
   * Called once. A peer that closes the connection after the last byte, without an answer, counts
   * as having the state: it may be restarting on it, and its next message will say what it has.
   */
  readonly onDone: (isDelivered: boolean) => void;
}

/** Sends the whole state to a peer that is too far behind for the log. */
export class SnapshotPost {
  readonly #options: SnapshotPostOptions;
  #socket: ByteSocket | null = null;
  #movedMs: number;
  #isOver = false;
  #isSent = false;
  readonly #pace: TransferThrottle;
  readonly #pieces: Uint8Array[] = [];
  /** How many of them, from the first on, the socket may still be sending. */
  #lent = 0;

  constructor(options: SnapshotPostOptions) {
    const { clock, network, urls } = options;
    this.#options = options;
    this.#movedMs = clock.monotonicMs();
    this.#pace = new TransferThrottle(options);
    const address = peerAddress(urls.current);
    if (address === null) {
      clock.defer(() => this.#finish(false));
      return;
    }
    network.connect(
      address,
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
    const { identity, urls, message, image } = this.#options;
    this.#socket = socket;
    let status = "";
    const reader = new MessageReader(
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
      onDrain: this.#goOn,
      onEnd: () => this.#finish(this.#isSent),
      onClose: () => this.#finish(this.#isSent),
    });
    const whole = Object.assign(new Message(message.type, message.to), message);
    whole.snapshot = image.snapshot;
    const first = lengthFramed(encodeMessage(whole));
    socket.write(
      encodeHead("POST /raft/snapshot HTTP/1.1", [
        hostField(urls.current),
        ...identityFields(identity),
        ["Content-Type", "application/octet-stream"],
        ["Content-Length", String(first.length + image.totalBytes)],
      ]),
    );
    socket.write(first);
    this.#write();
    this.#watch();
  }

  readonly #goOn = (): void => this.#pace.next(() => this.#write());

  /**
   * Writes one piece. The next follows when the disk has delivered it, the socket has room, and the
   * pace allows it.
   */
  #write(): void {
    const socket = this.#socket;
    if (socket === null || this.#isOver || this.#isSent) return;
    const { clock, image } = this.#options;
    this.#movedMs = clock.monotonicMs();
    if (!image.prepare(TURN_BYTES, this.#goOn)) return;
    const piece = this.#room(socket);
    const bytes = this.#read(image, piece);
    this.#isSent = bytes < piece.length;
    const hasCapacity = bytes > 0 && socket.write(piece.subarray(0, bytes));
    if (!hasCapacity || this.#isSent) return;
    // Already now, so that the disk works during the pause.
    const isThere = image.prepare(TURN_BYTES, this.#goOn);
    if (isThere) this.#goOn();
  }

  /**
   * A buffer for the next bytes. They are used again, as new memory for each piece costs as much as
   * sending it.
   */
  #room(socket: ByteSocket): Uint8Array {
    if (socket.copiesOnWrite === true && socket.queuedBytes() === 0) this.#lent = 0;
    if (this.#lent === PIECES_KEPT) return new Uint8Array(TURN_BYTES);
    const piece = (this.#pieces[this.#lent] ??= new Uint8Array(TURN_BYTES));
    this.#lent += 1;
    return piece;
  }

  /** Reads the next piece; -1 when a page cannot be read, which ends the transfer. */
  #read(image: OutgoingSnapshot, piece: Uint8Array): number {
    try {
      return image.read(piece);
    } catch {
      this.#finish(false);
      return -1;
    }
  }

  #watch(): void {
    const { clock } = this.#options;
    clock.startTimer(IDLE_MS / 4, () => {
      if (this.#isOver) return;
      // Also after the last byte: the peer has the state on its disk soon, or never.
      if (clock.monotonicMs() - this.#movedMs < IDLE_MS) this.#watch();
      else this.#finish(false);
    });
  }

  #finish(isDelivered: boolean): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#options.image.close();
    this.#socket?.destroy();
    this.#options.onDone(isDelivered);
  }
}
