import { hostOf } from "../../../base/address.ts";
import { assert } from "../../../base/assert.ts";
import type { ByteSocket, TlsUse } from "../../network.ts";
import { EOF, TIMED_OUT } from "../tls/failures.ts";
import {
  HANDSHAKE_TIMEOUT_MS,
  type HandshakeContext,
  QUEUE_WAIT_MS_MAX,
} from "../tls/handshake.ts";
import { HandshakeQueue, type Pending } from "../tls/handshake-queue.ts";
import type { Handshaker, HandshakeResult, Reload } from "../tls/handshaker.ts";
import { type Command, type HandshakeSide, sendMessage } from "./protocol.ts";
import { ThreadSocket } from "./thread-socket.ts";

/**
 * Has each handshake of an endpoint run by the I/O thread that has its socket. The limit of pending
 * handshakes is kept here, so that the heaviest host over all threads is the one that loses.
 */
export class ThreadHandshaker implements Handshaker {
  readonly #context: HandshakeContext;
  readonly #reload: Reload;
  readonly #endpoint: number;
  readonly #broadcast: (command: Command) => void;
  readonly #queue: HandshakeQueue;
  readonly #inFlight = new Set<ThreadSocket>();

  constructor(
    context: HandshakeContext,
    reload: Reload,
    endpoint: number,
    broadcast: (command: Command) => void,
  ) {
    const { clock, credentials } = context;
    const { pendingMax, ...options } = context.options;
    this.#context = context;
    this.#reload = reload;
    this.#endpoint = endpoint;
    this.#broadcast = broadcast;
    this.#queue = new HandshakeQueue(clock, pendingMax);
    broadcast({ type: "openTls", endpoint, options, files: credentials.validFiles() });
  }

  accept(socket: ByteSocket, use: TlsUse, done: (result: HandshakeResult) => void): void {
    assert(socket instanceof ThreadSocket, "TLS needs a socket of an I/O thread");
    const pending: Pending = {
      host: hostOf(socket.remoteAddress),
      start: () => {},
      fail: (reason) => abort(socket, reason),
    };
    this.#begin(socket, { use }, (result) => {
      this.#queue.remove(pending);
      done(result);
    });
    if (this.#inFlight.has(socket)) this.#queue.add(pending);
  }

  connect(socket: ByteSocket, serverName: string, done: (result: HandshakeResult) => void): void {
    assert(socket instanceof ThreadSocket, "TLS needs a socket of an I/O thread");
    this.#begin(socket, { serverName }, done);
  }

  /** Sends the last valid TLS files to every I/O thread. The threads read no files themselves. */
  filesChanged(): void {
    const files = this.#context.credentials.validFiles();
    this.#broadcast({ type: "useFiles", endpoint: this.#endpoint, files });
  }

  close(): void {
    for (const socket of this.#inFlight) abort(socket, EOF);
  }

  #begin(socket: ThreadSocket, side: HandshakeSide, done: (result: HandshakeResult) => void): void {
    const { clock } = this.#context;
    // The thread's own timer begins only when the thread gets to this command.
    const timeoutMs = HANDSHAKE_TIMEOUT_MS + ("use" in side ? QUEUE_WAIT_MS_MAX : 0);
    const timer = clock.startTimer(timeoutMs, () => abort(socket, TIMED_OUT));
    this.#inFlight.add(socket);
    socket.onHandshake = (failure) => {
      if (failure === null && socket.isGone) return abort(socket, EOF);
      socket.onHandshake = null;
      clock.cancelTimer(timer);
      this.#inFlight.delete(socket);
      done(failure ?? socket);
    };
    if (socket.isGone) return abort(socket, EOF);
    // Changed files pass through the same ring, so the thread has them before this command.
    this.#reload(() => {
      if (socket.isGone) return abort(socket, EOF);
      sendMessage(socket.outbox, { type: "secure", endpoint: this.#endpoint, id: socket.id, side });
    });
  }
}

function abort(socket: ThreadSocket, error: string): void {
  const fields = { "remote-addr": socket.remoteAddress, "server-name": "" };
  socket.destroy();
  socket.onHandshake?.({ error, fields });
}
