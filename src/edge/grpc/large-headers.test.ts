import assert from "node:assert/strict";
import { test } from "node:test";
import v8 from "node:v8";
import { collectGarbage } from "../../base/testing/collect-garbage.ts";
import { sized } from "../../base/testing/tier.ts";
import { Flag, FrameType } from "../../wire/h2/frames.ts";
import { encodeConstantBlock, type FieldInput } from "../../wire/h2/hpack/encoder.ts";
import { rawFrame } from "../../wire/h2/testing/raw-frames.ts";
import type { RawClient } from "../testing/raw-client.ts";
import { ServerRig } from "../testing/rig.ts";
import { PATHS } from "../testing/stub-service.ts";

const HEADER_BYTES = 500_000;
const CLIENTS = 40;
const HEAP_MAX_BYTES = 5_000_000;
const FRAME_BYTES = 16_384;

function heapBytes(): number {
  collectGarbage();
  return v8.getHeapStatistics().used_heap_size;
}

/** A request that is all headers. */
function ask(client: RawClient, fields: Readonly<Record<string, string>>): void {
  const usual = {
    ":method": "POST",
    ":scheme": "http",
    ":path": PATHS.range,
    ":authority": "x",
    "content-type": "application/grpc",
  };
  const block = encodeConstantBlock(Object.entries({ ...usual, ...fields }) as FieldInput[]);
  for (let at = 0; at < block.length; at += FRAME_BYTES) {
    const isLast = at + FRAME_BYTES >= block.length;
    const type = at === 0 ? FrameType.headers : FrameType.continuation;
    const flags = (isLast ? Flag.endHeaders : 0) | (at === 0 ? Flag.endStream : 0);
    client.send(rawFrame(type, flags, 1, block.slice(at, at + FRAME_BYTES)));
  }
}

/** What fills a header; no two are alike. */
const text = (i: number): string => String(i) + "\u00e4".repeat(HEADER_BYTES);

const cases: readonly [string, (i: number) => Readonly<Record<string, string>>][] = [
  ["an unknown method", (i) => ({ ":path": `/${text(i)}/x` })],
  [
    "an unknown service of a long path",
    (i) => ({ ":path": `/a.long.service.name${i}/${text(i)}` }),
  ],
  ["a bad time-out", (i) => ({ "grpc-timeout": text(i) })],
  ["a kind of gRPC", (i) => ({ "content-type": `application/grpc+${text(i)}` })],
  ["a version", (i) => ({ "client-api-version": `${text(i)}` })],
  ["metadata", (i) => ({ x: text(i) })],
];

for (const [name, fieldsOf] of sized({ quick: cases.slice(0, 1), full: cases })) {
  test(`${name} in half a megabyte: nothing of it is left when it is answered`, () => {
    const rig = new ServerRig();
    const clients = Array.from({ length: CLIENTS }, () => rig.client());
    const before = heapBytes();
    for (const [i, client] of clients.entries()) {
      ask(client, fieldsOf(i));
      rig.settle();
      assert.equal(client.streams.get(1)?.ended, true);
    }
    const left = heapBytes() - before;
    assert.ok(left < HEAP_MAX_BYTES, `${left} bytes`);
    assert.equal(rig.server.connections, CLIENTS);
  });
}
