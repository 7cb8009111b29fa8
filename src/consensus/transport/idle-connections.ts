import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { ByteSocket } from "../../platform/network.ts";

/** How long an idle connection is kept: well below the 5 s after which etcd closes it. */
const IDLE_TIMEOUT_MS = 2000;

/** A connection whose event handlers are replaced for each request. */
export class ReusableConnection {
  readonly socket: ByteSocket;
  onData: (chunk: Uint8Array) => void = () => {};
  /** No more data will arrive. `isOrderly` is true after a FIN. May be called twice. */
  onEnd: (isOrderly: boolean) => void = () => {};

  constructor(socket: ByteSocket) {
    this.socket = socket;
    socket.attach({
      onData: (chunk) => this.onData(chunk),
      onDrain: () => {},
      onEnd: () => this.onEnd(true),
      onClose: () => this.onEnd(false),
    });
  }
}

/**
 * A pool of idle connections to the most recently used URL. A closed connection holds its port for
 * a minute (TIME_WAIT), so a few hundred new connections per second would exhaust the ports.
 */
export class IdleConnections {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #idle = new Map<ReusableConnection, TimerHandle>();
  #url = "";

  /** A connection is closed after it was idle for `timeoutMs`. */
  constructor(clock: Clock, timeoutMs = IDLE_TIMEOUT_MS) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** An idle connection to `url`, if there is one. Those to another URL are closed. */
  take(url: string): ReusableConnection | undefined {
    if (url !== this.#url) this.clear();
    this.#url = url;
    const [connection] = this.#idle.keys();
    if (connection !== undefined) this.#forget(connection);
    return connection;
  }

  /** Returns a connection to the pool after its response is complete. */
  keep(url: string, connection: ReusableConnection): void {
    const close = (): void => this.#close(connection);
    connection.onData = connection.onEnd = close;
    if (url === this.#url)
      this.#idle.set(connection, this.#clock.startTimer(this.#timeoutMs, close));
    else close();
  }

  /** Closes all idle connections. Connections in use are closed when they are returned. */
  clear(): void {
    this.#url = "";
    for (const connection of this.#idle.keys()) this.#close(connection);
  }

  #close(connection: ReusableConnection): void {
    this.#forget(connection);
    connection.socket.destroy();
  }

  #forget(connection: ReusableConnection): void {
    const timer = this.#idle.get(connection);
    if (timer !== undefined) this.#clock.cancelTimer(timer);
    this.#idle.delete(connection);
  }
}
