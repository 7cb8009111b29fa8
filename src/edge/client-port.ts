import type { Clock, TimerHandle } from "../platform/clock.ts";
import type { ByteSocket } from "../platform/network.ts";
import type { ClientTable } from "../platform/sched/client-table.ts";
import type { LimitLog } from "../platform/sched/limit-log.ts";
import type { MemoryBudget } from "../platform/sched/memory-budget.ts";
import { Sniffer, type SnifferOwner, type Takeover } from "./sniffer.ts";

/** The time limit for detecting a connection's protocol: grpc-go's handshake timeout. */
const SNIFF_MS = 120_000;

/**
 * The limit for connections of unknown protocol. Beyond it the oldest is closed, so that idle
 * sockets cannot lock clients out.
 */
const UNDECIDED_MAX = 4096;

/** How often these connections are checked, ms. */
const SWEEP_MS = 5000;

/** `http2` and `http1` serve the connections of each protocol. */
export interface ClientPortOptions {
  readonly clock: Clock;
  /** Its table of clients limits the connections of all ports together. */
  readonly memory: MemoryBudget;
  readonly http2: Takeover;
  /** Absent: HTTP/2 only (`--listen-client-http-urls` moves HTTP elsewhere). */
  readonly http1?: Takeover;
}

/** Routes each connection to an HTTP/2 or an HTTP/1.1 server, according to its first bytes. */
export class ClientPort implements SnifferOwner {
  readonly clients: ClientTable;
  readonly http2: Takeover;
  readonly http1: Takeover | null;
  readonly #clock: Clock;
  readonly #limitLog: LimitLog;
  /**
   * Connections whose protocol is not known yet, oldest first, with the time when each was
   * accepted.
   */
  readonly #undecided = new Map<Sniffer, number>();
  #timer: TimerHandle | null = null;

  constructor(options: ClientPortOptions) {
    this.#clock = options.clock;
    this.#limitLog = options.memory.limitLog;
    this.clients = options.memory.clients;
    this.http2 = options.http2;
    this.http1 = options.http1 ?? null;
  }

  /** Closes the connections whose protocol is not known yet. */
  close(): void {
    for (const sniffer of [...this.#undecided.keys()]) sniffer.drop();
    if (this.#timer !== null) this.#clock.cancelTimer(this.#timer);
    this.#timer = null;
  }

  decided(sniffer: Sniffer): void {
    this.#undecided.delete(sniffer);
  }

  /** Serves a newly accepted connection. */
  accept(socket: ByteSocket): void {
    const sniffer = new Sniffer(this, socket);
    if (!this.clients.add(sniffer, this.#clock)) return socket.destroy();
    if (this.#undecided.size >= UNDECIDED_MAX) {
      const [oldest] = this.#undecided.keys();
      this.#limitLog.reachedAt("too many silent connections", oldest!.remoteAddress);
      oldest!.drop();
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
