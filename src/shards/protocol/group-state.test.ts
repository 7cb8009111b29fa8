import assert from "node:assert/strict";
import { test } from "node:test";
import { inOneGo } from "../../base/sliced.ts";
import {
  createCompare,
  createPutRequest,
  encodeRequestOpToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { indexing } from "./group-index.ts";
import { GroupState } from "./group-state.ts";

const { DONE, DECLINED, FROZEN } = pb.AnswerStatus;
const FREEZE: pb.CommandCommand = { case: "freeze", value: { fence: 0 } };

/** Puts a key; with `modRevision`, only if it was last changed then. */
function put(
  name: string,
  { modRevision = -1, lease = 0n, fence = 0, policy = 0 } = {},
): pb.CommandCommand {
  const key = Buffer.from(name);
  const targetUnion = { case: "modRevision", value: modRevision } as const;
  const compare = modRevision < 0 ? [] : [{ ...createCompare(), key, target: 2, targetUnion }];
  const request = { case: "requestPut", value: { ...createPutRequest(), key, lease } } as const;
  const txn = { compare, success: [{ request }], failure: [] };
  const op = {
    request: compare.length === 0 ? request : ({ case: "requestTxn", value: txn } as const),
  };
  const batches = [{ requests: [encodeRequestOpToBytes(op)], fence, policy }];
  return { case: "writes", value: { batches } };
}

function resolution(slot: number, fields: Partial<pb.Resolution>): pb.Resolution[] {
  return [{ ...pb.createResolution(), slot, slots: 1, ...fields }];
}

function rig(backend = openMemoryBackend()) {
  const state = new GroupState(backend, inOneGo(indexing(backend, 1)));
  const answers: number[][] = [];
  const apply = (command: pb.CommandCommand): void => {
    const ticket = state.apply(pb.encodeCommandToBytes({ command }), state.progress.index + 1);
    if (command?.case === "freeze")
      ticket!.onAnswer = ({ status, revision }) => answers.push([status, revision]);
    else if (ticket !== null)
      ticket.onResult = (revision) => answers.push([revision > 0 ? DONE : DECLINED, revision]);
    state.advance([]);
  };
  return { backend, state, answers, apply };
}

test("a compare waits for the revision of its key, and of no other", () => {
  const { state, answers, apply } = rig();
  apply(put("a"));
  apply(put("b", { modRevision: 0 }));
  apply(put("a", { modRevision: 10 }));
  apply(put("a", { modRevision: 10 }));
  assert.equal(state.slots, 2);
  state.advance(resolution(1, { slots: 2, revision: 10 }));
  state.advance(resolution(3, { revision: 40 }));
  assert.deepEqual(answers, [
    [DONE, 10],
    [DONE, 11],
    [DONE, 40],
    [DECLINED, 0],
  ]);
});

test("a write waits for those of another policy, and a declined one leaves no trace", () => {
  const { state, answers, apply } = rig();
  apply(put("a", { policy: 8 }));
  apply(put("b", { policy: 9 }));
  apply(put("a", { policy: 9, modRevision: 0 }));
  assert.equal(state.slots, 1);
  assert.equal(state.policy, 8);
  state.advance(resolution(1, {}));
  assert.equal(state.slots, 3);
  assert.equal(state.policy, 9);
  assert.deepEqual(answers, [[DECLINED, 0]]);
  assert.equal(state.keys.store.keyCount, 0);
});

test("a freeze holds after earlier writes and before later ones, also across a restart", () => {
  const { backend, state, answers, apply } = rig();
  for (const command of [put("a"), FREEZE, put("b")]) apply(command);
  assert.equal(state.slots, 1);
  assert.equal(state.frozenSlot, 0);
  state.advance(resolution(1, { revision: 5 }));
  assert.deepEqual(answers, [
    [DONE, 5],
    [FROZEN, 0],
  ]);
  state.save();
  const again = rig(backend);
  again.state.advance([]);
  assert.equal(again.state.slots, 1);
  assert.equal(again.state.frozenSlot, 2);
  const list = [...resolution(2, {}), ...resolution(3, { revision: 9 })];
  again.apply({ case: "resolutions", value: { list } });
  assert.deepEqual(again.state.progress, {
    executed: 3,
    logged: 3,
    index: 4,
    finished: 0,
    hasRequests: true,
    barrier: 0,
  });
  assert.equal(again.state.keys.store.keyCount, 2);
  assert.equal(again.state.pendingBytes, 0);
});

test("a restart within an entry continues with its next write", () => {
  const { backend, state, apply } = rig();
  const batches = [put("a"), put("a", { modRevision: 0 }), put("a")].flatMap((command) => {
    return (command!.value as pb.Writes).batches;
  });
  apply({ case: "writes", value: { batches } });
  state.advance(resolution(1, { revision: 5 }));
  state.save();
  const again = rig(backend).state;
  again.advance(resolution(2, { revision: 6 }));
  assert.equal(again.slots, 2);
  assert.equal(again.keys.store.currentRevision, 6);
  assert.equal(again.pendingBytes, 0);
});

test("a barrier declines the requests that did not know of it, and the others wait for it", () => {
  const { state, answers, apply } = rig();
  apply(put("a", { lease: 7n }));
  state.advance(resolution(1, { revision: 5 }));
  for (const each of [put("a", { modRevision: 5 }), FREEZE, put("a", { modRevision: 0, fence: 2 })])
    apply(each);
  const ended = [{ lease: 7n, revision: 6, mayBeEmpty: true }];
  state.advance([
    ...resolution(2, { revision: 6, ended, isBarrier: true }),
    ...resolution(3, { revision: 7 }),
  ]);
  assert.deepEqual(answers.flat(), [DONE, 5, DECLINED, 0, DECLINED, 0, DONE, 7]);
});

test("a write is declined if its lease may be among the revocations that it has missed", () => {
  const first = rig();
  for (let slot = 1; slot <= 520; slot += 1) {
    first.apply(FREEZE);
    first.state.advance(
      resolution(slot, { ended: [{ lease: BigInt(slot), revision: 0, mayBeEmpty: false }] }),
    );
  }
  first.state.save();
  const { state, apply } = rig(first.backend);
  const isTaken = ([lease, fence]: readonly [bigint, number]): boolean => {
    const { slots } = state;
    apply(put("k", { lease, fence }));
    return state.slots > slots;
  };
  const writes = [
    [40n, 39],
    [40n, 40],
    [999n, 8],
    [8n, 7],
    [0n, 0],
  ] as const;
  assert.deepEqual(writes.map(isTaken), [false, true, true, false, true]);
});
