import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import { FakeCluster } from "../testing/fake-cluster.ts";
import type { Method } from "./method.ts";
import { MoveCheck } from "./move-check.ts";
import type { Rpc } from "./rpc.ts";

const KEY = Uint8Array.of(1);
const RESULT_LIFE_MS = 1000;
const DENIED = new EtcdError(GrpcCode.permissionDenied, "etcdserver: permission denied");

function revisionError(text: string): EtcdError {
  return new EtcdError(GrpcCode.outOfRange, `etcdserver: mvcc: required revision ${text}`);
}

/** Each read ends with `error`, or else at revision 9. */
function newRig(error: Error | null) {
  const cluster = new FakeCluster(1);
  const reads: pb.RangeRequest[] = [];
  const unary = async (_method: Method, request: Uint8Array): Promise<Uint8Array> => {
    reads.push(pb.decodeRangeRequest(request, 0, request.length));
    if (error !== null) throw error;
    const header = { ...pb.createResponseHeader(), revision: 9 };
    return pb.encodeRangeResponseToBytes({ ...pb.createRangeResponse(), header });
  };
  return { cluster, reads, check: new MoveCheck({ unary } as unknown as Rpc, cluster, KEY) };
}

for (const [error, canResume] of [
  [null, true],
  [revisionError("is a future revision"), true],
  [revisionError("has been compacted"), false],
  [DENIED, false],
] as const) {
  test(`after a read with ${error?.code ?? "success"}, a watch moves: ${canResume}`, async () => {
    const { cluster, reads, check } = newRig(error);
    let isCompacted = false;
    const ask = (): boolean => check.canResumeAt(5, () => (isCompacted = true));
    assert.equal(ask(), false);
    assert.equal(ask(), false, "the read is still running");
    await cluster.advance(RESULT_LIFE_MS - 1);
    assert.equal(ask(), canResume);
    assert.equal(isCompacted, error?.code === "Compacted");
    const request = { ...pb.createRangeRequest(), key: KEY, revision: 4, countOnly: true };
    assert.deepEqual(reads, [request]);
    await cluster.advance(1);
    assert.equal(ask(), false, "the result is too old");
    assert.equal(reads.length, 2);
  });
}

test("the current revision is 0 after a refusal, and an exception is passed on", async () => {
  const { signal } = new AbortController();
  assert.equal(await newRig(null).check.currentRevision(signal), 9);
  assert.equal(await newRig(DENIED).check.currentRevision(signal), 0);
  await assert.rejects(newRig(new TypeError("bug")).check.currentRevision(signal), /bug/u);
});
