import { assert } from "../../base/assert.ts";
import { Queue } from "../../base/queue.ts";
import type { Prng } from "../../base/prng.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket, SocketHandler } from "../../platform/network.ts";
import type { SlabCopier } from "./slab-copier.ts";

/** Simulated socket buffer size: `write` returns false when more bytes are in flight. */
const HIGH_WATER_BYTES = 256 * 1024;

/** How likely the bytes of one `write` arrive in two pieces. */
const SPLIT_CHANCE = 0.2;

/** The connection between two hosts, as the ends of a stream see it. */
export interface Link {
  readonly clock: Clock;
  readonly prng: Prng;
  /** Allocates the copies that are passed to receivers. */
  readonly copier: SlabCopier;
  /** Counts `bytes` that a stream sends. */
  countSent(bytes: number): void;
  /** Returns a random latency for one packet. */
  delayMs(from: string, to: string): number;
  /** True while traffic in this direction is blocked. */
  blocked(from: string, to: string): boolean;
  /** True while the process on `host` does not read its sockets. */
  stalled(host: string): boolean;
  /** Calls `callback` asynchronously, once the process on `host` is not stalled. */
  notify(host: string, callback: () => void): void;
}

/**
 * Fault probabilities on datagram ports (see `messagePorts`). A late message can be overtaken by
 * later ones. The values may be changed at any time.
 */
export interface MessageFaults {
  lossChance: number;
  duplicateChance: number;
  lateChance: number;
  /** The longest additional delay of a late message. */
  lateMs: number;
}

type Packet = { readonly atMs: number; readonly bytes: Uint8Array | null };

/** Why a socket closed. "silent" skips the handler, because the process has crashed. */
export type Closing = string | null | "silent";

/** Overwrites received bytes after the handler returns. */
const SCRUB = 0xdb;

/**
 * One end of a connection. Bytes arrive in order, but perhaps in other pieces. They wait while the
 * connection is cut or slow, or while the reader is paused.
 */
export class VirtualSocket implements ByteSocket {
  readonly host: string;
  readonly remoteAddress: string;
  readonly #link: Link;
  /** Null for a normal stream; otherwise each `write` is a message. */
  readonly #messageFaults: MessageFaults | null;
  #peer: VirtualSocket | null = null;
  #handler: SocketHandler | null = null;
  /** Data on its way to this end; null bytes stand for the end of the stream. */
  readonly #incoming = new Queue<Packet>();
  #lastAtMs = 0;
  #armed = false;
  #paused = false;
  #closed = false;
  #ended = false;
  #peerEnded = false;
  #queuedBytes = 0;
  #overFull = false;

  constructor(
    link: Link,
    ends: { readonly host: string; readonly remoteAddress: string },
    messageFaults: MessageFaults | null,
  ) {
    this.#link = link;
    this.host = ends.host;
    this.remoteAddress = ends.remoteAddress;
    this.#messageFaults = messageFaults;
  }

  /** Connects two ends. */
  static join(a: VirtualSocket, b: VirtualSocket): void {
    a.#peer = b;
    b.#peer = a;
  }

  get peerHost(): string {
    return this.#peer?.host ?? "";
  }

  get closed(): boolean {
    return this.#closed;
  }

  attach(handler: SocketHandler): void {
    assert(this.#handler === null, "a handler is attached already");
    this.#handler = handler;
    this.pump();
  }

  write(bytes: Uint8Array): boolean {
    if (this.#closed || this.#ended || bytes.length === 0) return !this.#overFull;
    if (this.#messageFaults !== null) {
      this.#post(bytes, this.#messageFaults);
      return true;
    }
    const cut =
      bytes.length > 1 && this.#link.prng.chance(SPLIT_CHANCE)
        ? this.#link.prng.between(1, bytes.length - 1)
        : bytes.length;
    this.#send(cut < bytes.length ? bytes.subarray(0, cut) : bytes);
    if (cut < bytes.length) this.#send(bytes.subarray(cut));
    this.#queuedBytes += bytes.length;
    if (this.#queuedBytes > HIGH_WATER_BYTES) this.#overFull = true;
    return !this.#overFull;
  }

  queuedBytes(): number {
    return this.#queuedBytes;
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.pump();
  }

  end(): void {
    if (this.#closed || this.#ended) return;
    this.#ended = true;
    this.#send(null);
  }

  destroy(): void {
    if (this.#closed) return;
    this.close(null);
    if (this.#peer !== null) this.#peer.#resetLater();
  }

  /** Closes this end and notifies its handler asynchronously. Undelivered input is lost. */
  close(reason: Closing): void {
    if (this.#closed) return;
    this.#closed = true;
    this.#incoming.clear();
    const handler = this.#handler;
    if (reason === "silent" || handler === null) return;
    this.#link.notify(this.host, () => handler.onClose(reason));
  }

  /** Schedules the delivery of queued data, one packet per clock step. */
  pump(): void {
    const packet = this.#incoming.peek();
    if (packet === undefined || this.#armed || this.#paused || this.#handler === null) return;
    if (this.#closed || this.#isHeldBack()) return;
    this.#armed = true;
    const { clock } = this.#link;
    clock.startTimer(Math.max(0, packet.atMs - clock.monotonicMs()), () => {
      this.#armed = false;
      this.#deliver();
      this.pump();
    });
  }

  #send(bytes: Uint8Array | null): void {
    const peer = this.#peer!;
    const { clock } = this.#link;
    peer.#lastAtMs = Math.max(peer.#lastAtMs, clock.monotonicMs() + this.#delayMs());
    this.#link.countSent(bytes?.length ?? 0);
    peer.#incoming.push({ atMs: peer.#lastAtMs, bytes });
    peer.pump();
  }

  /**
   * Sends a single message: it may get lost, arrive twice or late, and is lost if the connection is
   * cut.
   */
  #post(bytes: Uint8Array, messageFaults: MessageFaults): void {
    const { prng, clock } = this.#link;
    const peer = this.#peer!;
    if (prng.chance(messageFaults.lossChance)) return;
    do {
      const lateMs = prng.chance(messageFaults.lateChance)
        ? prng.float() * messageFaults.lateMs
        : 0;
      clock.startTimer(this.#delayMs() + lateMs, () => peer.#receive(bytes));
    } while (prng.chance(messageFaults.duplicateChance));
  }

  /**
   * Receives a single message. The receiver may keep the bytes: only tests listen here, and a copy
   * for each of the many messages would take too long.
   */
  #receive(bytes: Uint8Array): void {
    if (this.#closed || this.#link.blocked(this.peerHost, this.host)) return;
    if (this.#handler === null || this.#link.stalled(this.host)) {
      this.#incoming.push({ atMs: 0, bytes });
    } else {
      this.#handler.onData(bytes);
    }
  }

  #delayMs(): number {
    return this.#link.delayMs(this.host, this.peerHost);
  }

  #isHeldBack(): boolean {
    return this.#link.blocked(this.peerHost, this.host) || this.#link.stalled(this.host);
  }

  #deliver(): void {
    if (this.#closed || this.#paused || this.#isHeldBack()) return;
    const packet = this.#incoming.shift();
    if (packet === undefined) return;
    if (packet.bytes !== null) {
      if (this.#messageFaults === null) this.#peer!.#taken(packet.bytes.length);
      this.#lend(packet.bytes);
      return;
    }
    this.#peerEnded = true;
    this.#handler!.onEnd();
    this.#closeIfDone();
    this.#peer!.#closeIfDone();
  }

  /**
   * Copies the bytes only when they arrive, which finds writers that change them too early; and
   * clears the copy after the call, which finds readers that keep it.
   */
  #lend(bytes: Uint8Array): void {
    const lent = this.#link.copier.copy(bytes, 0, bytes.length);
    this.#handler!.onData(lent);
    lent.fill(SCRUB);
  }

  /** To be called when the other end has received some of the bytes that this end has written. */
  #taken(bytes: number): void {
    this.#queuedBytes -= bytes;
    if (this.#queuedBytes > 0 || !this.#overFull) return;
    this.#overFull = false;
    this.#link.notify(this.host, () => {
      if (!this.#closed) this.#handler?.onDrain();
    });
  }

  #closeIfDone(): void {
    if (this.#ended && this.#peerEnded && this.#incoming.size === 0) this.close(null);
  }

  #resetLater(): void {
    this.#link.clock.startTimer(this.#delayMs(), () => {
      // While the connection is cut, the peer does not learn of the reset.
      if (this.#link.blocked(this.peerHost, this.host)) this.#resetLater();
      else this.close("ECONNRESET");
    });
  }
}
