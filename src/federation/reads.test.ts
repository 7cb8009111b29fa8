import assert from "node:assert/strict";
import { test } from "node:test";
import type { Refusal } from "../rpc/refusal.ts";
import type { PendingReads } from "../service/reads.ts";
import type { Links } from "./links.ts";
import { FederatedReads } from "./reads.ts";
import type { Refusals } from "./refusals.ts";
import { federation } from "./testing/test-site.ts";

/** The reads of the standby `west`. The primary `east` answers each question at once. */
function standbyReads() {
  const { east, west } = federation();
  const answered: number[] = [];
  const refusals = { reported: null as Refusal | null };
  const primary = {
    call(_call: unknown, _request: unknown, _decode: unknown, done: (result: unknown) => void) {
      done({ sequence: east.state.appliedSequence });
    },
  };
  const pending = { size: 1, readable: (round: number) => void answered.push(round) };
  const reads = new FederatedReads(
    west.context({ mayServe: () => false }),
    { current: primary } as unknown as Links,
    pending as unknown as PendingReads<"keys">,
    refusals as Refusals,
  );
  return { east, west, reads, refusals, answered };
}

test("a standby answers a read once it has applied what the primary had", () => {
  const { east, west, reads, answered } = standbyReads();
  east.put("a");
  reads.confirm(1);
  reads.update();
  assert.deepEqual(answered, []);

  west.mirror(east);
  reads.update();
  assert.deepEqual(answered, [1]);
});

test("a standby holds reads while its health signals say that it refuses them", () => {
  const { reads, refusals, answered } = standbyReads();
  refusals.reported = { name: "STANDBY_BEHIND", message: "", refusesReads: true };
  reads.confirm(1);
  reads.update();
  assert.deepEqual(answered, []);

  refusals.reported = null;
  // The first update asks the primary, and the second uses its answer.
  reads.update();
  reads.update();
  assert.deepEqual(answered, [1]);
});

test("a standby that refuses only writes answers reads", () => {
  const { reads, refusals, answered } = standbyReads();
  refusals.reported = { name: "NO_SYNCHRONOUS_STANDBY", message: "", refusesReads: false };
  reads.confirm(1);
  reads.update();
  assert.deepEqual(answered, [1]);
});
