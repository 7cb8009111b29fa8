import assert from "node:assert/strict";
import { test } from "node:test";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { EtcdError, GrpcCode } from "../errors.ts";
import type { Method } from "./method.ts";
import { progressOrderOf, progressOvertakesEvents, ProgressSupport } from "./progress-support.ts";
import type { Rpc } from "./rpc.ts";

/** Members answer with these versions or errors, in this order. */
function newRig(...answers: (string | Error)[]) {
  const asked: Method[] = [];
  const unary = async (method: Method): Promise<Uint8Array> => {
    const version = answers[asked.push(method) - 1]!;
    if (version instanceof Error) throw version;
    return pb.encodeStatusResponseToBytes({ ...pb.createStatusResponse(), version });
  };
  return { asked, support: new ProgressSupport({ unary } as unknown as Rpc) };
}

test("responses are ordered from 3.4.25 and 3.5.8 on, and in versions that are not known", () => {
  for (const version of ["3.3.27", "3.4.9", "3.4.24", "3.5.0-beta.1", "3.5.7"]) {
    assert.equal(progressOvertakesEvents(version), true, version);
  }
  for (const version of ["3.4.25", "3.5.8", "3.5.10", "3.6.0", "3.10.0", "13.4.1", "4.0.0", ""]) {
    assert.equal(progressOvertakesEvents(version), false, version);
  }
});

test("each connection is asked once, and for its own version", async () => {
  const { asked, support } = newRig("3.4.23", "3.7.4");
  const old = { ready: true };
  const orders = await Promise.all([support.orderAt(old), support.orderAt(old)]);
  for (const order of orders) assert.deepEqual(order, { unorderedVersion: "3.4.23" });
  assert.equal(asked[0]!.connection, old);
  assert.equal(await support.orderAt({ ready: true }), "ordered");
  assert.equal(asked.length, 2);
});

test("a connection that takes no call is not asked itself", async () => {
  const { asked, support } = newRig("3.4.23");
  await support.orderAt({ ready: false });
  assert.equal(asked[0]!.connection, undefined);
});

test("a member that refuses its status is a newer one", async () => {
  for (const refusal of [
    new EtcdError(GrpcCode.permissionDenied, "etcdserver: permission denied"),
    new EtcdError(GrpcCode.invalidArgument, "etcdserver: user name is empty"),
    new EtcdError(GrpcCode.unauthenticated, "etcdserver: invalid auth token"),
  ]) {
    assert.equal(await newRig(refusal).support.orderAt({ ready: true }), "ordered");
  }
});

test("a server without Status proves nothing, but is trusted so that no caller hangs", async () => {
  const error = new EtcdError(GrpcCode.unimplemented, "unknown method");
  assert.equal(progressOrderOf(error), "unknown");
  const { asked, support } = newRig(error);
  const connection = { ready: true };
  assert.equal(await support.orderAt(connection), "ordered");
  assert.equal(await support.orderAt(connection), "ordered");
  assert.equal(asked.length, 1);
});

test("a member that does not answer is not believed, and is asked again", async () => {
  const { support } = newRig(new EtcdError(GrpcCode.deadlineExceeded, "late"), "3.7.4");
  const connection = { ready: true };
  assert.equal(await support.orderAt(connection), "unknown");
  assert.equal(await support.orderAt(connection), "ordered");
});

test("an exception is not taken for an answer", async () => {
  await assert.rejects(newRig(new TypeError("bug")).support.orderAt({ ready: true }), /bug/u);
});
