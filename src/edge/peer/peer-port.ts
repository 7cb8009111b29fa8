import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket } from "../../platform/network.ts";
import type { Platform } from "../../platform/platform.ts";
import { type Exchange, type Serve, ServerConnection } from "../../wire/http1/server.ts";
import type { PeerConnection } from "../../consensus/transport/snapshot-receiver.ts";
import { errorReply } from "../../wire/http1/reply.ts";
import { isBrowser } from "../http/origin.ts";

/**
 * A connection is closed after a full interval in which we waited for the peer to send. etcd allows
 * 5 s; with more, a short disk stall on the leader does not abort a snapshot transfer.
 */
const IDLE_CHECK_MS = 15_000;

/** Handles one request that arrived on `connection`. */
export type PeerHandler = (exchange: Exchange, connection: PeerConnection) => ReturnType<Serve>;

/**
 * Answers at once instead of holding the request: members that bootstrap together query each other
 * before any of them runs.
 */
export const UNAVAILABLE: PeerHandler = (exchange) => {
  exchange.reply(errorReply(503, "this member does not serve peers at the moment"));
  return { onBody: () => {}, onEnd: () => {} };
};

/** Every other caller is trusted as a member, and a browser is never one. */
const NO_PAGES: PeerHandler = (exchange) => {
  exchange.reply(errorReply(403, "Web pages may not use the peer port."));
  return { onBody: () => {}, onEnd: () => {} };
};

/** The HTTP/1.1 server behind the peer listeners. It answers 503 while no handler is attached. */
export class PeerPort {
  readonly #clock: Clock;
  readonly #connectionsMax: number;
  /** Open connections, longest idle first; for each, whether it is waiting for this member. */
  readonly #sockets = new Map<ByteSocket, () => boolean>();
  #handler = UNAVAILABLE;

  constructor(platform: Pick<Platform, "clock" | "peerConnectionsMax">) {
    this.#clock = platform.clock;
    this.#connectionsMax = platform.peerConnectionsMax ?? Infinity;
  }

  /** Sends all further requests to `handler`. */
  attach(handler: PeerHandler): void {
    this.#handler = handler;
  }

  /** Removes the handler, and closes every connection so that no request in flight reaches it. */
  detach(): void {
    this.#handler = UNAVAILABLE;
    for (const socket of this.#sockets.keys()) socket.destroy();
  }

  /** Serves a newly accepted connection. */
  accept(socket: ByteSocket): void {
    let wasActive = false;
    let isPaused = false;
    const connection: PeerConnection = {
      pause: () => {
        isPaused = true;
        socket.pause();
      },
      resume: () => {
        isPaused = false;
        wasActive = true;
        socket.resume();
      },
      onClose: () => {},
    };
    const http = new ServerConnection(socket, (exchange) => {
      const isRefused = isBrowser(exchange.request) && exchange.request.target !== "/version";
      return (isRefused ? NO_PAGES : this.#handler)(exchange, connection);
    });
    const awaitsUs = (): boolean => isPaused || http.isAnswering;
    const poll = (): void => {
      if (wasActive || awaitsUs()) timer = this.#clock.startTimer(IDLE_CHECK_MS, poll);
      else socket.destroy();
      wasActive = awaitsUs();
    };
    let timer = this.#clock.startTimer(IDLE_CHECK_MS, poll);
    socket.attach({
      onData: (chunk) => {
        wasActive = true;
        if (this.#sockets.delete(socket)) this.#sockets.set(socket, awaitsUs);
        http.push(chunk);
      },
      onDrain: () => {},
      onEnd: () => socket.end(),
      onClose: () => {
        this.#clock.cancelTimer(timer);
        this.#sockets.delete(socket);
        connection.onClose();
      },
    });
    this.#sockets.set(socket, awaitsUs);
    if (this.#sockets.size > this.#connectionsMax) this.#evict();
  }

  /**
   * Closes the longest idle connection that is not waiting for a response, which may be the new
   * one. etcd keeps up to a thousand idle connections, and they must not lock out other members.
   */
  #evict(): void {
    for (const [socket, awaitsUs] of this.#sockets) {
      if (awaitsUs()) continue;
      this.#sockets.delete(socket);
      socket.destroy();
      return;
    }
  }
}
