import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { data, headers, windowUpdate } from "../../wire/h2/testing/raw-frames.ts";
import { grpcBlock, grpcMessage } from "../testing/raw-client.ts";
import { ServerRig } from "../testing/rig.ts";
import { PATHS } from "../testing/stub-service.ts";

/** What packing one reply takes in this test, ms. */
const PACK_MS = 0.4;
const CALLS = 100;

test("replies are packed while the iteration has time; later ones go out as they are", () => {
  const rig = new ServerRig();
  const { clock, service, server } = rig;
  let spentMs = 0;
  const now = clock.monotonicMs.bind(clock);
  clock.monotonicMs = () => now() + spentMs;
  const { gzip } = server.core;
  const pack = gzip.pack.bind(gzip);
  gzip.pack = (...reply) => {
    spentMs += PACK_MS;
    return pack(...reply);
  };
  const text = "text ".repeat(20);
  service.onRequest = (_id, callId) => service.reply(callId, text);
  const client = rig.client([4, 2 ** 30]);
  client.send(windowUpdate(0, 2 ** 30));
  const block = grpcBlock(PATHS.range, ["grpc-encoding", "gzip"]);
  const ask = (first: number): string[] => {
    const ids = Array.from({ length: CALLS }, (_, i) => first + 2 * i);
    const question = grpcMessage(gzipSync("q"), 1);
    const frames = ids.flatMap((id) => [headers(id, block, false), data(id, question, true)]);
    client.send(new Uint8Array(Buffer.concat(frames)));
    rig.settle();
    return ids.map((id) => client.outcome(id));
  };
  for (const first of [1, 1 + 2 * CALLS]) {
    const outcomes = ask(first);
    const packed = outcomes.filter((outcome) => /^\[z:.*\] 0$/su.test(outcome)).length;
    const plain = outcomes.filter((outcome) => outcome === `[${text}] 0`).length;
    assert.equal(packed + plain, CALLS);
    assert.ok(packed >= 1 && packed <= 10, `${packed} of ${CALLS} are packed`);
  }
});
