import assert from "node:assert/strict";
import { test } from "node:test";
import { type Evidence, judgePeer, type Verdict } from "./peer-verdict.ts";

/** A member of a healthy cluster presents its history. */
const HEALTHY: Evidence = {
  source: "handshake",
  relation: "member",
  isSoleVoter: false,
  hasForked: false,
  isAhead: false,
  wait: "none",
  hasHadLeader: true,
  maySharePastVoters: true,
  isRestoredAhead: false,
  mayPredateRecovery: false,
};
const FORKED = { hasForked: true } as const;
const RESTORED = { hasForked: true, hasHadLeader: false } as const;
/** A peer that this member, a sole voter, has never known. */
const FORGOTTEN = { relation: "unknown", isSoleVoter: true } as const;
const ETCD = { source: "etcd-dial", hasHadLeader: false } as const;

const CASES: Record<Verdict, Record<string, Partial<Evidence>>> = {
  compatible: {
    "a member with the same history": {},
    "a member that is ahead": { isAhead: true },
    "a new member that this one has yet to learn of": { relation: "unknown", isAhead: true },
    "the learner of a sole voter": { isSoleVoter: true },
    "an unknown peer that has no more than the sole voter": FORGOTTEN,
    "a known etcd member dials a sole voter": { ...ETCD, isSoleVoter: true },
    "a removed etcd member dials a sole voter": { ...ETCD, ...FORGOTTEN, relation: "removed" },
    "an unknown etcd member dials one voter of several": { ...ETCD, relation: "unknown" },
    "an etcd member dials a recovered member": { ...ETCD, ...FORGOTTEN, mayPredateRecovery: true },
  },
  undecided: {
    "a member that is ahead, with a gap in its history": { isAhead: true, wait: "pending" },
  },
  diverged: {
    "a member that has forked without our voters": { ...FORKED, maySharePastVoters: false },
    "a removed member": { ...FORKED, relation: "removed" },
    "a removed member of a sole voter": { ...FORKED, ...FORGOTTEN, relation: "removed" },
    "an unknown peer of one voter of several": { ...FORKED, relation: "unknown" },
    "a former peer of a recovered member": { ...FORKED, ...FORGOTTEN, mayPredateRecovery: true },
    "an unknown peer that never had a leader": { ...RESTORED, ...FORGOTTEN },
    "a restored member": RESTORED,
    "a member restored ahead, alone": {
      ...RESTORED,
      isRestoredAhead: true,
      maySharePastVoters: false,
    },
  },
  "possible-data-loss": {
    "a member that has forked with our voters": FORKED,
    "a fork that shows during the wait": { ...FORKED, isAhead: true, wait: "pending" },
    "a member that is still ahead after the wait": { isAhead: true, wait: "expired" },
    "a learner that is ahead of its sole voter": { isAhead: true, isSoleVoter: true },
    "a member restored ahead": { ...RESTORED, isRestoredAhead: true },
  },
  "stale-sole-voter": {
    "an unknown peer that has forked": { ...FORGOTTEN, ...FORKED },
    "an unknown peer that is ahead": { ...FORGOTTEN, isAhead: true },
    "an unknown peer with other voters": { ...FORGOTTEN, ...FORKED, maySharePastVoters: false },
    "an unknown etcd member": { ...FORGOTTEN, ...ETCD },
  },
  superseded: {
    "a competing quorum of a sole voter": { source: "competing-quorum", isSoleVoter: true },
    "a competing quorum from before the recovery": {
      ...FORGOTTEN,
      source: "competing-quorum",
      mayPredateRecovery: true,
    },
  },
  "split-brain": {
    "a competing quorum of one voter of several": { source: "competing-quorum" },
  },
};

for (const [verdict, cases] of Object.entries(CASES)) {
  test(`the verdict ${verdict}`, () => {
    for (const [why, evidence] of Object.entries(cases))
      assert.equal(judgePeer({ ...HEALTHY, ...evidence }), verdict, why);
  });
}
