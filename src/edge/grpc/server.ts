import type { ByteSocket, SocketHandler } from "../../platform/network.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import { ConnectionSocketSide, type ConnectionOwner, GrpcConnection } from "./connection.ts";
import { ServerCore, type GrpcServerOptions } from "./core.ts";
import type { GrpcCounters } from "./counters.ts";
import { TICK_MS, UNREAD_FACTOR } from "./limits.ts";
import { Replies } from "./replies.ts";
import { Requests } from "./requests.ts";

/**
 * Serves an RPC service to HTTP/2 connections that others have accepted. Memory is limited by
 * `limits`; no input makes it throw.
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
    this.core = new ServerCore(options);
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
    return this.core.memoryUsedBytes;
  }

  /**
   * Serves a socket whose first bytes are those of HTTP/2. The caller passes these bytes, and all
   * later events, to the handler that is returned. Null when the door is full or closing; then the
   * caller closes the socket.
   */
  accept(socket: ByteSocket): SocketHandler | null {
    if (this.#stopping) return null;
    if (this.#connections.size >= this.core.limits.maxConnections) {
      this.core.counters.drop("connections");
      return null;
    }
    const connection = new GrpcConnection(this, socket);
    this.#connections.add(connection);
    this.#ticking ??= this.core.clock.startTimer(TICK_MS, this.#tick);
    connection.touch();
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
    // Not now: somebody may be in the midst of answering all of them.
    this.core.clock.defer(this.#shedLoad);
  }

  /**
   * Closes those connections that leave most unread. Output that this door has not sent yet does
   * not count: a large event for thousands of watchers takes many turns.
   */
  readonly #shedLoad = (): void => {
    const { core } = this;
    const { memoryBytes } = core.limits;
    const mostBytes = memoryBytes * UNREAD_FACTOR;
    const refused: [bytes: number, connection: GrpcConnection][] = [];
    let leftBytes = 0;
    for (const connection of this.#connections) {
      const bytes = connection.refusedBytes();
      if (bytes > 0) refused.push([bytes, connection]);
      leftBytes += bytes;
    }
    this.#isShedding = false;
    if (leftBytes > mostBytes) {
      refused.sort(([a], [b]) => b - a);
      for (const [bytes, connection] of refused) {
        if (leftBytes <= memoryBytes) break;
        leftBytes -= bytes;
        core.counters.drop("unread");
        connection.close();
      }
    }
    // The rest is offered to its readers in the next turns, and they may not take it.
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
    if (this.#connections.size > 0) this.#ticking = this.core.clock.startTimer(TICK_MS, this.#tick);
  };
}
