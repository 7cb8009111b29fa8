import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../platform/sched/memory-budget.ts";
import { messageDescriptors } from "../proto/gen/descriptors.ts";
import { ProtoError } from "../proto/wire.ts";
import { VirtualClock } from "../sim/world/clock.ts";
import { Dispatcher } from "./dispatcher.ts";
import { WIRE_ERRORS } from "./errors.ts";
import { FIELDS_MAX, hasTooManyFields, PARTS_PER_STEP, TXN_REQUEST } from "./field-limit.ts";
import { isClientStreaming, METHODS, type RpcMethod } from "./methods.ts";
import { anonymousCaller, type FrontEnd } from "./rpc.ts";
import { SILENT_SINK } from "./testing/silent-sink.ts";

const varint = (n: number): number[] => (n < 128 ? [n] : [128 + (n % 128), ...varint(n >> 7)]);
const repeat = (count: number, bytes: Buffer): Buffer => Buffer.alloc(count * bytes.length, bytes);
const scalar = (number: number): Buffer => Buffer.of(...varint(8 * number), 1);
const field = (number: number, body: Buffer = Buffer.of()): Buffer =>
  Buffer.concat([Buffer.of(...varint(8 * number + 2), ...varint(body.length)), body]);
const group = (body: Buffer): Buffer => Buffer.concat([Buffer.of(0x7b), body, Buffer.of(0x7c)]);

/** For each field at each depth, a message in which it occurs `count` times. */
function* floods(type: string, count: number, depth = 0): Generator<[string, Buffer]> {
  yield ["unknown", repeat(count, scalar(999))];
  yield ["group", group(repeat(count, field(1)))];
  for (const { name, number, kind, repeated, message } of messageDescriptors[type]!) {
    const isScalar = !["bytes", "string", "message"].includes(kind);
    if (type !== TXN_REQUEST) yield [name, repeat(count, (isScalar ? scalar : field)(number))];
    if (isScalar && repeated) yield [`${name}, packed`, field(number, Buffer.alloc(count))];
    if (message === undefined || depth === 3) continue;
    for (const [inner, bytes] of floods(message, count, depth + 1)) {
      yield [`${name}.${inner}`, field(number, bytes)];
    }
  }
}

/** The parts of a dispatcher that have seen the request, and the error of the call. */
function dispatch(method: RpcMethod, request: Buffer): string {
  const events: string[] = [];
  const see = (part: string) => (_: unknown, bytes: Uint8Array) => {
    if (bytes === request) events.push(part);
    return null;
  };
  const dispatcher = new Dispatcher({ clock: new VirtualClock(), memory: new MemoryBudget() });
  const handler = { open: () => {}, request: see("handler"), message: see("handler") };
  dispatcher.attach({ handlers: METHODS.map(() => handler) });
  dispatcher.intercept({ received: see("interceptor"), message: see("interceptor") });
  const frontEnd: FrontEnd = { ...SILENT_SINK, finish: (_id, _code, text) => events.push(text) };
  const callId = dispatcher.begin(frontEnd, method.id, anonymousCaller("client"));
  if (isClientStreaming(method)) dispatcher.open(callId);
  dispatcher[isClientStreaming(method) ? "message" : "request"](callId, request, 0, request.length);
  return events.join();
}

function judge(type: string, ...parts: Buffer[]): [isRefused: boolean, steps: number] {
  const bytes = Buffer.concat(parts);
  const work = hasTooManyFields(type, bytes, 0, bytes.length);
  for (let steps = 1; ; steps++) {
    const { done, value } = work.next();
    if (done === true) return [value, steps];
  }
}

test("no field of any request can occur so often that decoding it is slow", () => {
  for (const method of METHODS) {
    for (const [count, outcome] of [
      [FIELDS_MAX - 5, "interceptor,handler"],
      [FIELDS_MAX + 1, WIRE_ERRORS.tooManyFields.message],
    ] as const) {
      for (const [name, request] of floods(method.request, count)) {
        assert.equal(dispatch(method, request), outcome, `${method.path} ${name}`);
      }
    }
  }
});

test("the limit counts fields, and not the bytes of their values", () => {
  const type = "etcdserverpb.MemberAddRequest";
  const url = field(1, repeat(9, field(1)));
  assert.deepEqual(judge(type, repeat(FIELDS_MAX, url)), [false, 1]);
  assert.deepEqual(judge(type, repeat(FIELDS_MAX + 1, url)), [true, 1]);
});

test("a transaction may have any number of operations, which are counted in steps", () => {
  const options = messageDescriptors["etcdserverpb.RangeRequest"]!.map((f) => scalar(f.number));
  const operations = repeat(PARTS_PER_STEP, field(2, field(1, Buffer.concat(options))));
  assert.deepEqual(judge(TXN_REQUEST, operations), [false, 1]);
  assert.deepEqual(judge(TXN_REQUEST, operations, field(1)), [false, 2]);
});

test("a transaction cannot hide fields in many parts, behind small parts or behind a group", () => {
  const compare = (keys: number): Buffer => field(1, repeat(keys, field(3)));
  const large = compare(FIELDS_MAX + 1);
  assert.deepEqual(judge(TXN_REQUEST, repeat(128, compare(100))), [true, 1]);
  assert.deepEqual(judge(TXN_REQUEST, repeat(PARTS_PER_STEP, compare(0)), large), [true, 2]);
  assert.deepEqual(judge(TXN_REQUEST, group(field(1, Buffer.of(0xff))), large), [true, 1]);
  for (const unpaired of [0x7b, 0x7c]) {
    assert.throws(() => judge(TXN_REQUEST, field(1, Buffer.of(unpaired)), large), ProtoError);
  }
});
