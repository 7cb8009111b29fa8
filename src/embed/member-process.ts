import type { ByteSocket, Network, SocketHandler } from "../platform/network.ts";
import { NodeClock } from "../platform/node/clock.ts";
import type { Platform } from "../platform/platform.ts";
import { ProcessClock } from "../sim/world/process-clock.ts";

/**
 * Stands for the process of a member that shares ours. All timers and socket events of the member
 * pass through it, so that it can do what SIGSTOP, SIGCONT and SIGKILL do.
 */
export class MemberProcess {
  readonly #timers = new NodeClock();
  readonly #clock = new ProcessClock(this.#timers);
  readonly #sockets = new Set<ByteSocket>();
  readonly #death = Promise.withResolvers<void>();
  /** Resolves after `kill`. No promise of the member settles after that. */
  readonly killed = this.#death.promise;
  isKilled = false;
  isFrozen = false;

  /** The platform for the member. */
  adapt(platform: Platform): Platform {
    const { network, clientNetwork = network } = platform;
    return {
      ...platform,
      clock: this.#clock,
      network: this.#wrap(network),
      clientNetwork: this.#wrap(clientNetwork),
    };
  }

  freeze(): void {
    this.isFrozen = true;
    this.#clock.stall();
  }

  unfreeze(): void {
    this.isFrozen = false;
    this.#clock.resume();
  }

  kill(): void {
    this.#clock.die();
    this.#timers.close();
    this.isKilled = true;
    for (const socket of this.#sockets) socket.destroy();
    this.#death.resolve();
  }

  #wrap(network: Network): Network {
    return {
      listen: (address, accept, ready) =>
        network.listen(
          address,
          (socket) => this.#adopt(socket, accept),
          (result) => {
            if (!(result instanceof Error)) void this.killed.then(() => result.close());
            this.#clock.complete(() => ready(result));
          },
        ),
      connect: (address, connected, failed) =>
        network.connect(
          address,
          (socket) => this.#adopt(socket, connected),
          (error) => this.#clock.complete(() => failed(error)),
        ),
    };
  }

  /** A socket needs a handler at once, although a frozen member can attach its own only later. */
  #adopt(socket: ByteSocket, deliver: (socket: ByteSocket) => void): void {
    const clock = this.#clock;
    let handler: SocketHandler | undefined;
    this.#sockets.add(socket);
    socket.attach({
      onData: (chunk) => {
        const copy = new Uint8Array(chunk);
        clock.complete(() => handler?.onData(copy));
      },
      onDrain: () => clock.complete(() => handler?.onDrain()),
      onEnd: () => clock.complete(() => handler?.onEnd()),
      onClose: (error) => {
        this.#sockets.delete(socket);
        clock.complete(() => handler?.onClose(error));
      },
    });
    socket.attach = (own) => void (handler = own);
    if (this.isKilled) socket.destroy();
    clock.complete(() => deliver(socket));
  }
}
