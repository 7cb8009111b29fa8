import assert from "node:assert/strict";
import { test } from "node:test";
import type { Logger } from "../../platform/logger.ts";
import { LIMIT_LOG_PERIOD_MS } from "../../platform/sched/limit-log.ts";
import { limitOf, WIRE_ERRORS } from "../../rpc/errors.ts";
import { Code } from "../../rpc/rpc.ts";
import { data, headers, ping, rstStream } from "../../wire/h2/testing/raw-frames.ts";
import { grpcBlock, grpcMessage } from "../testing/raw-client.ts";
import { type RigLimits, ServerRig, SILENT_LOGGER } from "../testing/rig.ts";
import { PATHS } from "../testing/stub-service.ts";

const RANGE = grpcBlock(PATHS.range);
const open = (id: number): Uint8Array => headers(id, RANGE, false);

function loggingRig(limits: RigLimits = {}) {
  const rig = new ServerRig(limits);
  const lines: string[] = [];
  const log: Logger["log"] = (_level, _text, fields) =>
    void lines.push([fields!["limit"], fields!["remote"]].join(" at "));
  rig.memory.limitLog.writeTo({ clock: rig.clock, logger: { ...SILENT_LOGGER, log } });
  return { rig, lines };
}

const CASES: [limit: string, limits: RigLimits, frames: (id: number) => Uint8Array[]][] = [
  ["memory for connections", { connectionMemoryBytes: 100_000 }, (id) => [open(id)]],
  ["skein: too many calls", { maxCalls: 10 }, (id) => [open(id)]],
  ["too many resets", {}, (id) => [open(id), rstStream(id, 8)]],
  ["too many concurrent streams", { maxConcurrentStreams: 1000 }, (id) => [open(id)]],
  [
    "header list too large",
    { maxHeaderListBytes: 1000 },
    (id) => [
      id === 3 ? headers(id, grpcBlock(PATHS.range, ["a", "x".repeat(1000)]), false) : open(id),
    ],
  ],
  ["too_many_pings", {}, () => [ping()]],
  [
    "grpc: received message larger than max",
    { maxMessageBytes: 1 },
    (id) => [open(id), data(id, grpcMessage("x".repeat(id % 20)), true)],
  ],
];

for (const [limit, limits, frames] of CASES) {
  test(`the log names the client once: ${limit}`, () => {
    const { rig, lines } = loggingRig(limits);
    const client = rig.connect("10.0.0.7:41");
    client.hello();
    client.send(...frames(1));
    rig.settle();
    assert.equal(lines.length, 0, "a client below the limit is not logged");
    client.send(Buffer.concat(Array.from({ length: 2100 }, (_, at) => frames(2 * at + 3)).flat()));
    rig.settle();
    assert.deepEqual(lines, [`${limit} at 10.0.0.7:41`]);
  });
}

test("a client that leaks a stream with each renewal is named when its calls begin to fail", () => {
  const { rig, lines } = loggingRig({ connectionMemoryBytes: 100_000 });
  const client = rig.connect("10.0.0.7:41");
  client.hello();
  for (let id = 1; id < 400; id += 2) {
    client.send(headers(id, grpcBlock(PATHS.keepAlive), false), data(id, grpcMessage("a"), false));
    rig.settle();
    assert.equal(lines.length, client.outcome(id) === "nothing" ? 0 : 1);
  }
  assert.deepEqual(lines, ["memory for connections at 10.0.0.7:41"]);
});

test("a flood from many hosts gives a few lines in each period, and hides no other limit", () => {
  const { rig, lines } = loggingRig();
  rig.memory.clients.connectionsMax = 0;
  for (let period = 0; period < 2; period++) {
    for (let host = 0; host < 100; host++) rig.connect(`10.0.0.${host}:1`);
    assert.equal(lines.splice(0).length, 4);
    rig.memory.account("http").logFull({ user: null, address: "10.0.0.1:1" });
    assert.deepEqual(lines.splice(0), ["memory for http at 10.0.0.1:1"]);
    rig.run(LIMIT_LOG_PERIOD_MS);
  }
});

test("only the errors of limits are logged, without what the client has chosen", () => {
  const { tooManyRequests, compacted } = WIRE_ERRORS;
  assert.equal(limitOf(tooManyRequests.code, tooManyRequests.message), tooManyRequests.message);
  assert.equal(limitOf(compacted.code, compacted.message), null);
  const limited = "skein: user ann exceeds 5 requests per second; raise --rate-limit-per-user";
  assert.equal(limitOf(Code.resourceExhausted, limited), "--rate-limit-per-user");
  assert.equal(limitOf(Code.unavailable, limited), "--rate-limit-per-user");
});
