import assert from "node:assert/strict";
import { test } from "node:test";
import { crc32c } from "../../base/crc32c.ts";
import type { CommittedEntry } from "../../client/admin/changes.ts";
import { GrpcCode } from "../../client/errors.ts";
import { EtcdError } from "../../client/index.ts";
import * as etcd from "../../proto/gen/etcdserverpb.ts";
import * as fed from "../../proto/gen/federationpb.ts";
import type { Point } from "./catalog.ts";
import {
  addAnchor,
  anchorAfter,
  changesAfter,
  relationAfter,
  relationOf,
  relationUpTo,
  type TimedBatch,
} from "./history.ts";
import type { Session } from "./members.ts";
import { backupOf, pointAt } from "./testing/backups.ts";

const OTHER = "the position is not in this cluster's history";
const POINT = { ...pointAt(5), checksum: 7 };

function entry(index: number, change?: fed.Control["change"]): CommittedEntry {
  const data = etcd.encodeInternalRaftRequestToBytes({
    ...etcd.createInternalRaftRequest(),
    header: etcd.createRequestHeader(),
    request: change
      ? { case: "federation", value: fed.encodeControlToBytes({ epoch: 1, change }) }
      : { case: "put", value: etcd.createPutRequest() },
  });
  return { type: 0, term: 2, index, data };
}

function batch(index: number, fields: object = {}) {
  return {
    entries: [],
    effects: [],
    position: { index, checksum: 7 },
    timeMs: 0,
    completeMs: 0,
    ...fields,
  };
}

/** A member whose stream has these messages. */
function member(messages: readonly object[], maintenance = {}) {
  const seen = { requests: [] as unknown[], progress: 0 };
  async function* stream(...request: unknown[]) {
    seen.requests.push(...request);
    for (const message of messages) {
      if (message instanceof Error) throw message;
      yield message;
    }
  }
  const session = {
    client: { changes: { stream }, maintenance },
    progressed: () => (seen.progress += 1),
  };
  return { seen, session: session as unknown as Session };
}

async function read(messages: readonly object[], point: Point = POINT, options = {}) {
  const { seen, session } = member(messages);
  const batches: TimedBatch[] = [];
  try {
    for await (const each of changesAfter(session, "c1", point, options)) batches.push(each);
  } catch (error) {
    assert.ok(error instanceof EtcdError);
    return { ...seen, batches, relation: relationAfter(error), message: error.message };
  }
  assert.fail("the stream has ended without an error");
}

test("only a refused position shows another history, and a missing log shows nothing", async () => {
  for (const [code, text, relation] of [
    [GrpcCode.failedPrecondition, `skein: ${OTHER}`, "other"],
    [GrpcCode.failedPrecondition, "no", null],
    [GrpcCode.unavailable, OTHER, null],
    [GrpcCode.outOfRange, "no", "unknown"],
    [GrpcCode.unimplemented, "no", "unknown"],
  ] as const) {
    const error = new EtcdError(code, text);
    const result = relationUpTo(member([batch(5), error]).session, "c1", POINT, 6);
    assert.equal(await result.catch((thrown: unknown) => thrown), relation ?? error);
  }
});

test("the anchor is the last entry with a request", () => {
  const others = [
    { ...entry(8), type: 1 },
    { ...entry(9), data: new Uint8Array(0) },
  ];
  const anchor = { index: 7, term: 2, checksum: crc32c(entry(7).data) };
  assert.deepEqual(anchorAfter(POINT, [entry(6), entry(7), ...others]), anchor);
  assert.deepEqual(anchorAfter({ ...POINT, anchor }, others), anchor);
  assert.deepEqual(anchorAfter(POINT, others), { index: 5, term: 1, checksum: 7 });
});

test("an older backup continues only if both sides know the checksum of its anchor", async () => {
  for (const [own, theirs] of [
    [7, 7],
    [0, 7],
    [7, 0],
  ] as const) {
    const messages = [batch(5, { position: { index: 5, checksum: theirs } })];
    const point = { ...POINT, checksum: own };
    const { relation, message } = await read(messages, point);
    assert.equal(relation, own === theirs ? null : "unknown");
    assert.match(message, own === theirs ? /has ended/ : /nothing proves/);
    assert.equal((await read(messages, point, { isFresh: true })).batches.length, 1);
  }
});

test("a stream begins at the anchor, and may have no request up to the backup's end", async () => {
  const point = { ...POINT, anchor: { index: 3, term: 1, checksum: 7 } };
  const entries = [{ ...entry(5), type: 1 }, entry(6)];
  const { requests, batches } = await read([batch(3), batch(6, { entries })], point);
  assert.partialDeepStrictEqual(requests, [
    { ...point.anchor, clusterId: 0xc1n },
    { withoutEffects: false },
  ]);
  assert.deepEqual(
    batches.map((each) => each.entries),
    [[entry(6)]],
  );
  for (const message of [batch(5, { entries: [entry(5)] }), batch(4, { completeMs: 1 })]) {
    const refused = await read([message], point);
    assert.equal(refused.relation, "other");
    assert.deepEqual(refused.batches, []);
    assert.match(refused.message, /entry 5/);
  }
});

test("a standby's history ends just before its new seed", async () => {
  const seed = entry(9, { case: "seed", value: fed.createSeed() });
  const chunk = entry(8, { case: "chunk", value: fed.createChunk() });
  const before = [entry(6), { ...seed, index: 7, type: 1 }, chunk];
  const { batches, relation } = await read([
    batch(10, { entries: [...before, seed, entry(10)], completeMs: 1 }),
  ]);
  const position = { index: 8, term: 2, checksum: crc32c(chunk.data) };
  assert.deepEqual(batches, [batch(8, { entries: before, position, isLive: false })]);
  assert.equal(relation, "other");
  const first = await read([batch(9, { entries: [seed] })]);
  assert.deepEqual(first.batches, []);
  assert.equal(first.message, `${OTHER}: this standby was seeded again`);
});

test("a batch is live only within 1.5 s after a confirmation on the same stream", async () => {
  const times = [
    [100, 0],
    [200, 150],
    [300, 0],
    [1650, 0],
    [1651, 1600],
    [1700, 0],
  ];
  const { batches } = await read(
    times.map(([timeMs, completeMs]) => batch(5, { timeMs, completeMs })),
  );
  assert.deepEqual(
    batches.map(({ isLive }) => isLive),
    [false, false, true, true, false, true],
  );
});

test("only entries, effects and confirmations count as progress", async () => {
  for (const fields of [{}, { entries: [entry(6)] }, { effects: [{}] }, { completeMs: 1 }])
    assert.equal((await read([batch(6, fields)])).progress, Object.keys(fields).length);
});

test("a snapshot continues a backup only if the same cluster's log leads to it", async () => {
  const previous = backupOf(1, 5, { end: POINT });
  const { session } = member([batch(5), batch(6), new EtcdError(GrpcCode.outOfRange, "gone")]);
  for (const [at, relation] of [
    [4, "other"],
    [5, "same"],
    [6, "same"],
    [7, "unknown"],
  ] as const)
    assert.equal(await relationOf(session, previous, backupOf(at, at)), relation);
  for (const other of [undefined, { ...previous, clusterId: "c2" }])
    assert.equal(await relationOf(session, other, backupOf(6, 6)), "other");
});

test("a jump of the revision shows a new history, even if the log is gone", async () => {
  const { session } = member([batch(5), new EtcdError(GrpcCode.outOfRange, "gone")]);
  const next = backupOf(7, 7, { start: { ...pointAt(7), revision: 2 ** 44 } });
  assert.equal(await relationOf(session, backupOf(1, 5, { end: POINT }), next), "other");
  // One entry of a sharded cluster can make many revisions.
  const sharded = backupOf(1, 5, { end: POINT, isSharded: true });
  assert.equal(await relationOf(session, sharded, next), "unknown");
});

test("nothing is proven after a return to etcd", async () => {
  const { session } = member([batch(5), batch(6)]);
  const previous = backupOf(1, 5, { end: POINT });
  assert.equal(await relationOf(session, previous, backupOf(6, 6, { isWatched: true })), "unknown");
});

test("adding an anchor has a time limit, and may fail", async (t) => {
  const alarmList = t.mock.fn((_: object) => Promise.reject(new Error("no quorum")));
  await addAnchor(member([], { alarmList }).session);
  assert.partialDeepStrictEqual(alarmList.mock.calls[0]!.arguments, [{ timeoutMs: 1000 }]);
});
