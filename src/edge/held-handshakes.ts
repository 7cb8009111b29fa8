import type { ByteSocket, SocketHandler } from "../platform/network.ts";
import type { Takeover } from "./sniffer.ts";

/** The sizes of the client's preface and of a frame's header (RFC 9113 §3.4 and §4.1). */
const PREFACE_BYTES = 24;
const FRAME_HEADER_BYTES = 9;
const FRAME_TYPE_HEADERS = 1;
/**
 * The most input that is buffered for a held connection. A connection that sends more is passed to
 * the server at once. A handshake has about 100 bytes.
 */
const HELD_BYTES_MAX = 512;

/**
 * Delays the server's HTTP/2 handshake while the member starts, as etcd does. A gRPC client uses a
 * connection only after the handshake, so it sends its calls to the other members meanwhile. A
 * client that sends a request without waiting, as a liveness probe does, is served at once.
 */
export class HeldHandshakes {
  readonly #serve: Takeover;
  /** The connections whose handshake is delayed. Null once the member is ready or stops. */
  #held: Set<HeldConnection> | null = new Set();

  constructor(serve: Takeover) {
    this.#serve = serve;
  }

  /** Takes a connection that has begun with the HTTP/2 preface. */
  readonly accept: Takeover = (socket) =>
    this.#held === null ? this.#serve(socket) : new HeldConnection(socket, this.#serve, this.#held);

  /** Passes the held connections to the server, and holds no further ones. */
  release(): void {
    for (const connection of this.#held ?? []) connection.release();
    this.#held = null;
  }
}

class HeldConnection implements SocketHandler {
  readonly #socket: ByteSocket;
  readonly #serve: Takeover;
  readonly #held: Set<HeldConnection>;
  #input = Buffer.alloc(0);
  #server: SocketHandler | null = null;

  constructor(socket: ByteSocket, serve: Takeover, held: Set<HeldConnection>) {
    this.#socket = socket;
    this.#serve = serve;
    this.#held = held;
    held.add(this);
  }

  release(): void {
    if (!this.#held.delete(this)) return;
    this.#server = this.#serve(this.#socket);
    if (this.#server === null) this.#socket.destroy();
    else this.#server.onData(this.#input);
    this.#input = Buffer.alloc(0);
  }

  onData(chunk: Uint8Array): void {
    if (!this.#held.has(this)) return this.#server?.onData(chunk);
    this.#input = Buffer.concat([this.#input, chunk]);
    if (this.#input.length > HELD_BYTES_MAX || hasRequest(this.#input)) this.release();
  }

  onDrain(): void {
    this.#server?.onDrain();
  }

  onSent(): void {
    this.#server?.onSent?.();
  }

  onEnd(): void {
    this.release();
    this.#server?.onEnd();
  }

  onClose(error: string | null): void {
    this.#held.delete(this);
    this.#server?.onClose(error);
  }
}

function hasRequest(input: Buffer): boolean {
  let at = PREFACE_BYTES;
  while (at + FRAME_HEADER_BYTES <= input.length) {
    if (input[at + 3] === FRAME_TYPE_HEADERS) return true;
    at += FRAME_HEADER_BYTES + input.readUIntBE(at, 3);
  }
  return false;
}
