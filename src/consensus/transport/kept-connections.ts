import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { ByteSocket } from "../../platform/network.ts";

/** How long a connection waits for the next request, ms: well below the 5 s that etcd allows. */
const KEPT_MS = 2000;

/** A connection whose events go to whoever uses it at the moment. */
export class Line {
  readonly socket: ByteSocket;
  onData: (chunk: Uint8Array) => void = () => {};
  /** Nothing more will come; `isOrderly`: the other side said so. May be called twice. */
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
 * Idle connections to the URL that was asked last. A closed connection blocks its port for a
 * minute, so some hundred requests a second, each on its own, would use up all ports.
 */
export class KeptConnections {
  readonly #clock: Clock;
  readonly #idle = new Map<Line, TimerHandle>();
  #url = "";

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** An idle connection to `url`, if there is one. Those to another URL are closed. */
  take(url: string): Line | undefined {
    if (url !== this.#url) this.clear();
    this.#url = url;
    const [line] = this.#idle.keys();
    if (line !== undefined) this.#forget(line);
    return line;
  }

  /** Takes over a connection to `url` whose answer is complete. */
  keep(url: string, line: Line): void {
    const close = (): void => this.#close(line);
    line.onData = line.onEnd = close;
    if (url === this.#url) this.#idle.set(line, this.#clock.startTimer(KEPT_MS, close));
    else close();
  }

  /** Closes all idle connections, and those that are in use when they come back. */
  clear(): void {
    this.#url = "";
    for (const line of this.#idle.keys()) this.#close(line);
  }

  #close(line: Line): void {
    this.#forget(line);
    line.socket.destroy();
  }

  #forget(line: Line): void {
    const timer = this.#idle.get(line);
    if (timer !== undefined) this.#clock.cancelTimer(timer);
    this.#idle.delete(line);
  }
}
