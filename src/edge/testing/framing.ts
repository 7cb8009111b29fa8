/** Reads a streamed response as clients do that take each chunk or frame for one message. */
import assert from "node:assert/strict";

/** The first byte of a WebSocket frame that holds a whole text message. */
const WHOLE_TEXT = 0x81;

/** The handshake of a WebSocket for a path below `/v3/`. */
export function webSocketRequest(path: string): string {
  return (
    `GET /v3/${path} HTTP/1.1\r\nHost: localhost\r\nConnection: upgrade\r\nUpgrade: websocket\r\n` +
    `Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: ${"A".repeat(22)}==\r\n\r\n`
  );
}

/** A client's text frame of less than 64 KiB. Its mask changes nothing. */
export function clientFrame(text: string): Buffer {
  const { length } = Buffer.from(text);
  const lengthBytes = length < 126 ? [0x80 | length] : [0xfe, length >>> 8, length & 0xff];
  return Buffer.concat([Buffer.of(WHOLE_TEXT, ...lengthBytes, 0, 0, 0, 0), Buffer.from(text)]);
}

/** Splits one HTTP/1.1 response into its chunks, or into frames if it is an upgrade. */
export class FramingReader {
  /** The text of each complete chunk or frame. Other frames than whole texts begin with `frame`. */
  readonly units: string[] = [];
  #pieces: Buffer[] = [];
  /** Bytes that must arrive before parsing is worthwhile. */
  #missingBytes = 0;
  #state: "head" | "chunks" | "frames" = "head";

  push(piece: Buffer): void {
    this.#pieces.push(piece);
    this.#missingBytes -= piece.length;
    if (this.#missingBytes > 0) return;
    let rest = Buffer.concat(this.#pieces);
    let bytes = this.#parse(rest);
    for (; bytes <= rest.length; bytes = this.#parse(rest)) rest = rest.subarray(bytes);
    this.#pieces = [rest];
    this.#missingBytes = bytes - rest.length;
  }

  /** Takes the next part, if `input` has all of it. Returns the bytes that this part needs. */
  #parse(input: Buffer): number {
    if (this.#state === "frames") return this.#frame(input);
    const lineEnd = input.indexOf(this.#state === "head" ? "\r\n\r\n" : "\r\n");
    if (lineEnd < 0) return input.length + 1;
    const line = input.toString("utf8", 0, lineEnd);
    if (this.#state === "head") {
      this.#state = line.startsWith("HTTP/1.1 101") ? "frames" : "chunks";
      if (this.#state === "chunks") assert.match(line, /^transfer-encoding: chunked/im);
      return lineEnd + 4;
    }
    assert.match(line, /^[0-9a-f]+$/);
    const end = lineEnd + 2 + parseInt(line, 16);
    if (end + 2 > input.length) return end + 2;
    assert.equal(input.toString("utf8", end, end + 2), "\r\n");
    this.units.push(input.toString("utf8", lineEnd + 2, end));
    return end + 2;
  }

  #frame(input: Buffer): number {
    if (input.length < 2) return 2;
    const start = input[1] === 127 ? 10 : input[1] === 126 ? 4 : 2;
    if (input.length < start) return start;
    let length = input[1]!;
    if (start === 4) length = input.readUInt16BE(2);
    if (start === 10) length = Number(input.readBigUInt64BE(2));
    const shortestStart = length < 126 ? 2 : length < 2 ** 16 ? 4 : 10;
    assert.equal(start, shortestStart, "browsers refuse a length that is not in its shortest form");
    if (start + length > input.length) return start + length;
    const kind = input[0] === WHOLE_TEXT ? "" : `frame ${input[0]!.toString(16)}: `;
    this.units.push(kind + input.toString("utf8", start, start + length));
    return start + length;
  }
}
