import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type Chunks,
  newTxnResult,
  type OpResult,
  type TxnResult,
} from "../../state/kv/txn/result.ts";
import type { Clock } from "../../platform/clock.ts";
import { type MemoryAccount, MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { decodeTxnResponse } from "../../proto/gen/etcdserverpb.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { HeaderWriter } from "../header.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { ByteSource, ReplySink } from "../../rpc/rpc.ts";
import { SILENT_SINK } from "../../rpc/testing/silent-sink.ts";
import { UnreadReplies } from "../unread-replies.ts";
import { CompactionWaits } from "./compaction-waits.ts";
import { KvResults } from "./kv-results.ts";
import { LargeReplies } from "./large-replies.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

interface Rig {
  readonly results: KvResults;
  readonly replies: LargeReplies;
  readonly unread: UnreadReplies;
  readonly memory: MemoryAccount;
  readonly clock: Clock & { step(): boolean };
  readonly copied: Uint8Array[];
  readonly refused: string[];
  readonly pulled: { readonly bytes: number; readonly source: ByteSource }[];
}

function newRig(bytesMax?: number): Rig {
  const clock = new VirtualClock();
  const copied: Uint8Array[] = [];
  const refused: string[] = [];
  const pulled: { bytes: number; source: ByteSource }[] = [];
  const sink: ReplySink = {
    ...SILENT_SINK,
    reply: (_callId, bytes, start, end) => void copied.push(bytes.slice(start, end)),
    replyFrom: (_callId, bytes, source) => void pulled.push({ bytes, source }),
    send: () => true,
    sendFrom: () => assert.fail(),
    finish: (_callId, code, message) => void refused.push(`${code} ${message}`),
    isUnderMemoryPressure: () => false,
    metadata: () => undefined,
  };
  const memory = new MemoryBudget(Infinity, { replies: bytesMax ?? Infinity }).account("replies");
  const unread = new UnreadReplies(memory);
  const scheduler = new Scheduler(clock);
  const replies = new LargeReplies({ scheduler, memory, unread, sink });
  const results = new KvResults({
    onAuth: () => {},
    access: OPEN_ACCESS,
    header: new HeaderWriter({ clusterId: 1n, memberId: 2n, term: () => 2 }),
    // Every request has a waiting call.
    proposer: { take: (id: number) => id, wants: () => true } as unknown as Proposer,
    sink,
    compactions: new CompactionWaits((done) => done()),
    replies,
  });
  return { results, replies, unread, memory, clock, copied, refused, pulled };
}

function read({ bytes, source }: Rig["pulled"][number]): Uint8Array {
  const out = new Uint8Array(bytes);
  for (let at = 0; at < bytes;) {
    const count = source.read(out, at, Math.min(5000, bytes - at));
    assert.ok(count > 0);
    at += count;
  }
  source.release();
  return out;
}

const put = (revision: number): OpResult => ({ op: "put", revision, prevKv: null });
const range = (bodyBytes: number): OpResult => {
  // RangeResponse.kvs with one field that nobody knows in it.
  const body = new Uint8Array(bodyBytes + 8);
  body.set([0x12, ...varint(bodyBytes + 4), 0x7a, ...varint(bodyBytes)]);
  // In two pieces.
  const parts = [body.subarray(0, 50_000), body.subarray(50_000)];
  return { op: "range", revision: 7, body: { parts, bytes: body.length } };
};
/** In three bytes. */
const varint = (n: number): number[] => [(n & 0x7f) | 0x80, ((n >> 7) & 0x7f) | 0x80, n >> 14];

test("a large reply of a write is sent from where it is, and counts until it is read", () => {
  const { results, memory, copied, pulled } = newRig();
  const large = newTxnResult(true, [range(100_000), put(7), range(90_000)]);
  results.txn(5, 7, large);
  assert.equal(copied.length, 0);
  assert.equal(pulled.length, 1);
  assert.equal(memory.usedBytes, pulled[0]!.bytes);
  const bytes = read(pulled[0]!);
  assert.equal(memory.usedBytes, 0);
  const reply = decodeTxnResponse(bytes, 0, bytes.length);
  const cases = reply.responses.map(({ response }) => response?.case);
  assert.deepEqual(cases, ["responseRange", "responsePut", "responseRange"]);
  assert.equal(reply.header?.revision, 7);
  results.txn(6, 7, newTxnResult(true, [put(7)]));
  assert.equal(copied.length, 1);
});

test("unread replies of writes share twice the cap, and then fail with DataLoss", () => {
  const { results, memory, pulled, refused } = newRig(250_000);
  const large = (): TxnResult => newTxnResult(true, [put(7), range(90_000)]);
  const prevKvs = (): Chunks => ({ parts: [new Uint8Array(90_000)], bytes: 90_000 });
  for (let id = 0; id < 20; id += 1) {
    if (id % 2 === 0) results.txn(id, 7, large());
    else results.deleted(id, 7, { deleted: 3, prevKvs: prevKvs() });
  }
  assert.ok(memory.usedBytes <= 500_000, `${memory.usedBytes} bytes`);
  assert.equal(pulled.length, 5);
  assert.equal(refused.length, 15);
  for (const message of refused) assert.match(message, /^15 .*too large.*any writes are done/);
  read(pulled[0]!);
  results.txn(20, 7, large());
  assert.equal(pulled.length, 6, "there is capacity again");
});

test("the reply of a read stays within the cap, and fails with its own error", () => {
  const { replies, pulled, refused } = newRig(250_000);
  const body = { parts: [new Uint8Array(90_000)], bytes: 90_000 };
  for (const id of [1, 2, 3])
    replies.chunks(id, new Uint8Array(0), body, { code: 8, message: "m" });
  assert.equal(pulled.length, 2);
  assert.deepEqual(refused, ["8 m"]);
});

test("under memory pressure, replies that are unread for 30 s are aborted", () => {
  const { results, memory, pulled, unread } = newRig(7_000_000);
  for (let id = 0; id < 3; id += 1) results.txn(id, 7, newTxnResult(true, [range(2_000_000)]));
  const [slow, steady, none] = pulled.map(({ source }) => source);
  const into = new Uint8Array(600_000);
  const take = (source: ByteSource, bytes: number): number => source.read(into, 0, bytes);
  const held = memory.usedBytes;
  for (let nowMs = 0; nowMs <= 60_000; nowMs += 20_000) {
    unread.expire(nowMs);
    take(slow!, 1);
    take(steady!, 600_000);
  }
  assert.equal(memory.usedBytes, held / 3, "of one that is read");
  assert.equal(take(slow!, 1), -1);
  assert.match(slow!.failure?.message ?? "", /nobody read it for 30 s/);
  assert.equal(take(none!, 1), -1);
  slow!.release();
  steady!.release();
  assert.equal(memory.usedBytes, 0);
});

test("earlier values that a deletion brings are not copied", () => {
  const { results, memory, copied, pulled } = newRig();
  const prevKvs = (bytes: number): Chunks => ({ parts: [new Uint8Array(bytes)], bytes });
  results.deleted(5, 7, { deleted: 3, prevKvs: prevKvs(1_000_000) });
  assert.equal(copied.length, 0);
  const bytes = read(pulled[0]!);
  results.deleted(5, 7, { deleted: 3, prevKvs: prevKvs(10) });
  const head = copied[0]!.length - 10;
  assert.equal(bytes.length, head + 1_000_000);
  assert.deepEqual(bytes.slice(0, head), copied[0]!.slice(0, head));
  assert.equal(memory.usedBytes, 0);
});

test("a reply of very many operations is written in steps", () => {
  const { results, clock, pulled, copied } = newRig();
  const leaf = (): OpResult => ({
    op: "txn",
    result: newTxnResult(
      true,
      Array.from({ length: 100 }, (_, at) => put(at + 1)),
    ),
  });
  const all = newTxnResult(false, Array.from({ length: 200 }, leaf));
  results.txn(5, 7, all);
  assert.equal(pulled.length, 0, "not in the time slice in which it was applied");
  while (clock.step());
  const bytes = read(pulled[0]!);
  const reply = decodeTxnResponse(bytes, 0, bytes.length);
  assert.equal(reply.responses.length, 200);
  for (const { response } of reply.responses) {
    assert.ok(response?.case === "responseTxn");
    assert.equal(response.value.succeeded, true);
    const revisions = response.value.responses.map(({ response: one }) =>
      one?.case === "responsePut" ? one.value.header?.revision : 0,
    );
    assert.deepEqual(
      revisions,
      Array.from({ length: 100 }, (_, at) => at + 1),
    );
  }
  assert.equal(copied.length, 0);
});
