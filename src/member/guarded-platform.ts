import type { Clock } from "../platform/clock.ts";
import { DiskError } from "../platform/disk.ts";
import type { ByteSocket, Network, SocketHandler } from "../platform/network.ts";
import type { Platform } from "../platform/platform.ts";
import { BoltError } from "../storage/bolt/pages/error.ts";

/**
 * Wraps a platform so that the first disk fault thrown in a timer or socket callback goes to
 * `onFault`. Readers that can survive a damaged page catch its error before
 * (docs/design/damage.md#damaged-pages). Any other work is half done, so the member must stop
 * writing; later errors are ignored. Any other error is a bug and is rethrown. Disk callbacks need
 * no guard, because they read no pages.
 */
export function guardedPlatform(platform: Platform, onFault: (error: Error) => void): Platform {
  const guard = new Guard(onFault);
  const { clock, network, clientNetwork = network } = platform;
  return {
    ...platform,
    clock: new GuardedClock(clock, guard),
    network: new GuardedNetwork(network, guard),
    clientNetwork: new GuardedNetwork(clientNetwork, guard),
  };
}

class Guard {
  readonly #onFault: (error: Error) => void;
  #hasFailed = false;

  constructor(onFault: (error: Error) => void) {
    this.#onFault = onFault;
  }

  run(callback: () => void): void {
    try {
      callback();
    } catch (error) {
      this.caught(error);
    }
  }

  /** Handles what a callback threw. */
  caught(error: unknown): void {
    if (this.#hasFailed) return;
    if (!(error instanceof BoltError || error instanceof DiskError)) throw error;
    this.#hasFailed = true;
    this.#onFault(error);
  }
}

class GuardedClock implements Clock {
  readonly #clock: Clock;
  readonly #guard: Guard;

  constructor(clock: Clock, guard: Guard) {
    this.#clock = clock;
    this.#guard = guard;
  }

  monotonicMs(): number {
    return this.#clock.monotonicMs();
  }

  wallMs(): number {
    return this.#clock.wallMs();
  }

  startTimer(delayMs: number, callback: () => void): number {
    return this.#clock.startTimer(delayMs, () => this.#guard.run(callback));
  }

  cancelTimer(handle: number): void {
    this.#clock.cancelTimer(handle);
  }

  defer(callback: () => void): void {
    this.#clock.defer(() => this.#guard.run(callback));
  }

  idleMs(): number {
    return this.#clock.idleMs?.() ?? 0;
  }

  stepAside(): void {
    this.#clock.stepAside?.();
  }
}

class GuardedNetwork implements Network {
  readonly #network: Network;
  readonly #guard: Guard;

  constructor(network: Network, guard: Guard) {
    this.#network = network;
    this.#guard = guard;
  }

  listen(
    address: Parameters<Network["listen"]>[0],
    accept: (socket: ByteSocket) => void,
    ready: Parameters<Network["listen"]>[2],
  ): void {
    this.#network.listen(address, (socket) => accept(guardedSocket(socket, this.#guard)), ready);
  }

  connect(
    address: Parameters<Network["connect"]>[0],
    connected: (socket: ByteSocket) => void,
    failed: (error: Error) => void,
  ): void {
    const guarded = (socket: ByteSocket): void => connected(guardedSocket(socket, this.#guard));
    this.#network.connect(address, guarded, failed);
  }
}

/** Guards the handler only and returns the socket itself, so that writing costs nothing more. */
function guardedSocket(socket: ByteSocket, guard: Guard): ByteSocket {
  const attach = socket.attach.bind(socket);
  socket.attach = (handler) => attach(new GuardedHandler(handler, guard));
  return socket;
}

class GuardedHandler implements SocketHandler {
  readonly #handler: SocketHandler;
  readonly #guard: Guard;

  constructor(handler: SocketHandler, guard: Guard) {
    this.#handler = handler;
    this.#guard = guard;
  }

  onData(chunk: Uint8Array): void {
    try {
      this.#handler.onData(chunk);
    } catch (error) {
      this.#guard.caught(error);
    }
  }

  onDrain(): void {
    try {
      this.#handler.onDrain();
    } catch (error) {
      this.#guard.caught(error);
    }
  }

  onSent(): void {
    this.#guard.run(() => this.#handler.onSent?.());
  }

  onEnd(): void {
    try {
      this.#handler.onEnd();
    } catch (error) {
      this.#guard.caught(error);
    }
  }

  onClose(error: string | null): void {
    try {
      this.#handler.onClose(error);
    } catch (thrown) {
      this.#guard.caught(thrown);
    }
  }
}
