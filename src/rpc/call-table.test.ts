import assert from "node:assert/strict";
import { test } from "node:test";
import { fc } from "../base/testing/fast-check.ts";
import type { LogFields, Logger } from "../platform/logger.ts";
import { LIMIT_LOG_PERIOD_MS, LimitLog } from "../platform/sched/limit-log.ts";
import { createWatchCreateRequest } from "../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../sim/world/clock.ts";
import { redirectText } from "../wire/grpc/redirect.ts";
import { CallTable, slotOf } from "./call-table.ts";
import { Call } from "./call.ts";
import { Deadlines } from "./deadlines.ts";
import { WIRE_ERRORS } from "./errors.ts";
import { methodIdOf, METHODS } from "./methods.ts";
import { redirectStatus } from "./redirect-status.ts";
import { anonymousCaller, Code } from "./rpc.ts";
import { SlowCalls } from "./slow-calls.ts";
import { SILENT_SINK } from "./testing/silent-sink.ts";

const CALLER = anonymousCaller("client");
const begin = (table: CallTable): number => table.begin(SILENT_SINK, METHODS[0]!, CALLER);

test("deadlines: each fires once, not early and at most 16 ms late, unless removed", async () => {
  const delays = fc.array(fc.tuple(fc.double({ min: 0.01, max: 20_000, noNaN: true }), fc.nat(9)), {
    minLength: 1,
    maxLength: 60,
    size: "max",
  });
  await fc.assert(
    fc.property(delays, (rows) => {
      const clock = new VirtualClock();
      const firedMs = new Map<Call, number>();
      const deadlines = new Deadlines(clock, (call) => {
        assert.ok(!firedMs.has(call), "fired twice");
        firedMs.set(call, clock.monotonicMs());
      });
      const calls = rows.map(([delayMs, kind]) => {
        const call = new Call(0, METHODS[0]!, CALLER);
        deadlines.add(call, clock.monotonicMs() + delayMs);
        const dueMs = call.deadlineMs;
        if (kind === 0) clock.runFor(delayMs / 2);
        const isRemoved = kind === 1 && !firedMs.has(call);
        if (isRemoved) deadlines.remove(call);
        return { call, dueMs, isRemoved };
      });
      clock.runUntilIdle();
      for (const { call, dueMs, isRemoved } of calls) {
        const at = firedMs.get(call);
        if (isRemoved) assert.equal(at, undefined);
        else assert.ok(at !== undefined && at >= dueMs && at <= dueMs + 16, `${at} for ${dueMs}`);
      }
    }),
    { numRuns: 100 },
  );
});

test("call ids never repeat, and the id of an ended call finds nothing", () => {
  const table = new CallTable(new VirtualClock());
  const seen = new Set<number>();
  for (let round = 0; round < 1000; round++) {
    for (const id of [begin(table), begin(table), begin(table)]) {
      assert.ok(!seen.has(id) && Number.isSafeInteger(id) && slotOf(id) < 3);
      seen.add(id);
      assert.equal(table.find(id)?.id, id);
      table.finish(id, Code.ok, "");
      assert.equal(table.find(id), null);
    }
  }
  for (const id of [0, -1, 2 ** 53 - 1]) assert.equal(table.find(id), null);
  assert.equal(table.size, 0);
});

test("a slot that has used up its ids is retired", () => {
  const table = new CallTable(new VirtualClock());
  const call = table.find(begin(table))!;
  call.id = 2 ** 53 - 2 ** 20;
  table.finish(call.id, Code.ok, "");
  assert.equal(slotOf(begin(table)), 1);
});

test("deadlines: a near one does not wait for the timer of a far one", () => {
  const clock = new VirtualClock();
  const fired: number[] = [];
  const deadlines = new Deadlines(clock, (call) => fired.push(call.id));
  for (const delayMs of [5000, 20]) {
    const call = new Call(0, METHODS[0]!, CALLER);
    call.id = delayMs;
    deadlines.add(call, clock.monotonicMs() + delayMs);
    clock.runFor(36);
  }
  assert.deepEqual(fired, [20]);
  clock.runFor(5000);
  assert.deepEqual(fired, [20, 5000]);
});

test("only sendBack gives a method with an effect a status after which clients repeat it", () => {
  const table = new CallTable(new VirtualClock());
  const sent: Code[] = [];
  const frontEnd = { ...SILENT_SINK, finish: (_id: number, code: Code) => void sent.push(code) };
  for (const method of METHODS) {
    const hasEffect = method.effect === "write" || method.effect === "byRequest";
    for (const code of [Code.deadlineExceeded, Code.canceled]) {
      table.finish(table.begin(frontEnd, method, CALLER), code, "");
      assert.equal(sent.pop(), hasEffect ? Code.unavailable : code, method.path);
      table.sendBack(table.begin(frontEnd, method, CALLER), { code, message: "" });
      assert.equal(sent.pop(), code, method.path);
    }
  }
});

function loggingTable() {
  const clock = new VirtualClock();
  const lines: LogFields[] = [];
  const logger: Logger = {
    enabled: () => true,
    log: (_level, _message, fields = {}) => void lines.push(fields),
    with: () => logger,
  };
  const limitLog = new LimitLog();
  limitLog.writeTo({ clock, logger });
  return { clock, logger, lines, table: new CallTable(clock, undefined, undefined, limitLog) };
}

test("100 refused watches on one stream give one line, and the next line counts the others", () => {
  const { clock, lines, table } = loggingTable();
  const callId = table.begin(SILENT_SINK, METHODS[methodIdOf("etcdserverpb.Watch/Watch")]!, CALLER);
  const answer = (reason: string) =>
    table.watchAnswered(callId, createWatchCreateRequest(), reason, 1);
  answer("");
  for (let watch = 0; watch < 100; watch++) answer("invalid auth token");
  assert.deepEqual(
    lines.map((line) => line["reason"]),
    ["invalid auth token"],
  );
  clock.runFor(LIMIT_LOG_PERIOD_MS);
  answer("invalid auth token");
  assert.equal(lines[1]!["omitted-lines"], 99);
});

test("each stream that ends for its token or its permissions is logged", () => {
  const { userEmpty, invalidAuthToken, authOldRevision, permissionDenied, noLeader } = WIRE_ERRORS;
  const refusals = [userEmpty, invalidAuthToken, authOldRevision, permissionDenied];
  for (const method of METHODS.filter(({ kind, isLongLived }) => kind !== "unary" || isLongLived)) {
    const { lines, table } = loggingTable();
    for (const error of [...refusals, noLeader])
      table.abort(table.begin(SILENT_SINK, method, CALLER), error);
    assert.deepEqual(
      lines.map((line) => line["reason"]),
      refusals.map(({ message }) => message),
      method.path,
    );
  }
});

test("a call that was held for a redirect is not logged as slow", () => {
  const { clock, logger, lines, table } = loggingTable();
  const slowCalls = new SlowCalls({ clock, logger }, 300, []);
  table.interceptors.push(slowCalls);
  for (const method of METHODS.filter(
    ({ kind, isLongLived }) => kind === "unary" && !isLongLived,
  )) {
    const redirects = (["go", "skein"] as const).map((client) =>
      redirectStatus(client, method, redirectText("no quorum"))!,
    );
    for (const status of [...redirects, WIRE_ERRORS.timeout]) {
      const callId = table.begin(SILENT_SINK, method, CALLER);
      slowCalls.received(table.find(callId)!, new Uint8Array(0), 0, 0);
      clock.runFor(600);
      table.sendBack(callId, status);
    }
    assert.deepEqual(
      lines.splice(0).map((line) => line["error"]),
      [WIRE_ERRORS.timeout.message],
      method.path,
    );
  }
});
