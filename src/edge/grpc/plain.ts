/** HTTP/2 requests that are not gRPC: health checks, metrics and the JSON gateway. */
import type {
  HttpBody,
  HttpHandler,
  HttpHeaders,
  HttpListener,
  HttpReply,
  HttpResponse,
} from "../../platform/http.ts";
import type { ByteSocket } from "../../platform/network.ts";
import { encodeConstantBlock } from "../../wire/h2/hpack/encoder.ts";
import { ErrorCode, type HeaderList } from "../../wire/h2/types.ts";
import { addField, headersBytes } from "../../wire/http1/head.ts";
import type { CallConnection, PlainReceiver } from "./call.ts";
import type { ServerCore } from "./core.ts";

/** Memory of a request besides its headers, including a gateway call with a small body, bytes. */
const REQUEST_BYTES = 4096;

/** Longest path, method or authority of a plain request, characters. */
const PATH_MAX = 8192;

/** The plain requests of one connection. */
export class PlainRequests implements PlainReceiver {
  readonly core: ServerCore;
  readonly connection: CallConnection;
  /** By stream id. An exchange stays until both its request and its response have ended. */
  readonly exchanges = new Map<number, PlainExchange>();
  readonly isHttpOnly: boolean;
  readonly #socket: ByteSocket;
  readonly #handler: HttpHandler | null;

  /** With `httpOnly`, that handler gets all requests, and the connection serves no gRPC. */
  constructor(
    core: ServerCore,
    connection: CallConnection,
    socket: ByteSocket,
    httpOnly?: HttpHandler,
  ) {
    this.core = core;
    this.connection = connection;
    this.isHttpOnly = httpOnly !== undefined;
    this.#socket = socket;
    this.#handler = httpOnly ?? core.plain;
  }

  accepts(list: HeaderList): boolean {
    const isLong = (name: string): boolean => (list.get(name)?.length ?? 0) > PATH_MAX;
    if (this.#handler === null || [":method", ":path", ":authority", "host"].some(isLong))
      return false;
    // A client that uses a gRPC content type gets a gRPC error, even if the subtype is wrong.
    return this.isHttpOnly || !(list.get("content-type") ?? "").startsWith("application/grpc");
  }

  begin(streamId: number, list: HeaderList, ended: boolean): void {
    const headers = new Map<string, string>();
    for (let i = 0; i < list.count; i++)
      addField(headers, list.fields[i]!.name, list.fields[i]!.value);
    const request = {
      method: headers.get(":method") ?? "",
      target: headers.get(":path") ?? "/",
      host: headers.get(":authority") ?? headers.get("host") ?? "",
      headers,
      remoteAddress: this.#socket.remoteAddress,
      secure: this.#socket.tls !== undefined,
      tlsIdentity: this.#socket.tls?.commonName ?? null,
    };
    if (!ended && headers.get("expect")?.toLowerCase() === "100-continue") {
      this.connection.h2.sendHeaders(streamId, encodeConstantBlock([[":status", "100"]]), false);
    }
    const exchange = new PlainExchange(this, streamId, headers);
    exchange.listen(this.#handler!(request, exchange));
    if (ended) exchange.requestEnded();
  }
}

/** One request and its response on an HTTP/2 stream. */
class PlainExchange implements HttpResponse {
  /** Null once the response has ended. */
  listener: HttpListener | null = null;
  readonly #owner: PlainRequests;
  readonly #connection: CallConnection;
  readonly #streamId: number;
  readonly #chargedBytes: number;
  readonly #hasBody: boolean;
  #hasRequestEnded = false;
  #hasResponseEnded = false;

  constructor(owner: PlainRequests, streamId: number, headers: ReadonlyMap<string, string>) {
    this.#owner = owner;
    this.#connection = owner.connection;
    this.#streamId = streamId;
    this.#hasBody = headers.get(":method") !== "HEAD";
    this.#chargedBytes = REQUEST_BYTES + headersBytes(headers);
    owner.exchanges.set(streamId, this);
    owner.core.hold(owner.connection, this.#chargedBytes);
  }

  get isUnderMemoryPressure(): boolean {
    return this.#owner.core.isUnderMemoryPressure(this.#connection);
  }

  listen(listener: HttpListener | null): void {
    if (!this.#hasResponseEnded) this.listener = listener;
  }

  requestEnded(): void {
    this.#hasRequestEnded = true;
    if (this.#hasResponseEnded) this.#release();
    else this.listener?.onEnd();
  }

  /** The client has reset the stream. */
  reset(): void {
    // A handler without a listener cannot be cancelled. Its request counts until it answers.
    if (this.listener === null) this.requestEnded();
    else this.lost();
  }

  /** The response can no longer be sent. */
  lost(): void {
    const { listener } = this;
    this.#release();
    listener?.onAbort();
  }

  send({ status, headers, body }: HttpReply): void {
    if (this.#hasResponseEnded) return;
    const { core } = this.#owner;
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    this.#connection.chargeQueued();
    if (bytes.length > this.#chargedBytes && !this.#hasMemoryFor(bytes.length)) {
      // The client does not read its answers, and they fill the memory.
      core.counters.drop("memory");
      core.logLimit("unread output", this.#connection);
      return this.abort(ErrorCode.enhanceYourCalm);
    }
    const isBare = !this.#hasBody || bytes.length === 0;
    this.begin(status, [...headers, ["content-length", String(bytes.length)]], isBare);
    this.end(bytes);
  }

  begin(status: number, headers: HttpHeaders, isBare = !this.#hasBody): void {
    const block = encodeConstantBlock([
      [":status", String(status)],
      ...headers.map(([name, value]): [string, string] => [name.toLowerCase(), value]),
      ["date", this.#owner.core.date.format(this.#owner.core.clock.wallMs())],
    ]);
    this.#connection.h2.sendHeaders(this.#streamId, block, isBare);
    this.#connection.scheduleFlush();
  }

  write(chunk: HttpBody, isLast = false): boolean {
    const bytes = typeof chunk === "string" ? Buffer.from(chunk) : chunk;
    const isWritable = this.#connection.h2.sendData(this.#streamId, bytes, 0, bytes.length, isLast);
    this.#connection.scheduleFlush();
    return isWritable;
  }

  end(last: HttpBody = ""): void {
    this.listener = null;
    this.#hasResponseEnded = true;
    this.write(last, true);
    // The rest of the body is discarded. After a reset, some versions of curl drop the response.
    if (this.#hasRequestEnded) this.#release();
    else this.holdInput(false);
  }

  abort(code: ErrorCode = ErrorCode.internalError): void {
    if (this.#hasResponseEnded) return;
    this.#release();
    this.#connection.h2.sendReset(this.#streamId, code);
    this.#connection.scheduleFlush();
  }

  holdInput(isHeld: boolean): void {
    this.#connection.h2.setAutoCredit(this.#streamId, !isHeld || this.#hasResponseEnded);
    this.#connection.scheduleFlush();
  }

  #hasMemoryFor(bytes: number): boolean {
    const { core, connection } = this.#owner;
    if (!core.overMemory(connection)) return true;
    return core.reclaim(connection, core.clients.partyOf(connection.caller.address), bytes);
  }

  #release(): void {
    const { core, exchanges } = this.#owner;
    this.listener = null;
    this.#hasResponseEnded = true;
    if (exchanges.delete(this.#streamId)) core.hold(this.#connection, -this.#chargedBytes);
  }
}
