import type { Clock } from "../../platform/clock.ts";
import type { Address, ByteSocket, Listener, Network } from "../../platform/network.ts";
import type { Platform } from "../../platform/platform.ts";
import { type Serve, ServerConnection } from "../../wire/http1/server.ts";

/**
 * A caller whose turn it is, and who is silent from one look to the next, is cut off, ms. etcd
 * allows 5 s; here a leader whose disk stalls for that long need not send its state again.
 */
const SILENCE_MS = 15_000;

/** What the handler of a request can do with its connection. */
export interface PeerConnection {
  /** Stops reading from the peer until `resume`. */
  pause(): void;
  resume(): void;
  /** Called once when the connection is gone. */
  onClose: () => void;
}

/** The listening addresses for other members, which speak HTTP/1.1. */
export class PeerPort {
  readonly #network: Network;
  readonly #clock: Clock;
  readonly #serve: (connection: PeerConnection) => Serve;
  readonly #connectionsMax: number;
  /** Open connections, the longest silent first; for each, whether it waits for this member. */
  readonly #sockets = new Map<ByteSocket, () => boolean>();
  readonly #listeners: Listener[] = [];
  #isClosed = false;

  /** `serve` makes the handler of one connection's requests. */
  constructor(
    platform: Pick<Platform, "network" | "clock" | "peerConnectionsMax">,
    serve: (connection: PeerConnection) => Serve,
  ) {
    this.#network = platform.network;
    this.#clock = platform.clock;
    this.#connectionsMax = platform.peerConnectionsMax ?? Infinity;
    this.#serve = serve;
  }

  /** Calls `ready` once, with the address that is listened on or with the reason why not. */
  listen(address: Address, ready: (result: Address | Error) => void): void {
    const accept = (socket: ByteSocket): void => this.#accept(socket);
    this.#network.listen(address, accept, (result) => {
      if (!(result instanceof Error)) {
        if (this.#isClosed) {
          result.close();
          return;
        }
        this.#listeners.push(result);
      }
      ready(result instanceof Error ? result : result.address);
    });
  }

  /** Stops listening and cuts every connection. */
  close(): void {
    this.#isClosed = true;
    for (const listener of this.#listeners) listener.close();
    for (const socket of this.#sockets.keys()) socket.destroy();
  }

  #accept(socket: ByteSocket): void {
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
    const http = new ServerConnection(socket, this.#serve(connection));
    const isOurTurn = (): boolean => isPaused || http.isAnswering;
    const look = (): void => {
      if (wasActive || isOurTurn()) timer = this.#clock.startTimer(SILENCE_MS, look);
      else socket.destroy();
      wasActive = isOurTurn();
    };
    let timer = this.#clock.startTimer(SILENCE_MS, look);
    socket.attach({
      onData: (chunk) => {
        wasActive = true;
        if (this.#sockets.delete(socket)) this.#sockets.set(socket, isOurTurn);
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
    this.#sockets.set(socket, isOurTurn);
    if (this.#sockets.size > this.#connectionsMax) this.#evict();
  }

  /**
   * Closes the longest silent connection that waits for nothing; at worst the newest. An etcd keeps
   * a thousand idle ones, which must not lock out other members.
   */
  #evict(): void {
    for (const [socket, isOurTurn] of this.#sockets) {
      if (isOurTurn()) continue;
      this.#sockets.delete(socket);
      socket.destroy();
      return;
    }
  }
}
