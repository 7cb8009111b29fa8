import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../base/testing/bytes.ts";
import { PADDED_PROBE_TARGET } from "../../service/cluster/round-trip.ts";
import { unreachedProblem } from "../../service/cluster/transferee-problem.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";
import { Reach } from "./reach.ts";

/** Member 1 leads, and member 2 acknowledges no entries. Member 3 is the candidate. */
const BROKEN_LINK = {
  answersHeartbeats: false,
  answersRoundTrips: false,
  getsSnapshot: false,
  candidateStatus: 200,
  candidateProblem: "",
};

function run(changes: Partial<typeof BROKEN_LINK>, ticks: number) {
  const facts = { ...BROKEN_LINK, ...changes };
  const result = { isFound: false, checks: 0 };
  const body = utf8(facts.candidateProblem);
  const response = { status: facts.candidateStatus, fields: new Map<string, string>(), body };
  const reach = new Reach(
    {
      config: { electionTimeoutMs: 1000, heartbeatIntervalMs: 100 },
      memberId: 1n,
      membership: { list: () => [1n, 2n, 3n].map((id) => ({ id }) as ClusterMember) },
      transport: { isSendingSnapshot: () => facts.getsSnapshot },
      group: () => ({ lastIndex: 9, matchOf: (id) => (id === 2n ? 8 : 9) }),
      check: () => ({ problems: () => [] }),
      pollPeers: ({ path, members, onResponse, done }) => {
        const isCheck = path !== PADDED_PROBE_TARGET;
        if (isCheck) result.checks += 1;
        if (members.length > 0) onResponse(0, isCheck || facts.answersRoundTrips ? response : null);
        done();
      },
    },
    (found) => void (result.isFound ||= found.length > 0),
  );
  for (let tick = 0; tick < ticks; tick += 1) {
    reach.heard(3n);
    if (facts.answersHeartbeats) reach.heard(2n);
    reach.tick();
  }
  return result;
}

test("the search begins after an election timeout", () => {
  assert.equal(run({}, 9).checks, 0);
  assert.ok(run({}, 10).isFound);
});

const NO_TRANSFER: Record<string, Partial<typeof BROKEN_LINK>> = {
  "the candidate is etcd": { candidateStatus: 404 },
  "the candidate has a problem": { candidateProblem: "corrupt" },
  "the candidate names a problem of another version": { candidateProblem: "overheated" },
  "the silent voter has just come back": { answersRoundTrips: true },
  "a Raft snapshot fills the link": { answersHeartbeats: true, getsSnapshot: true },
};

for (const [name, changes] of Object.entries(NO_TRANSFER)) {
  test(`no better leader is found if ${name}`, () => assert.ok(!run(changes, 50).isFound));
}

test("a voter's hung disk costs the other voters no check", () => {
  assert.equal(run({ answersHeartbeats: true, answersRoundTrips: true }, 50).checks, 0);
});

test("the searches for a dead member back off", () => {
  const { checks } = run({ candidateProblem: unreachedProblem(2n) }, 600);
  assert.ok(checks >= 8 && checks <= 12, `${checks} checks in a minute`);
});
