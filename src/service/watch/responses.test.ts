import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { createKeyValue } from "../../proto/gen/mvccpb.ts";
import { HeaderWriter } from "../header.ts";
import { watchIdOf, WatchResponses } from "./responses.ts";

/** For each fragment: whether another follows, and the sizes of its values. */
function split(valueBytes: readonly number[], bytesMax: number): unknown[] {
  const responses = new WatchResponses(
    new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 3 }),
  );
  const events = valueBytes.map((bytes) => {
    return {
      type: 0,
      kv: { ...createKeyValue(), value: new Uint8Array(bytes) },
      prevKv: undefined,
    };
  });
  const body = pb.encodeWatchResponseToBytes({ ...pb.createWatchResponse(), events });
  return responses.fragments(9, watchIdOf(5n), body, bytesMax).map((bytes) => {
    const response = pb.decodeWatchResponse(bytes, 0, bytes.length);
    assert.equal(response.header!.revision, 9);
    assert.equal(response.watchId, 5n);
    return [response.fragment, ...response.events.map(({ kv }) => kv!.value.length)];
  });
}

test("events in memory are split below the limit, and a larger one goes alone", () => {
  assert.deepEqual(split([400, 400], 1000), [[false, 400, 400]]);
  assert.deepEqual(split([400, 400, 400, 2000, 1], 1000), [
    [true, 400, 400],
    [true, 400],
    [true, 2000],
    [false, 1],
  ]);
});
