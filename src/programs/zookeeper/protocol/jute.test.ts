import assert from "node:assert/strict";
import { test } from "node:test";
import { jute } from "../testing/peer.ts";
import { JuteError, JuteReader, JuteWriter } from "./jute.ts";
import { NO_SESSION, writeAnswer, writeConnected, writeEvent } from "./replies.ts";

test("fields are big-endian, and null differs from empty", () => {
  const out = new JuteWriter().bool(true).int(-2).long(-1).long(0x1_8000_0001);
  const bytes = out.string("é").data("é").data(null).data("").buffer(null).int(-1).take();
  const hex = "01 fffffffe ffffffffffffffff 0000000180000001 00000002c3a9 00000001e9 ffffffff";
  assert.ok(bytes.toString("hex").startsWith(hex.replaceAll(" ", "")));
  const input = new JuteReader(new Uint8Array(bytes));
  const numbers = [input.bool(), input.int(), input.long(), input.long()];
  assert.deepEqual(numbers, [true, -2, -1, 0x1_8000_0001]);
  assert.equal(input.string(), "é");
  assert.equal(input.data(), "é");
  assert.equal(input.data(), null);
  assert.equal(input.data(), "");
  assert.equal(input.buffer(), null);
  assert.equal(input.isAtEnd, false);
  assert.equal(input.string(), "");
  assert.equal(input.isAtEnd, true);
  assert.equal(out.length, 0);
  const long = "€".repeat(1000);
  assert.equal(new JuteReader(out.string(long).take()).string(), long);
});

test("a length that is negative or beyond the input is malformed", () => {
  for (const length of [-2, 5, 2 ** 31 - 1]) {
    assert.throws(() => new JuteReader(jute(length, 0)).data(), JuteError);
  }
  const input = new JuteReader(jute(2 ** 31 - 1, 0));
  assert.throws(() => input.vector(() => input.int()), JuteError);
});

test("replies have the layout of the protocol", () => {
  const out = new JuteWriter();
  writeAnswer(out, 7, 9, [
    { op: 1, path: "/a" },
    { op: -1, code: -101 },
  ]);
  assert.deepEqual(
    out.take(),
    jute(53, 7, 9n, 0, 1, false, 0, "/a", -1, false, -101, -101, -1, true, -1),
  );
  writeAnswer(out, 7, 9, -101);
  writeEvent(out, 2, "/a", 9);
  assert.deepEqual(out.take(), jute(16, 7, 9n, -101, 30, -1, 9n, 0, 2, 3, "/a"));
  writeConnected(out, NO_SESSION, false);
  assert.deepEqual(out.take(), jute(37, 0, 0, 0n, "\0".repeat(16), false));
});
