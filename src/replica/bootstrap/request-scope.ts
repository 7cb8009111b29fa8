import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { ByteSocket, Network } from "../../platform/network.ts";
import type { Platform } from "../../platform/platform.ts";
import type { Resolver } from "../../platform/resolver.ts";

/**
 * A platform for requests that can be cancelled together. `end` cancels their timers, closes their
 * connections and suppresses their callbacks.
 */
export class RequestScope {
  readonly platform: Platform;
  readonly #timers = new Set<TimerHandle>();
  readonly #sockets = new Set<ByteSocket>();
  #isOver = false;

  constructor(platform: Platform) {
    const { clock, network, resolver } = platform;
    this.platform = {
      ...platform,
      clock: this.#clockOn(clock),
      network: this.#networkOn(network),
      resolver: this.#resolverOn(resolver),
    };
  }

  end(): void {
    this.#isOver = true;
    for (const handle of this.#timers) this.platform.clock.cancelTimer(handle);
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Wraps a callback so that it is not called after `end`. */
  #while<A extends unknown[]>(callback: (...args: A) => void): (...args: A) => void {
    return (...args) => {
      if (!this.#isOver) callback(...args);
    };
  }

  #clockOn(clock: Clock): Clock {
    return {
      monotonicMs: () => clock.monotonicMs(),
      wallMs: () => clock.wallMs(),
      startTimer: (delayMs, callback) => {
        const handle = clock.startTimer(delayMs, () => {
          this.#timers.delete(handle);
          callback();
        });
        this.#timers.add(handle);
        return handle;
      },
      cancelTimer: (handle) => {
        this.#timers.delete(handle);
        clock.cancelTimer(handle);
      },
      defer: (callback) => clock.defer(this.#while(callback)),
    };
  }

  #networkOn(network: Network): Network {
    return {
      listen: (address, accept, ready) => network.listen(address, accept, ready),
      connect: (address, connected, failed) => {
        const taken = (socket: ByteSocket): void => {
          if (this.#isOver) socket.destroy();
          else connected(this.#own(socket));
        };
        network.connect(address, taken, this.#while(failed));
      },
    };
  }

  #own(socket: ByteSocket): ByteSocket {
    this.#sockets.add(socket);
    const attach = socket.attach.bind(socket);
    socket.attach = (handler) => {
      attach({
        onData: this.#while((chunk) => handler.onData(chunk)),
        onDrain: this.#while(() => handler.onDrain()),
        onEnd: this.#while(() => handler.onEnd()),
        onClose: this.#while((error) => handler.onClose(error)),
      });
    };
    return socket;
  }

  #resolverOn(resolver: Resolver): Resolver {
    return {
      lookupServices: (name, done) => resolver.lookupServices(name, this.#while(done)),
      lookupHost: (host, done) => resolver.lookupHost(host, this.#while(done)),
    };
  }
}
