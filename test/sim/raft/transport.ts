import type { Clock } from "../../../src/platform/clock.ts";
import type { ByteSocket, Network } from "../../../src/platform/network.ts";

/** After a failed connection, a host is not tried again for this time, in ms. */
const PAUSE_MS = 100;

/**
 * Receives a message. `answer` sends a reply on the same connection. `bytes` may be reused after
 * the call.
 */
export type Receiver = (bytes: Uint8Array, answer: (bytes: Uint8Array) => void) => void;

/**
 * Listens on a port. Each `write` arrives as one message; see `messagePorts` of the simulated
 * network.
 */
export function receiveOn(network: Network, port: number, receive: Receiver): void {
  const accept = (socket: ByteSocket): void => attach(socket, receive);
  network.listen({ kind: "tcp", host: "0.0.0.0", port }, accept, () => {});
}

function attach(socket: ByteSocket, receive: Receiver, lost: () => void = () => {}): void {
  const answer = (bytes: Uint8Array): void => void socket.write(bytes);
  socket.attach({
    onData: (bytes) => receive(bytes, answer),
    onDrain: () => {},
    onEnd: () => {},
    onClose: lost,
  });
}

/** Sends messages to hosts and connects to them when needed. */
export class Transport {
  readonly #clock: Clock;
  readonly #network: Network;
  readonly #port: number;
  readonly #receive: Receiver;
  /** The connection to each host; null while it is being made. */
  readonly #sockets = new Map<string, ByteSocket | null>();

  /** `receive` gets the replies. */
  constructor(
    { clock, network }: { readonly clock: Clock; readonly network: Network },
    port: number,
    receive: Receiver,
  ) {
    this.#clock = clock;
    this.#network = network;
    this.#port = port;
    this.#receive = receive;
  }

  /**
   * Sends a message. Returns false when there is no connection yet: the message is lost, but a
   * later one may arrive.
   */
  send(host: string, bytes: Uint8Array): boolean {
    const socket = this.#sockets.get(host);
    if (socket === undefined) this.#connect(host);
    if (socket === undefined || socket === null) return false;
    socket.write(bytes);
    return true;
  }

  #connect(host: string): void {
    this.#sockets.set(host, null);
    const forget = (): void => void this.#sockets.delete(host);
    const connected = (socket: ByteSocket): void => {
      this.#sockets.set(host, socket);
      attach(socket, this.#receive, forget);
    };
    const failed = (): void => void this.#clock.startTimer(PAUSE_MS, forget);
    this.#network.connect({ kind: "tcp", host, port: this.#port }, connected, failed);
  }
}
