import type { HttpHandler } from "../../platform/http.ts";
import type { ByteSocket, SocketHandler } from "../../platform/network.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import { heaviestFirst, type Holding } from "../../platform/sched/fair-share.ts";
import { ConnectionSocketSide, type ConnectionOwner, GrpcConnection } from "./connection.ts";
import { ServerCore, type GrpcServerOptions } from "./core.ts";
import type { GrpcCounters } from "./counters.ts";
import { TICK_MS, UNREAD_FACTOR } from "./limits.ts";
import { Replies } from "./replies.ts";
import { Requests } from "./requests.ts";

/**
 * The gRPC front end: serves HTTP/2 connections that a listener has accepted. Its memory is bounded
 * by the `connections` account. No input makes it throw.
 */
export class GrpcServer implements ConnectionOwner {
  readonly core: ServerCore;
  readonly replies: Replies;
  readonly requests: Requests;
  readonly #connections = new Set<GrpcConnection>();
  #ticking: TimerHandle | null = null;
  #isShedding = false;
  #stopping = false;
  #drained: (() => void) | null = null;

  constructor(options: GrpcServerOptions) {
    this.core = new ServerCore(
      options,
      (call) => this.requests.stalled(call),
      () => [...this.#connections].flatMap((connection) => connection.holdings()),
    );
    this.replies = new Replies(this.core);
    this.requests = new Requests(this.core, this.replies);
  }

  get counters(): GrpcCounters {
    return this.core.counters;
  }

  /** Open connections. */
  get connections(): number {
    return this.#connections.size;
  }

  /** Live calls. */
  get calls(): number {
    return this.core.liveCalls;
  }

  /** Bytes held for replies and requests. */
  get memoryUsedBytes(): number {
    return this.core.memory.heldBytes;
  }

  /**
   * Serves a socket whose first bytes are those of HTTP/2. The caller passes these bytes, and all
   * later events, to the handler that is returned. Null when the server is closing; then
   * the caller closes the socket. With `httpOnly`, that handler gets all requests, even gRPC ones.
   */
  accept(socket: ByteSocket, httpOnly?: HttpHandler): SocketHandler | null {
    if (this.#stopping) return null;
    const connection = new GrpcConnection(this, socket, httpOnly);
    this.#connections.add(connection);
    this.#ticking ??= this.core.clock.startTimer(TICK_MS, this.#tick);
    connection.scheduleFlush();
    return new ConnectionSocketSide(connection);
  }

  /**
   * Accepts no new connections and calls; `drained` is called when the last connection has closed.
   */
  shutdown(drained: () => void): void {
    this.#stopping = true;
    this.#drained = drained;
    for (const connection of [...this.#connections]) connection.shutdown();
    this.#checkDrained();
  }

  /** Closes every connection at once; current calls are cancelled. */
  close(): void {
    this.#stopping = true;
    for (const connection of [...this.#connections]) connection.close();
    if (this.#ticking !== null) this.core.clock.cancelTimer(this.#ticking);
    this.#ticking = null;
  }

  forget(connection: GrpcConnection): void {
    this.#connections.delete(connection);
    this.#checkDrained();
  }

  shedLoad(): void {
    if (this.#isShedding) return;
    this.#isShedding = true;
    // Deferred, because the caller may be iterating over calls that closing would cancel.
    this.core.clock.defer(this.#shedLoad);
  }

  /**
   * Disconnects the clients with the most unread output. Output that only waits for a time slice
   * does not count: a large event for thousands of watchers takes many event-loop iterations.
   */
  readonly #shedLoad = (): void => {
    const { core } = this;
    const memoryBytes = core.memory.capBytes;
    const mostBytes = memoryBytes * UNREAD_FACTOR;
    const refused: Holding[] = [];
    let leftBytes = 0;
    for (const connection of this.#connections) {
      const bytes = connection.refusedBytes();
      if (bytes > 0) refused.push(connection.asHolding(bytes));
      leftBytes += bytes;
    }
    this.#isShedding = false;
    if (leftBytes > mostBytes) {
      for (const holding of heaviestFirst(refused)) {
        if (leftBytes <= memoryBytes) break;
        leftBytes -= holding.amount;
        holding.evict();
      }
    }
    // Check again: clients may also leave unread the output that was not offered to them yet.
    if (core.unreadBytes > mostBytes) this.shedLoad();
  };

  #checkDrained(): void {
    if (this.#connections.size > 0 || this.#drained === null) return;
    const drained = this.#drained;
    this.#drained = null;
    this.core.clock.defer(drained);
  }

  readonly #tick = (): void => {
    this.#ticking = null;
    const nowMs = this.core.clock.monotonicMs();
    for (const connection of [...this.#connections]) connection.tick(nowMs);
    this.core.buffers.trim(nowMs);
    if (this.#connections.size > 0) this.#ticking = this.core.clock.startTimer(TICK_MS, this.#tick);
  };
}
