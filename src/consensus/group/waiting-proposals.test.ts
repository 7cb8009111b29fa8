import assert from "node:assert/strict";
import { test } from "node:test";
import { EntryType } from "../../raft/types.ts";
import { newProposal, WaitingProposals } from "./waiting-proposals.ts";

const LARGE = newProposal({ type: EntryType.normal, data: new Uint8Array(1024 * 1024) });
const WAIT_MS = 7000;

test("proposals are dropped in time, also while a slow link takes one now and then", () => {
  const waiting = new WaitingProposals();
  for (const nowMs of [0, 1000, 2000]) {
    for (let i = 0; i < 3; i += 1) waiting.add(LARGE);
    waiting.hold(nowMs, WAIT_MS);
  }
  for (let i = 0; i < 4; i += 1) waiting.take();
  const counts = [7000, 8000, 9000].map((nowMs) => {
    waiting.hold(nowMs, WAIT_MS);
    return waiting.count;
  });
  assert.deepEqual(counts, [5, 3, 0]);
});
