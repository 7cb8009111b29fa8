import assert from "node:assert/strict";
import { test } from "node:test";
import type { Connection } from "../../client/transport/connection.ts";
import type { CallHandler, LiveCall } from "../../client/transport/live-call.ts";
import type { Logger } from "../../platform/logger.ts";
import * as pb from "../../proto/gen/etcdserverpb.ts";
import { Code } from "../../rpc/rpc.ts";
import { ProgressRequests } from "./progress-requests.ts";

/** One Watch call at a member whose status the test answers. */
function newRig() {
  const seen = { requests: 0, warnings: [] as unknown[], questions: [] as CallHandler[] };
  const call: unknown = { send: () => (seen.requests += 1) };
  const connection: unknown = {
    endpoint: { text: "m0:2379" },
    start: (_request: unknown, handler: CallHandler) => seen.questions.push(handler),
    calls: () => [call],
  };
  const log = (_level: string, _text: string, fields: { version: string }) =>
    seen.warnings.push(fields.version);
  const support = new ProgressRequests({ log } as unknown as Logger);
  const request = () => support.request(connection as Connection, call as LiveCall);
  const answer = (code: Code, text = ""): void => {
    const handler = seen.questions.at(-1)!;
    const status = pb.encodeStatusResponseToBytes({ ...pb.createStatusResponse(), version: text });
    if (code === Code.ok) handler.onMessage(status);
    handler.onEnd({ code, message: code === Code.ok ? "" : text, unprocessed: false });
  };
  return { seen, request, answer };
}

const SAFE = ["3.4.31", "3.5.13", "3.7.4"];
for (const version of [...SAFE, "3.4.23", "3.5.7"]) {
  const isSafe = SAFE.includes(version);
  test(`a member of version ${version} gets progress requests: ${isSafe}`, () => {
    const { seen, request, answer } = newRig();
    request();
    assert.equal(seen.requests, 0, "the request waits for the version");
    answer(Code.ok, version);
    request();
    assert.equal(seen.requests, isSafe ? 2 : 0);
    assert.deepEqual(seen.warnings, isSafe ? [] : [version]);
    assert.equal(seen.questions.length, 1);
  });
}

test("a failed question proves nothing, and a demand for a login proves a recent version", () => {
  const { seen, request, answer } = newRig();
  request();
  answer(Code.unavailable);
  request();
  assert.equal(seen.requests, 0);
  answer(Code.invalidArgument, "etcdserver: user name is empty");
  assert.equal(seen.requests, 1);
});

test("a server without Status gets no progress requests, since it may hide an old etcd", () => {
  const { seen, request, answer } = newRig();
  request();
  answer(Code.unimplemented, "unknown method");
  request();
  assert.equal(seen.requests, 0);
  assert.equal(seen.questions.length, 2, "it is asked again");
});
