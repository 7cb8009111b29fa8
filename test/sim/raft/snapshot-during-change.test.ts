import assert from "node:assert/strict";
import { test } from "node:test";
import type { ConfChangeV2 } from "../../../src/raft/conf-change.ts";
import { applyConfChange } from "../../../src/raft/core/membership.ts";
import { RawNode } from "../../../src/raft/raw-node.ts";
import { EntryType } from "../../../src/raft/types.ts";
import { FAULT_KINDS } from "../../../src/sim/workload/all-faults.ts";
import { runPlan } from "./run.ts";

test("a snapshot that is taken during a change of membership ends before that change", (t) => {
  function applyChecked(this: RawNode, change: ConfChangeV2) {
    const { log } = this.core;
    const { index } = log.snapshot()!.metadata;
    const [next] = log.slice(index + 1, index + 2, Infinity)!;
    assert.notEqual(next!.type, EntryType.normal);
    return applyConfChange(this.core, change);
  }
  const { mock } = t.mock.method(RawNode.prototype, "applyConfChange", applyChecked);
  const { wrong, message } = runPlan({ seed: 1, without: FAULT_KINDS, troubleMsMax: 10_000 });
  assert.equal(wrong, null, message);
  assert.ok(mock.callCount() > 0);
});
