import net from "node:net";
import type { MessagePort, Transferable } from "node:worker_threads";
import type { Address, Listener } from "../../network.ts";
import { acceptedSocket, listenForStreams, type NodeSocket } from "../network.ts";
import type { NetworkShare } from "./protocol.ts";

/** An accepted connection on its way to the thread that serves it. */
interface Accepted {
  readonly listener: number;
  readonly stream: net.Socket;
}

/**
 * Accepts the connections of one network, and deals them out to all threads in turn. Every thread
 * has one, to take its part. Node cannot move unix sockets, so those stay where they are accepted.
 */
export class Acceptor {
  readonly #openCount: Int32Array;
  readonly #ports: readonly MessagePort[];
  readonly #serve: (listener: number, socket: NodeSocket) => void;
  #turn = 0;

  /** `serve` gets the connections of this thread. */
  constructor(share: NetworkShare, serve: (listener: number, socket: NodeSocket) => void) {
    this.#openCount = new Int32Array(share.openCount);
    this.#ports = share.ports;
    this.#serve = serve;
    for (const port of share.ports) port.on("message", this.#keep).on("messageerror", this.#closed);
  }

  /** Like `Network.listen`. While `max` connections are open, further ones are closed at once. */
  listen(
    { listener, address, max }: { listener: number; address: Address; max: number },
    ready: (result: Listener | Error) => void,
  ): void {
    const accept = (stream: net.Socket): void => {
      if (Atomics.load(this.#openCount, 0) >= max) return void stream.destroy();
      Atomics.add(this.#openCount, 0, 1);
      if (address.kind === "tcp") this.#deal({ listener, stream });
      else this.#keep({ listener, stream });
    };
    listenForStreams(address, max, accept, ready);
  }

  #deal(accepted: Accepted): void {
    const port = this.#ports[this.#turn];
    this.#turn = port === undefined ? 0 : this.#turn + 1;
    if (port === undefined) return this.#keep(accepted);
    try {
      port.postMessage(accepted, transferListOf(accepted.stream));
    } catch {
      // The move needs a second file descriptor for a moment, and the process may have none.
      if (accepted.stream.destroyed) this.#closed();
      else this.#keep(accepted);
    }
  }

  readonly #keep = ({ listener, stream }: Accepted): void => {
    this.#serve(listener, acceptedSocket(stream, this.#closed));
  };

  readonly #closed = (): void => void Atomics.sub(this.#openCount, 0, 1);
}

/** Whether this Node can move a TCP connection to another thread. */
export function canMoveSockets(): boolean {
  const stream = new net.Socket();
  try {
    structuredClone(stream, { transfer: transferListOf(stream) });
    return false;
  } catch (error) {
    // Only such a Node complains that this socket is not connected.
    return (error as NodeJS.ErrnoException).code === "ERR_WORKER_HANDLE_NOT_TRANSFERABLE";
  }
}

/** Node's types do not list sockets as transferable. */
function transferListOf(stream: net.Socket): Transferable[] {
  return [stream as unknown as Transferable];
}
