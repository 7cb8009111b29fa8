import assert from "node:assert/strict";
import { test } from "node:test";
import { createCompare, createPutRequest } from "../../proto/gen/etcdserverpb.ts";
import * as pb from "../../proto/gen/shardpb.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import { ShardState } from "./shard-state.ts";

const { DONE, DECLINED, FROZEN } = pb.AnswerStatus;
const FREEZE: pb.CommandCommand = { case: "freeze", value: {} };

/** Puts a key; with `modRevision`, only if it was last changed then. */
function put(
  name: string,
  { modRevision = -1, lease = 0n, fence = 0, policy = 0 } = {},
): pb.CommandCommand {
  const key = Buffer.from(name);
  const targetUnion = { case: "modRevision", value: modRevision } as const;
  const compare = modRevision < 0 ? [] : [{ ...createCompare(), key, target: 2, targetUnion }];
  const request = { case: "requestPut", value: { ...createPutRequest(), key, lease } } as const;
  return {
    case: "write",
    value: { txn: { compare, success: [{ request }], failure: [] }, fence, policy },
  };
}

function resolution(slot: number, fields: Partial<pb.Resolution>): pb.Resolution[] {
  return [{ ...pb.createResolution(), slot, slots: 1, ...fields }];
}

function rig(backend = openMemoryBackend()) {
  const state = new ShardState(backend, 1);
  const answers: number[][] = [];
  const apply = (command: pb.CommandCommand): void => {
    const ticket = state.apply(pb.encodeCommandToBytes({ command }), state.progress.index + 1);
    if (ticket !== null)
      ticket.onAnswer = ({ status, revision }) => answers.push([status, revision]);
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
  assert.deepEqual([state.slots, state.policy], [1, 8]);
  state.advance(resolution(1, {}));
  assert.deepEqual([state.slots, state.policy], [3, 9]);
  assert.deepEqual([answers, state.keys.store.keyCount], [[[DECLINED, 0]], 0]);
});

test("a freeze holds after earlier writes and before later ones, also across a restart", () => {
  const { backend, state, answers, apply } = rig();
  for (const command of [put("a"), FREEZE, put("b")]) apply(command);
  assert.deepEqual([state.slots, state.frozenSlot], [1, 0]);
  state.advance(resolution(1, { revision: 5 }));
  assert.deepEqual(answers, [
    [DONE, 5],
    [FROZEN, 0],
  ]);
  const again = rig(backend);
  again.state.advance([]);
  assert.deepEqual([again.state.slots, again.state.frozenSlot], [1, 2]);
  const list = [...resolution(2, {}), ...resolution(3, { revision: 9 })];
  again.apply({ case: "resolutions", value: { list } });
  assert.deepEqual(again.state.progress, { executed: 3, logged: 3, index: 4 });
  assert.deepEqual([again.state.keys.store.keyCount, again.state.pendingBytes], [2, 0]);
});

test("a write is declined if its lease may be among the revocations that it has missed", () => {
  const first = rig();
  for (let slot = 1; slot <= 40; slot += 1) {
    first.apply(FREEZE);
    first.state.advance(resolution(slot, { revokedLease: BigInt(slot) }));
  }
  const { state, apply } = rig(first.backend);
  const isTaken = ([lease, fence]: readonly [bigint, number]): boolean => {
    const { slots } = state;
    apply(put("k", { lease, fence }));
    return state.slots > slots;
  };
  const writes = [
    [40n, 39],
    [40n, 40],
    [99n, 8],
    [8n, 7],
    [0n, 0],
  ] as const;
  assert.deepEqual(writes.map(isTaken), [false, true, true, false, true]);
});
