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

/** A request that needs a connection. One of its two callbacks is called, once. */
export interface Borrower {
  readonly connected: (connection: ReusableConnection) => void;
  readonly failed: (error: Error) => void;
}

/** Opens a connection, and calls one of the two callbacks. */
export type Dial = (
  connected: (socket: ByteSocket) => void,
  failed: (error: Error) => void,
) => void;

/** A borrower that has found no idle connection. */
interface Wait {
  readonly url: string;
  readonly dial: Dial;
  /** True while a new connection is being opened for this borrower. */
  isDialling: boolean;
}

/**
 * A pool of idle connections to the most recently used URL. A closed connection holds its port for
 * a minute (TIME_WAIT), so a few hundred new connections per second would exhaust the ports.
 *
 * A borrower gets a new connection or a returned one, whichever comes first. So requests share the
 * open connections while no more can be opened, as during an outage of DNS.
 */
export class IdleConnections {
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #idle = new Map<ReusableConnection, TimerHandle>();
  /** The connections to `#url` that are in use. */
  readonly #lent = new Set<ReusableConnection>();
  readonly #waiting = new Map<Borrower, Wait>();
  /** The dials in progress, including those whose borrower no longer waits. */
  #dials = 0;
  #url = "";

  /** A connection is closed after it was idle for `timeoutMs`. */
  constructor(clock: Clock, timeoutMs = IDLE_TIMEOUT_MS) {
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
  }

  /** Whether the pool has a connection to `url`, idle or in use. */
  reaches(url: string): boolean {
    return url === this.#url && this.#idle.size + this.#lent.size > 0;
  }

  /**
   * Lends `borrower` a connection to `url`. The borrower must return the connection with `keep` or
   * `discard`. Idle connections to another URL are closed.
   */
  borrow(url: string, dial: Dial, borrower: Borrower): void {
    if (url !== this.#url) this.clear();
    this.#url = url;
    const [connection] = this.#idle.keys();
    if (connection !== undefined) {
      this.#forget(connection);
      this.#lend(url, connection, borrower);
      return;
    }
    const wait = { url, dial, isDialling: false };
    this.#waiting.set(borrower, wait);
    // Dials that hang must not pile up while the open connections serve one request after another.
    if (this.#lent.size === 0 || this.#dials < this.#waiting.size) this.#dial(borrower, wait);
  }

  /** Ends the wait of `borrower` without calling it. */
  withdraw(borrower: Borrower): void {
    this.#waiting.delete(borrower);
  }

  /** Returns a connection to the pool after its response is complete. */
  keep(url: string, connection: ReusableConnection): void {
    const close = (): void => this.discard(connection);
    connection.onData = connection.onEnd = close;
    this.#lent.delete(connection);
    if (url !== this.#url) return close();
    for (const [borrower, wait] of this.#waiting) {
      if (wait.url === url) return this.#lend(url, connection, borrower);
    }
    this.#idle.set(connection, this.#clock.startTimer(this.#timeoutMs, close));
  }

  /** Closes a connection that cannot be used again. */
  discard(connection: ReusableConnection): void {
    this.#forget(connection);
    connection.socket.destroy();
    if (this.#lent.delete(connection) && this.#lent.size === 0) this.#dialForAll();
  }

  /** Closes all idle connections. Connections in use are closed when they are returned. */
  clear(): void {
    this.#url = "";
    this.#lent.clear();
    for (const connection of this.#idle.keys()) this.discard(connection);
    this.#dialForAll();
  }

  #lend(url: string, connection: ReusableConnection, borrower: Borrower): void {
    this.#waiting.delete(borrower);
    if (url === this.#url) this.#lent.add(connection);
    borrower.connected(connection);
  }

  /** Dials for each waiting borrower that has no dial yet. Call it when no connection is lent. */
  #dialForAll(): void {
    for (const [borrower, wait] of this.#waiting) if (!wait.isDialling) this.#dial(borrower, wait);
  }

  #dial(borrower: Borrower, wait: Wait): void {
    wait.isDialling = true;
    this.#dials += 1;
    wait.dial(
      (socket) => {
        this.#dials -= 1;
        const connection = new ReusableConnection(socket);
        if (this.#waiting.has(borrower)) this.#lend(wait.url, connection, borrower);
        else this.keep(wait.url, connection);
      },
      (error) => {
        this.#dials -= 1;
        wait.isDialling = false;
        if (!this.reaches(wait.url) && this.#waiting.delete(borrower)) borrower.failed(error);
      },
    );
  }

  #forget(connection: ReusableConnection): void {
    const timer = this.#idle.get(connection);
    if (timer !== undefined) this.#clock.cancelTimer(timer);
    this.#idle.delete(connection);
  }
}
