import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import http2 from "node:http2";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { test, type TestContext } from "node:test";
import type { Logger } from "../../logger.ts";
import { openTracer } from "./tracer.ts";

/** The SDK exports this many spans at once, without waiting for its timer. */
const BATCH_SPANS = 512;
const OK = 0;
const INVALID_ARGUMENT = 3;
const UNAVAILABLE = 14;

/** Traces one batch. The collector answers with `statuses` in turn, each with `message`. */
async function exportBatch(t: TestContext, statuses: number[], message: number[] = []) {
  const requests: Buffer[] = [];
  const events = new EventEmitter();
  const answer = async (stream: http2.ServerHttp2Stream): Promise<void> => {
    const session = stream.session!;
    const chunks = stream.on("error", () => {}).iterator({ destroyOnReturn: false });
    const status = statuses[requests.push(await buffer(chunks)) - 1];
    stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": String(status) }));
    stream.end(Buffer.from([0, 0, 0, 0, message.length, ...message]));
    // The exporter closes the connection when it has read the answer.
    if (requests.length === statuses.length) session.on("close", () => events.emit("answered"));
  };
  const server = http2.createServer();
  server.on("stream", (stream: http2.ServerHttp2Stream) => void answer(stream));
  t.after(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const errors: unknown[] = [];
  const logger: Logger = {
    enabled: () => true,
    log(_level, _message, fields) {
      errors.push(fields!["error"]);
      events.emit("logged");
    },
    with: () => logger,
  };
  const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
  const config = { address, serviceName: "skein", instanceId: "", samplesPerMillion: 1e6 };
  const tracer = openTracer(config, logger);
  for (let at = 0; at < BATCH_SPANS; at++) tracer.startCall("call", () => undefined)!.end();
  await Promise.race([once(events, "answered"), once(events, "logged")]);
  await tracer.close();
  return { requests, errors };
}

test("a batch is sent again after UNAVAILABLE", async (t) => {
  const { requests, errors } = await exportBatch(t, [UNAVAILABLE, OK]);
  assert.deepEqual(errors, []);
  assert.deepEqual(requests[1], requests[0]);
});

test("a batch that the collector refuses is dropped", async (t) => {
  const { requests, errors } = await exportBatch(t, [INVALID_ARGUMENT, OK]);
  assert.deepEqual(errors, ["gRPC status 3"]);
  assert.equal(requests.length, 1);
});

test("rejected spans are logged, and not sent again", async (t) => {
  // partial_success { rejected_spans: 7, error_message: "old" }
  const { requests, errors } = await exportBatch(t, [OK], [10, 7, 8, 7, 18, 3, 111, 108, 100]);
  assert.deepEqual(errors, ["the collector has rejected 7 spans: old"]);
  assert.equal(requests.length, 1);
});

test("an empty partial_success is a success", async (t) => {
  assert.deepEqual((await exportBatch(t, [OK], [10, 0])).errors, []);
});
