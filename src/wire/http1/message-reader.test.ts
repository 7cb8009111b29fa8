import assert from "node:assert/strict";
import { test } from "node:test";
import { Http1Reader } from "./message-reader.ts";

/** Reads a chunked request in pieces of `pieceBytes`, and returns how it ends. */
function outcomeOf(body: string, pieceBytes: number): string {
  let outcome = "incomplete";
  const handler = {
    onHead: () => {},
    onBody: () => {},
    onEnd: () => (outcome = "complete"),
    onMalformed: () => (outcome = "malformed"),
  };
  const reader = new Http1Reader(handler, false);
  const bytes = Buffer.from(`POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n${body}`);
  for (let at = 0; at < bytes.length; at += pieceBytes) {
    reader.push(bytes.subarray(at, at + pieceBytes));
  }
  return outcome;
}

test("chunk framing that a proxy could read differently is malformed", () => {
  for (const pieceBytes of [1, 1000]) {
    assert.equal(outcomeOf("2;a=b\r\n{}\r\n0\r\nName: value\r\n\r\n", pieceBytes), "complete");
    for (const body of [
      "2;\n{}\r\n0\r\n\r\n",
      "2;\rx\r\n{}\r\n0\r\n\r\n",
      "2\r\n{}\n0\r\n\r\n",
      "2\r\n{}\r\n0\r\n\n",
      "0\r\nGET / HTTP/1.1\r\n\r\n",
    ]) {
      assert.equal(outcomeOf(body, pieceBytes), "malformed", JSON.stringify(body));
    }
  }
});
