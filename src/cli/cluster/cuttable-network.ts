import type { Address, ByteSocket, Listener, Network } from "../../platform/network.ts";

/** A network that can be partitioned: existing connections break and new ones are refused. */
export class CuttableNetwork implements Network {
  readonly #network: Network;
  /** Weak references, because only a socket's owner is notified when it closes. */
  readonly #sockets = new Set<WeakRef<ByteSocket>>();
  readonly #collected = new FinalizationRegistry((socket: WeakRef<ByteSocket>) => {
    this.#sockets.delete(socket);
  });
  #isCut = false;

  constructor(network: Network) {
    this.#network = network;
  }

  /** Starts or heals the partition. */
  toggle(): void {
    this.#isCut = !this.#isCut;
    if (this.#isCut) for (const socket of this.#sockets) socket.deref()?.destroy();
  }

  listen(
    address: Address,
    accept: (socket: ByteSocket) => void,
    ready: (result: Listener | Error) => void,
  ): void {
    const onSocket = (socket: ByteSocket): void => {
      if (this.#admit(socket)) accept(socket);
    };
    this.#network.listen(address, onSocket, ready);
  }

  connect(
    address: Address,
    connected: (socket: ByteSocket) => void,
    failed: (error: Error) => void,
  ): void {
    const onSocket = (socket: ByteSocket): void => {
      if (this.#admit(socket)) connected(socket);
      else failed(new Error("ENETUNREACH this member is cut off"));
    };
    this.#network.connect(address, onSocket, failed);
  }

  /** Remembers a new socket; while the network is cut, closes it and returns false. */
  #admit(socket: ByteSocket): boolean {
    if (this.#isCut) {
      socket.destroy();
      return false;
    }
    const held = new WeakRef(socket);
    this.#sockets.add(held);
    this.#collected.register(socket, held);
    return true;
  }
}
