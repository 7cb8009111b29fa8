import assert from "node:assert/strict";
import { test } from "node:test";
import { Membership } from "../../state/membership/membership.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import type { ClusterConsensus } from "../consensus.ts";
import type { Proposer } from "../propose/proposer.ts";
import type { ClusterControl } from "./cluster-control.ts";
import type { PendingReads } from "../reads.ts";
import { MemberChanges } from "./member-changes.ts";
import type { AccessControl } from "../auth/access-control.ts";

test("a change is answered once the Raft core can accept the next one", () => {
  const membership = new Membership();
  const steps: string[] = [];
  let coreKnows = (): void => {};
  const control = {
    isStrict: false,
    newMemberId: () => 7n,
    afterCore: (index: number, done: () => void) => {
      steps.push(`wait for ${index}`);
      coreKnows = done;
    },
  } as unknown as ClusterControl;
  const proposer = {
    proposeChange: (_: unknown, done: (error: null) => void) => {
      membership.changeIndex = 5;
      done(null);
    },
  } as unknown as Proposer;
  const changes = new MemberChanges({
    clock: new VirtualClock(),
    memberId: 1n,
    membership,
    consensus: { readNow: () => true } as ClusterConsensus,
    proposer,
    access: {} as AccessControl,
    reads: {} as PendingReads<"cluster">,
    control,
    leader: { transferAwayFrom: (_id, done) => done() },
  });
  changes.add(["http://a:1"], false, () => steps.push("answered"));
  assert.deepEqual(steps, ["wait for 5"]);
  coreKnows();
  assert.deepEqual(steps, ["wait for 5", "answered"]);
});
