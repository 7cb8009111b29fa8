import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType } from "../../raft/types.ts";
import { newProposal, WaitingProposals } from "./waiting-proposals.ts";

const LARGE = { type: EntryType.normal, data: new Uint8Array(1024 * 1024) };

test("proposals keep their age, also while a slow link takes one now and then", () => {
  const waiting = new WaitingProposals();
  for (const nowMs of [0, 1000, 2000]) {
    for (let i = 0; i < 3; i += 1) waiting.add(newProposal(LARGE));
    waiting.hold(nowMs);
  }
  for (let i = 0; i < 4; i += 1) waiting.take();
  assert.equal(waiting.oldestMs, 1000);
  assert.equal(waiting.remove(({ heldSinceMs }) => heldSinceMs <= 1000).length, 2);
  assert.equal(waiting.oldestMs, 2000);
  assert.equal(waiting.payloadBytes, 3 * LARGE.data.length);
});
