import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../../base/testing/fast-check.ts";
import { COPIED_BYTES_MAX } from "./chunked-body.ts";
import type { Head } from "./head.ts";
import { type MessageHandler, Http1Reader } from "./message-reader.ts";
import { ServerConnection } from "./server.ts";

class Recorder implements MessageHandler {
  readonly messages: string[] = [];
  #body = "";
  onHead({ line }: Head): void {
    this.messages.push(line.join(" "));
  }
  onBody(bytes: Uint8Array, start: number, end: number): void {
    assert.ok(end > start);
    this.#body += Buffer.from(bytes.subarray(start, end)).toString("hex");
  }
  onEnd(): void {
    this.messages.push(this.#body);
    this.#body = "";
  }
  onMalformed(reason: string): void {
    this.messages.push(`malformed: ${reason}`);
  }
}

function read(stream: Uint8Array, cuts: readonly number[], isClient = false): readonly string[] {
  const seen = new Recorder();
  const reader = new Http1Reader(seen, isClient);
  let at = 0;
  for (const cut of [...cuts, stream.length]) {
    reader.push(stream.slice(at, at + cut));
    at += cut;
  }
  return seen.messages;
}

/** What a server sends that streams these bodies. */
function streamed(chunks: readonly Uint8Array[]): Uint8Array {
  const sent: Uint8Array[] = [];
  const write = (bytes: Uint8Array): void => void sent.push(bytes);
  const wire = { write, end: () => {}, queuedBytes: () => 0, remoteAddress: "" };
  const connection = new ServerConnection(wire, ({ stream }) => {
    const body = stream([]);
    for (const chunk of chunks) {
      body.write(chunk);
      body.flush();
    }
    body.end();
    return { onBody: () => {}, onEnd: () => {} };
  });
  connection.push(Buffer.from("GET / HTTP/1.1\r\n\r\n"));
  return Buffer.concat(sent);
}

test("a streamed body arrives whole, however the stream is cut", async () => {
  const chunks = fc.array(fc.uint8Array({ minLength: 1, maxLength: 300, size: "max" }));
  const cuts = fc.array(fc.integer({ min: 0, max: 40 }), { maxLength: 60, size: "max" });
  await fc.assert(
    fc.property(chunks, cuts, (bodies, at) => {
      const whole = Buffer.concat(bodies).toString("hex");
      assert.deepEqual(read(streamed(bodies), at, true), ["HTTP/1.1 200 OK", whole]);
    }),
  );
});

test("a chunk that is too large to be copied arrives between its neighbours", () => {
  const bodies = [1, COPIED_BYTES_MAX + 1, COPIED_BYTES_MAX].map((size) =>
    Buffer.alloc(size, size),
  );
  const whole = Buffer.concat(bodies).toString("hex");
  assert.deepEqual(read(streamed(bodies), [], true), ["HTTP/1.1 200 OK", whole]);
});

test("sizes of chunks may be written in any way that is allowed", () => {
  const head = "POST /raft HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n";
  const chunks = (size: string, after = "\r\n"): Buffer =>
    Buffer.from(`${head}${size}${after}${"x".repeat(10)}\r\n0\r\n\r\n`);
  const expected = ["POST /raft HTTP/1.1", "78".repeat(10)];
  for (const size of ["a", "A", "00a", "a;name=value", "a ", "00000000000a"]) {
    for (const after of ["\r\n", "\n"]) {
      for (const cuts of [[], Array.from({ length: 200 }, () => 1)]) {
        const wanted =
          after === "\n" ? [expected[0], "malformed: a bare CR or LF between chunks"] : expected;
        assert.deepEqual(read(chunks(size, after), cuts), wanted, JSON.stringify(size + after));
      }
    }
  }
  for (const size of ["", "x", "-a", "0x0a", "000000000000a"]) {
    const [, ...rest] = read(chunks(size), []);
    assert.deepEqual(rest, ["malformed: a chunk without a size"], JSON.stringify(size));
  }
  const long = Buffer.from(`${head}2\r\nxxx\r\n`);
  assert.match(read(long, []).at(-1)!, /malformed: a chunk that is longer than its size/);
});
