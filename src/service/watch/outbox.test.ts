import assert from "node:assert/strict";
import { test } from "node:test";
import {
  createWatchResponse,
  decodeWatchResponse,
  encodeWatchResponseToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { HeaderWriter } from "../header.ts";
import { type ReplySink, sendEach } from "../../rpc/rpc.ts";
import { ResponseBatch } from "./response-batch.ts";
import { watchIdOf, WatchResponses } from "./responses.ts";

const IDS = [
  1n,
  2n,
  0n,
  3n,
  127n,
  128n,
  300n,
  16_383n,
  16_384n,
  2n ** 32n + 1n,
  2n ** 32n,
  -1n,
  7n,
];
const HEADER = new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 3 });

/** Events as a watcher group encodes them: elements of field 11. */
function bodyOf(modRevision: number, valueBytes: number): Uint8Array {
  const kv = { key: Uint8Array.of(107), value: new Uint8Array(valueBytes), modRevision };
  const rest = { createRevision: 2, version: 1, lease: 0n };
  const events = [{ type: 0, kv: { ...kv, ...rest }, prevKv: undefined }];
  return encodeWatchResponseToBytes({ ...createWatchResponse(), events });
}

test("each watcher gets its events under its id, in order, whatever is sent together", () => {
  const sent: string[] = [];
  const batches: number[] = [];
  const sink = {
    send: (callId: number, bytes: Uint8Array, start: number, end: number) => {
      const { watchId, events, header: head } = decodeWatchResponse(bytes, start, end);
      const { modRevision, value } = events[0]!.kv!;
      sent.push([callId, watchId, head!.revision, modRevision, value.length].join(" "));
      return true;
    },
  } as unknown as ReplySink;
  const batch = new ResponseBatch(
    {
      ...sink,
      sendFramed: (callId, bytes, start, end) => {
        batches.push(sent.length);
        return sendEach(sink, callId, bytes.subarray(start, end));
      },
    },
    new WatchResponses(HEADER),
  );
  const owners = [1, 2].map((callId) => ({ callId, noCapacity: () => assert.fail() }));
  const wanted: string[] = [];
  for (const [revision, valueBytes] of [
    [5, 10],
    [5, 3000],
    [6, 10],
    [7, 20_000],
  ] as const) {
    for (const owner of owners) {
      const body = bodyOf(revision, valueBytes);
      for (const id of IDS) {
        batch.events(owner, revision, watchIdOf(id), body);
        wanted.push([owner.callId, id, revision, revision, valueBytes].join(" "));
      }
    }
  }
  batch.flush();
  batch.flush();
  assert.deepEqual(sent, wanted);
  assert.ok(batches.length < wanted.length, "some went together");
});

test("a full stream is notified of backpressure", () => {
  let refusals = 0;
  const sink = { sendFramed: () => false } as unknown as ReplySink;
  const batch = new ResponseBatch(sink, new WatchResponses(HEADER));
  const owner = { callId: 1, noCapacity: () => (refusals += 1) };
  batch.events(owner, 5, watchIdOf(1n), bodyOf(5, 10));
  assert.equal(refusals, 0);
  batch.flush();
  assert.equal(refusals, 1);
});
