import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { createClaim, type VouchRequest } from "../../proto/gen/federationpb.ts";
import { pointOf } from "../history.ts";
import { TestCalls, TIMED_OUT, witnessed } from "../testing/test-calls.ts";
import { siteOf, type TestSite } from "../testing/test-site.ts";
import { Verification } from "./verification.ts";
import { recordOf } from "./witness.ts";

/** A member that has just begun to read the witness. `seen` is the answer that verifies it. */
function member(t: TestContext, name: "east" | "west" = "east") {
  const site = witnessed()[name];
  const calls = new TestCalls(t);
  const verification = new Verification(site.context(), calls.witness);
  const tickAt = (nowMs: number): void => {
    site.nowMs = nowMs;
    verification.tick();
  };
  tickAt(0);
  const seen = { record: recordOf(site.shared), modRevision: 5, lease: 7n };
  const claim = { ...createClaim(), point: pointOf(site.shared) };
  return { site, calls, verification, tickAt, seen, claim };
}

test("only a record of this history and roster, with a lease, verifies a member", (t) => {
  for (const name of ["east", "west"] as const) {
    const { site, calls, verification, tickAt, seen } = member(t, name);
    const { record } = seen;
    const at = (fields: object) => ({
      ...seen,
      record: { ...record, point: { ...record.point, ...fields } },
    });
    for (const [what, answer] of Object.entries({
      "no answer": TIMED_OUT,
      "no lease": { ...seen, lease: 0n },
      "no record": { ...seen, record: null },
      "no roster": { ...seen, record: { ...record, roster: undefined } },
      "an earlier roster": at({ sequence: site.shared.rosterSequence - 1 }),
      "another epoch": at({ epochId: 9 }),
    })) {
      calls.answer("read", answer);
      assert.equal(verification.proof, null, `${name}: ${what}`);
      tickAt(site.nowMs + 500);
    }
    calls.answer("read", at({ index: 1000 }));
    assert.equal(verification.proof !== null, name === "west", "only a standby may lag");
  }
});

const CHANGES: Record<string, (site: TestSite, verification: Verification) => void> = {
  "a new roster": (site) => site.control({ case: "join", value: siteOf(4, "south") }),
  "a new epoch": (site) => void (site.state.epoch!.id += 1),
  "the removal of the witness": (site) => void (site.shared.witness = undefined),
  "an intent": (_site, verification) => verification.reset(),
};

for (const [what, change] of Object.entries(CHANGES)) {
  test(`${what} ends a verification`, (t) => {
    const { site, calls, verification, seen } = member(t);
    calls.answer("read", seen);
    assert.notEqual(verification.proof, null);
    change(site, verification);
    assert.equal(verification.proof, null);
  });

  test(`a read from before ${what} verifies nothing`, (t) => {
    const { site, calls, verification, tickAt, seen } = member(t);
    change(site, verification);
    tickAt(0);
    calls.answer("read", { ...seen, record: recordOf(site.shared) });
    assert.equal(verification.proof, null);
  });
}

test("a verified member with a quorum vouches for its own cluster, epoch and roster", (t) => {
  const { site, calls, verification, seen, claim } = member(t);
  const { rosterSequence } = site.shared;
  const vouches = (fields: Partial<VouchRequest> = {}, point = claim.point): unknown => {
    const results: boolean[] = [];
    const request = { site: site.site, rosterSequence, ...fields };
    verification.vouch({ ...claim, point }, request, (result) => results.push(result));
    return results[0];
  };
  assert.equal(vouches(), false, "not verified");
  calls.answer("read", seen);
  assert.equal(vouches(), true);
  assert.equal(vouches({ rosterSequence: rosterSequence - 1 }), false, "an earlier roster");
  assert.equal(vouches({ rosterSequence: rosterSequence + 1 }), false, "a later roster");
  assert.equal(vouches({ site: undefined }), false, "no cluster");
  assert.equal(vouches({ site: { ...site.site, urls: ["http://copy"] } }), false, "a copy");
  assert.equal(vouches({}, { ...claim.point, epochId: 9 }), false, "another epoch");
  assert.equal(verification.covers(undefined), false, "no claim");
  site.hasQuorum = false;
  assert.equal(vouches(), false, "no quorum");
});

test("a member asks the other members in turn, until one vouches for it", (t) => {
  const { site, calls, verification, tickAt, seen } = member(t);
  site.site.voters = ["a", "b", "c"];
  for (const refusal of [TIMED_OUT, { isVerified: false }]) {
    tickAt(site.nowMs + 499);
    assert.deepEqual(calls.names, ["read"]);
    tickAt(site.nowMs + 1);
    calls.answer("http://host1", refusal);
    assert.equal(verification.proof, null);
  }
  tickAt(1500);
  calls.disconnect("http://host1");
  assert.equal(calls.rotated.length, 2, "a broken connection skips no member");
  tickAt(2000);
  calls.answer("http://host1", { isVerified: true });
  calls.answer("read", { ...seen, lease: 0n });
  assert.notEqual(verification.proof, null);
  tickAt(9000);
  assert.deepEqual(calls.names, [], "a verified member sends nothing");
  assert.equal(calls.closed.length, 1, "the connection has stayed open until then");
});

test("a single member asks only the witness, twice a second", (t) => {
  const { calls, tickAt } = member(t);
  calls.answer("read", TIMED_OUT);
  tickAt(499);
  assert.deepEqual(calls.names, []);
  tickAt(500);
  assert.deepEqual(calls.names, ["read"]);
  calls.answer("read", TIMED_OUT);
  calls.witness.get = () => null;
  tickAt(1000);
  assert.deepEqual(calls.names, []);
});
