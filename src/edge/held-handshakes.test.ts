import assert from "node:assert/strict";
import { test } from "node:test";
import type { ByteSocket } from "../platform/network.ts";
import { HeldHandshakes } from "./held-handshakes.ts";

const SETTINGS = "\0\0\x06\x04\0\0\0\0\0" + "\0\x01\0\x01\x01\x01";
const HANDSHAKE = `PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n${SETTINGS}`;
const HEADERS = "\0\0\x01\x01\x04\0\0\0\x01" + "x";

function newRig() {
  const served: string[] = [];
  const handshakes = new HeldHandshakes(() => {
    const at = served.push("") - 1;
    const onData = (chunk: Uint8Array): void => void (served[at] += Buffer.from(chunk).toString());
    return { onData, onDrain: () => {}, onEnd: () => {}, onClose: () => {} };
  });
  const connect = (input: string) => {
    const handler = handshakes.accept({} as ByteSocket)!;
    for (const byte of Buffer.from(input)) handler.onData(Uint8Array.of(byte));
    return handler;
  };
  return { served, handshakes, connect };
}

test("a client that waits for the handshake gets it when the member is ready", () => {
  const { served, handshakes, connect } = newRig();
  connect(HANDSHAKE);
  connect(HANDSHAKE).onClose(null);
  assert.deepEqual(served, []);
  handshakes.release();
  assert.deepEqual(served, [HANDSHAKE], "a closed connection is not served");
  connect(HANDSHAKE);
  assert.deepEqual(served, [HANDSHAKE, HANDSHAKE]);
});

test("a request, or a flood of other frames, is passed on at once and whole", () => {
  for (const input of [HANDSHAKE + HEADERS, HANDSHAKE + SETTINGS.repeat(40)]) {
    const { served, connect } = newRig();
    connect(input);
    assert.deepEqual(served, [input]);
  }
});
