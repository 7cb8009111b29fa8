import { ChunkedBody, type Wire } from "./chunked-body.ts";
import { encodeHead, type Head, type HeadField, requestOf, statusLine } from "./head.ts";
import { Http1Reader } from "./message-reader.ts";
import type { HttpReply, HttpRequest } from "../../platform/http.ts";
import type { ByteSocket } from "../../platform/network.ts";

/** A request that is being handled. */
export interface Exchange {
  readonly request: HttpRequest;
  /** Answers with a complete body. To be called once, and not after `stream`. */
  reply(reply: HttpReply): void;
  /** Answers 200 with a body whose length is not known. */
  stream(fields: readonly HeadField[]): ChunkedBody;
}

/**
 * Handles a request, and returns the functions that get its body. The bytes are valid only during
 * the call.
 */
export type Serve = (exchange: Exchange) => {
  onBody(bytes: Uint8Array, start: number, end: number): void;
  /** See `MessageHandler.onTrailer`. */
  onTrailer?(line: string): void;
  /** The request is complete. */
  onEnd(): void;
};

/** A new request is refused above this much unread output, so that responses cannot pile up. */
const UNREAD_BYTES_MAX = 256 * 1024;

type ServerWire = Wire & Pick<ByteSocket, "remoteAddress" | "tls">;

const DISCARD_BODY = { onBody: () => {}, onEnd: () => {} };

/** The server's side of one HTTP/1.1 connection: one request after the other (RFC 9112). */
export class ServerConnection {
  readonly #wire: ServerWire;
  readonly #serve: Serve;
  readonly #reader: Http1Reader;
  #bodyHandler: ReturnType<Serve> = DISCARD_BODY;
  #isAnswered = true;
  #isRequestComplete = false;

  constructor(wire: ServerWire, serve: Serve) {
    this.#wire = wire;
    this.#serve = serve;
    this.#reader = new Http1Reader(
      {
        onHead: (head) => this.#begin(head),
        onBody: (bytes, start, end) => this.#bodyHandler.onBody(bytes, start, end),
        onTrailer: (line) => this.#bodyHandler.onTrailer?.(line),
        onEnd: () => {
          this.#isRequestComplete = true;
          this.#bodyHandler.onEnd();
        },
        onMalformed: (reason) => this.#refuse(reason),
      },
      false,
    );
  }

  /** True while the client has nothing to send: it waits for an answer, or reads a stream. */
  get isAnswering(): boolean {
    return this.#isRequestComplete && !this.#isAnswered;
  }

  /** Reads bytes from the client. */
  push(bytes: Uint8Array): void {
    this.#reader.push(bytes);
  }

  #begin(head: Head): void {
    this.#isRequestComplete = false;
    // Pipelining is not supported: peers wait for a response before the next request.
    if (!this.#isAnswered || this.#wire.queuedBytes() > UNREAD_BYTES_MAX) {
      this.#refuse("a request before the answer to the last one");
      return;
    }
    this.#isAnswered = false;
    const keepsAlive = head.fields.get("connection")?.toLowerCase() !== "close";
    this.#bodyHandler = this.#serve({
      request: requestOf(head, this.#wire),
      reply: (reply) => this.#reply(reply, keepsAlive),
      stream: (fields) => this.#stream(fields),
    });
  }

  #reply({ status, headers, body }: HttpReply, keepsAlive: boolean): void {
    const bytes = typeof body === "string" ? new TextEncoder().encode(body) : body;
    const own: HeadField[] = status === 204 ? [] : [["Content-Length", String(bytes.length)]];
    if (!keepsAlive) own.push(["Connection", "close"]);
    this.#isAnswered = true;
    this.#wire.write(encodeHead(statusLine(status), [...headers, ...own]));
    if (bytes.length > 0) this.#wire.write(bytes);
    if (!keepsAlive) this.#wire.end();
  }

  #stream(fields: readonly HeadField[]): ChunkedBody {
    this.#wire.write(encodeHead(statusLine(200), [...fields, ["Transfer-Encoding", "chunked"]]));
    return new ChunkedBody(this.#wire);
  }

  #refuse(reason: string): void {
    this.#reader.stop();
    this.#bodyHandler = DISCARD_BODY;
    this.#isAnswered = true;
    const body = new TextEncoder().encode(`400 Bad Request: ${reason}`);
    const fields: HeadField[] = [
      ["Connection", "close"],
      ["Content-Length", String(body.length)],
    ];
    this.#wire.write(encodeHead(statusLine(400), fields));
    this.#wire.write(body);
    this.#wire.end();
  }
}
