import { byteText } from "../../base/text.ts";
import { FIELD_LINE, type Head, parseHead } from "./head.ts";

/** Longest head, bytes. Go's servers allow a megabyte; members send some hundred bytes. */
const HEAD_BYTES_MAX = 64 * 1024;
/** Maximum length of a chunk-size line or trailer line. */
const LINE_BYTES_MAX = 1024;
/** What V8 needs to join two strings. It matters for a head that arrives byte by byte. */
const PIECE_OVERHEAD_BYTES = 64;

/** Maximum hexadecimal digits in a chunk size, so that the value stays below 2^53. */
const SIZE_DIGITS_MAX = 12;

/** The reason that `onMalformed` gets for a head or a line above its limit. */
export const HEAD_TOO_LONG = "a line or head that is too long";

const CARRIAGE_RETURN = 13;
/** The first byte from a TLS client, which would otherwise wait until its timeout. */
const TLS_HANDSHAKE = 22;
const LINE_FEED = 10;

/** Receives the parsed messages. Bytes are valid only during the call. */
export interface MessageHandler {
  onHead(head: Head): void;
  onBody(bytes: Uint8Array, start: number, end: number): void;
  /** One `name: value` line of the trailer section of a chunked body. */
  onTrailer?(line: string): void;
  /** The message is complete; the next one may follow. */
  onEnd(): void;
  /** The input is not valid HTTP/1.1. The reader ignores all further input. */
  onMalformed(reason: string): void;
}

type State = "head" | "fixed" | "size" | "chunk" | "chunkEnd" | "trailer" | "toEnd" | "over";

/**
 * Reads HTTP/1.1 messages (RFC 9112) from a stream of bytes, and passes bodies on as they arrive.
 */
export class Http1Reader {
  readonly #handler: MessageHandler;
  readonly #isClient: boolean;
  #state: State = "head";
  #line = "";
  #head = "";
  /** Bytes that are left of the body or of the chunk. */
  #leftBytes = 0;
  #messageCount = 0;
  /** The number of strings that `#head` and `#line` were joined from. */
  #pieceCount = 0;

  /** `isClient`: the messages are responses, whose bodies may end with the stream. */
  constructor(handler: MessageHandler, isClient: boolean) {
    this.#handler = handler;
    this.#isClient = isClient;
  }

  /** The memory that an incomplete head or line takes. */
  get bufferedBytes(): number {
    return this.#head.length + this.#line.length + this.#pieceCount * PIECE_OVERHEAD_BYTES;
  }

  /** Reads the next bytes of the connection. */
  push(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) at = this.pushMessage(bytes, at);
  }

  /** Reads from `start` to the end of the current message at most. Returns the offset reached. */
  pushMessage(bytes: Uint8Array, start: number): number {
    const messageCount = this.#messageCount;
    let at =
      this.#state === "head" && this.bufferedBytes === 0 ? this.#wholeHead(bytes, start) : start;
    while (at < bytes.length && this.#messageCount === messageCount) {
      if (this.#state === "over") return bytes.length;
      if (this.#state === "toEnd") {
        this.#handler.onBody(bytes, at, bytes.length);
        return bytes.length;
      }
      const from = at;
      if (this.#state === "fixed" || this.#state === "chunk") at = this.#body(bytes, at);
      else if (this.#line === "") at = this.#betweenChunks(bytes, at);
      if (at === from) at = this.#text(bytes, at);
    }
    return at;
  }

  /** Signals the end of the stream. Returns false if a message was truncated. */
  end(): boolean {
    const isWhole =
      this.#state === "toEnd" || (this.#state === "head" && this.#head + this.#line === "");
    if (this.#state === "toEnd") this.#handler.onEnd();
    this.#state = "over";
    return isWhole;
  }

  /** Stops reading. */
  stop(): void {
    this.#state = "over";
  }

  /** Fast path for a complete head with CRLF line ends. Returns `start` if there is none. */
  #wholeHead(bytes: Uint8Array, start: number): number {
    const end = Math.min(bytes.length, start + HEAD_BYTES_MAX);
    for (let at = start; at < end; at += 1) {
      if (bytes[at] !== LINE_FEED) continue;
      if (at < start + 2 || bytes[at - 1] !== CARRIAGE_RETURN) break;
      if (!isLineEnd(bytes, at + 1)) continue;
      this.#head = byteText(bytes.subarray(start, at - 1));
      this.#begin();
      return at + 3;
    }
    return start;
  }

  #body(bytes: Uint8Array, at: number): number {
    const end = Math.min(bytes.length, at + this.#leftBytes);
    this.#leftBytes -= end - at;
    this.#handler.onBody(bytes, at, end);
    if (this.#leftBytes > 0 || this.#state === "over") return end;
    if (this.#state === "chunk") this.#state = "chunkEnd";
    else this.#finish();
    return end;
  }

  /**
   * Fast path for the CRLF after a chunk and the next size line. It allocates no strings, because
   * peers send a chunk per message. `#text` handles split or unusual lines. Returns the offset
   * after the consumed bytes.
   */
  #betweenChunks(bytes: Uint8Array, at: number): number {
    let start = at;
    if (this.#state === "chunkEnd" && isLineEnd(bytes, start)) {
      this.#state = "size";
      start += 2;
    }
    if (this.#state !== "size") return start;
    let size = 0;
    let end = start;
    for (let digit = hexDigit(bytes[end]); digit >= 0; digit = hexDigit(bytes[end])) {
      size = size * 16 + digit;
      end += 1;
    }
    if (size === 0 || end - start > SIZE_DIGITS_MAX || !isLineEnd(bytes, end)) return start;
    this.#leftBytes = size;
    this.#state = "chunk";
    return end + 2;
  }

  #text(bytes: Uint8Array, at: number): number {
    if (bytes[at] === TLS_HANDSHAKE && this.#state === "head" && this.#head + this.#line === "") {
      this.#refuse("a TLS handshake on a plaintext port");
      return bytes.length;
    }
    const feed = bytes.indexOf(LINE_FEED, at);
    const end = feed < 0 ? bytes.length : feed + 1;
    const max = this.#state === "head" ? HEAD_BYTES_MAX : LINE_BYTES_MAX;
    if (this.#head.length + this.#line.length + end - at > max) {
      this.#refuse(HEAD_TOO_LONG);
      return end;
    }
    this.#line += byteText(bytes.subarray(at, end));
    this.#pieceCount += 1;
    if (feed < 0) return end;
    // A proxy may take a bare CR or LF for part of the line, which would allow request smuggling.
    if (this.#state !== "head" && !/^[^\r]*\r\n$/u.test(this.#line)) {
      this.#refuse("a bare CR or LF between chunks");
      return end;
    }
    const line = this.#line.replace(/\r?\n$/u, "");
    this.#line = "";
    this.#take(line);
    if (this.#head === "") this.#pieceCount = 0;
    return end;
  }

  #take(line: string): void {
    if (this.#state === "head") {
      if (line !== "") this.#head += this.#head === "" ? line : `\r\n${line}`;
      else if (this.#head !== "") this.#begin();
    } else if (this.#state === "size") {
      const size = /^[0-9a-f]{1,12}(?=[ \t]*(;|$))/iu.exec(line)?.[0];
      if (size === undefined) {
        this.#refuse("a chunk without a size");
        return;
      }
      this.#leftBytes = Number.parseInt(size, 16);
      this.#state = this.#leftBytes === 0 ? "trailer" : "chunk";
    } else if (this.#state === "chunkEnd") {
      if (line === "") this.#state = "size";
      else this.#refuse("a chunk that is longer than its size");
    } else if (line === "") this.#finish();
    else if (!FIELD_LINE.test(line)) this.#refuse("a malformed trailer");
    else this.#handler.onTrailer?.(line);
  }

  #begin(): void {
    const head = parseHead(this.#head);
    this.#head = "";
    const framing = head === null ? null : this.#framingOf(head);
    if (head === null || framing === null) {
      this.#refuse("not an HTTP/1.1 message");
      return;
    }
    this.#state = framing;
    this.#handler.onHead(head);
    if (framing === "fixed" && this.#leftBytes === 0) this.#finish();
  }

  /**
   * How the end of the body is found (RFC 9112, 6.3); null when the fields contradict each other.
   */
  #framingOf({ line, fields }: Head): State | null {
    const length = fields.get("content-length");
    const coding = fields.get("transfer-encoding");
    this.#leftBytes = 0;
    if (this.#isClient && /^(1\d\d|204|304)$/u.test(line[1])) return "fixed";
    if (coding !== undefined) {
      return coding.toLowerCase() === "chunked" && length === undefined ? "size" : null;
    }
    if (length === undefined) return this.#isClient ? "toEnd" : "fixed";
    if (!/^\d{1,15}$/u.test(length)) return null;
    this.#leftBytes = Number(length);
    return "fixed";
  }

  #finish(): void {
    if (this.#state === "over") return;
    this.#messageCount += 1;
    this.#state = "head";
    this.#handler.onEnd();
  }

  #refuse(reason: string): void {
    this.#state = "over";
    this.#handler.onMalformed(reason);
  }
}

/** True if a complete CRLF begins at `at`. */
function isLineEnd(bytes: Uint8Array, at: number): boolean {
  return bytes[at] === CARRIAGE_RETURN && bytes[at + 1] === LINE_FEED;
}

/** The value of a lower-case hexadecimal digit; -1 for anything else. */
function hexDigit(byte: number | undefined): number {
  if (byte === undefined) return -1;
  if (byte >= 48 && byte <= 57) return byte - 48;
  return byte >= 97 && byte <= 102 ? byte - 87 : -1;
}
