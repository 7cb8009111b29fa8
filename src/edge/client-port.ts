import type { Clock, TimerHandle } from "../platform/clock.ts";
import type { Address, ByteSocket, Listener, Network } from "../platform/network.ts";
import { Sniffer, type SnifferOwner, type Takeover } from "./sniffer.ts";

/**
 * How long a new connection may take until its protocol is known, ms; grpc-go's time for a
 * handshake.
 */
const SNIFF_MS = 120_000;

/**
 * Most connections whose protocol is not known yet. One more closes the oldest of them, so that
 * half-open sockets cannot keep clients out.
 */
const UNDECIDED_MAX = 4096;

/** How often these connections are checked, ms. */
const SWEEP_MS = 5000;

/** Options of `ClientPort`; `http2` and `http1` serve the connections that arrive. */
export interface ClientPortOptions {
  readonly network: Network;
  readonly clock: Clock;
  readonly http2: Takeover;
  /** Absent: HTTP/2 only (`--listen-client-http-urls` moves HTTP elsewhere). */
  readonly http1?: Takeover;
}

/**
 * A listening address that serves both HTTP/2 (without an upgrade) and HTTP/1.1: the first bytes
 * tell which.
 */
export class ClientPort implements SnifferOwner {
  readonly http2: Takeover;
  readonly http1: Takeover | null;
  readonly #network: Network;
  readonly #clock: Clock;
  /**
   * Connections whose protocol is not known yet, oldest first, with the time when each was
   * accepted.
   */
  readonly #undecided = new Map<Sniffer, number>();
  #timer: TimerHandle | null = null;
  #listener: Listener | null = null;
  #closed = false;

  constructor(options: ClientPortOptions) {
    this.#network = options.network;
    this.#clock = options.clock;
    this.http2 = options.http2;
    this.http1 = options.http1 ?? null;
  }

  /** Calls `ready` once, with the address that is listened on or with the reason why not. */
  listen(address: Address, ready: (result: Address | Error) => void): void {
    const accept = (socket: ByteSocket): void => this.#accept(socket);
    this.#network.listen(address, accept, (result) => {
      if (result instanceof Error) return ready(result);
      if (this.#closed) result.close();
      else this.#listener = result;
      ready(result.address);
    });
  }

  /** Stops listening, and closes connections whose protocol is not known yet; the others go on. */
  close(): void {
    this.#closed = true;
    this.#listener?.close();
    this.#listener = null;
    for (const sniffer of [...this.#undecided.keys()]) sniffer.drop();
    if (this.#timer !== null) this.#clock.cancelTimer(this.#timer);
    this.#timer = null;
  }

  decided(sniffer: Sniffer): void {
    this.#undecided.delete(sniffer);
  }

  #accept(socket: ByteSocket): void {
    if (this.#closed) return socket.destroy();
    const sniffer = new Sniffer(this, socket);
    if (this.#undecided.size >= UNDECIDED_MAX) {
      const [oldest] = this.#undecided.keys();
      oldest?.drop();
    }
    this.#undecided.set(sniffer, this.#clock.monotonicMs());
    this.#timer ??= this.#clock.startTimer(SWEEP_MS, this.#sweep);
    socket.attach(sniffer);
  }

  readonly #sweep = (): void => {
    this.#timer = null;
    const oldestMs = this.#clock.monotonicMs() - SNIFF_MS;
    for (const [sniffer, acceptedMs] of this.#undecided) {
      if (acceptedMs > oldestMs) break;
      sniffer.drop();
    }
    if (this.#undecided.size > 0) this.#timer = this.#clock.startTimer(SWEEP_MS, this.#sweep);
  };
}
