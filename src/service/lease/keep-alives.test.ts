import assert from "node:assert/strict";
import { test } from "node:test";
import { IdMap } from "../../base/id-map.ts";
import { ownId } from "../../state/apply/put-entry.ts";
import { Lessor } from "../../state/lease/lessor.ts";
import { openStore } from "../../state/mvcc/store/kv-store.ts";
import {
  decodeInternalRaftRequest,
  decodeLeaseKeepAliveResponse,
  encodeLeaseKeepAliveRequestToBytes,
} from "../../proto/gen/etcdserverpb.ts";
import { ProtoError } from "../../proto/wire.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import { SeededRandom } from "../../sim/world/random.ts";
import { openMemoryBackend } from "../../storage/testing/memory/memory-backend.ts";
import type { ReadAccess } from "../auth/access-control.ts";
import type { KeyConsensus } from "../consensus.ts";
import { HeaderWriter } from "../header.ts";
import { Proposer } from "../propose/proposer.ts";
import { PendingReads } from "../reads.ts";
import { anonymousCaller, type Code, type ReplySink, type CallId } from "../../rpc/rpc.ts";
import { KeepAlives } from "./keep-alives.ts";
import { LeadershipCheck } from "./leadership-check.ts";
import type { KeeperFailure, LeaseKeeper } from "./lease-keeper.ts";
import { PeerLeases } from "./peer-leases.ts";
import { FORWARDED_MAX } from "./remote-leases.ts";
import { BATCHED_MAX } from "./renewal-batches.ts";
import { Scheduler, type Task } from "../../platform/sched/scheduler.ts";
import { MemoryBudget } from "../../platform/sched/memory-budget.ts";
import { OPEN_ACCESS } from "../testing/open-access.ts";

const ALL_WAITING_MAX = 1_000_000;
const CALL = 7;
const MEMBER = 9n;

/** One keep-alive stream with fake dependencies. */
class Rig {
  readonly clock = new VirtualClock();
  readonly scheduler = new Scheduler(this.clock);
  readonly lessor = new Lessor({ hashSeed: 1, ttlMinSeconds: 2, hasCheckpoints: false });
  readonly said: string[] = [];
  readonly proposed: Uint8Array[] = [];
  readonly reads: PendingReads<"keys">;
  readonly keepAlives: KeepAlives;
  readonly peerLeases: PeerLeases;
  readonly proposer: Proposer;
  isCaughtUp = true;
  isFull = false;
  readonly leadership: LeadershipCheck;
  /** The age of the latest confirmation of leadership. */
  confirmationMs = 0;
  nextRound = 1;
  /** The client may send no more. */
  isHeld = false;

  constructor(renewsAfterApply = false, access: ReadAccess = OPEN_ACCESS, keeper = NOBODY) {
    const { clock, lessor, said } = this;
    lessor.promote(0, 0);
    const consensus = this.#newConsensus();
    const sink = {
      caller: () => anonymousCaller(""),
      send: (_: CallId, bytes: Uint8Array, start: number, end: number) => {
        const { header, id, ttl } = decodeLeaseKeepAliveResponse(bytes, start, end);
        said.push(`${id}:${ttl} at ${header?.revision}`);
        return !this.isFull;
      },
      holdInput: (_: CallId, isHeld: boolean) => (this.isHeld = isHeld),
      finish: (_: CallId, code: Code, message: string) => said.push(`end ${code} ${message}`),
    } as unknown as ReplySink;
    this.reads = new PendingReads(consensus, clock);
    this.proposer = new Proposer({
      access: OPEN_ACCESS,
      maxTxnOps: 128,
      waitingBytesMax: Infinity,
      clock,
      random: new SeededRandom(1),
      consensus,
      memberId: MEMBER,
      maxRequestBytes: 1000,
      electionTimeoutMs: 1000,
      sink,
      timeoutReason: () => "timeout",
      isLive: () => true,
      onGivenUp: () => {},
      sendBack: () => {},
      proposeChange: () => {},
    });
    const leadership = new LeadershipCheck({ clock, lessor, consensus, electionTimeoutMs: 1000 });
    leadership.tick();
    this.leadership = leadership;
    const options = {
      access,
      leadership,
      renewsAfterApply,
      keeper,
      memory: new MemoryBudget(Infinity, { keepAlives: 24 * ALL_WAITING_MAX }).account(
        "keepAlives",
      ),
      clock,
      lessor,
      consensus,
      reads: this.reads,
      scheduler: this.scheduler,
      proposer: this.proposer,
      store: openStore({ backend: openMemoryBackend(), hashSeed: 1 }),
      header: new HeaderWriter({ clusterId: 1n, memberId: MEMBER, term: () => 2 }),
      sink,
    };
    this.keepAlives = new KeepAlives(options);
    this.peerLeases = new PeerLeases(options);
    this.keepAlives.open(CALL);
  }

  #newConsensus(): KeyConsensus {
    const { clock, proposed } = this;
    return {
      propose: (data) => {
        proposed.push(data);
        return null;
      },
      withdraw: () => [],
      proposeAsLeader: (data) => proposed.push(data) > 0,
      scope: "keys",
      pendingRevocations: () => new IdMap(),
      isAlone: () => false,
      readNow: () => this.isCaughtUp,
      readIndex: () => this.nextRound,
      ledMs: () => clock.monotonicMs() - this.confirmationMs,
      hasLeader: () => true,
      appliedTerm: () => 2,
      status: () => ({ leader: 1n, term: 2, lastIndex: 0, commitIndex: 0, appliedIndex: 0 }),
    };
  }

  sendRequest(...ids: bigint[]): void {
    this.askOf(CALL, ids);
  }

  askOf(call: CallId, ids: readonly bigint[]): void {
    for (const id of ids) {
      const bytes = encodeLeaseKeepAliveRequestToBytes({ id });
      this.keepAlives.message(call, bytes, 0, bytes.length);
    }
  }

  /** Renews one lease repeatedly. */
  flood(id: bigint, count: number): void {
    const bytes = encodeLeaseKeepAliveRequestToBytes({ id });
    for (let i = 0; i < count; i += 1) this.keepAlives.message(CALL, bytes, 0, bytes.length);
  }

  revoke(id: bigint): void {
    const slot = this.lessor.find(id);
    this.lessor.beginRevoke(slot);
    this.lessor.endRevoke(slot);
    this.keepAlives.leaseRevoked(id);
  }

  /** Runs one event-loop iteration. */
  runIteration(): void {
    this.clock.runFor(0);
  }
}

/** This member is the primary lessor. */
const NOBODY: LeaseKeeper = {
  renew: () => assert.fail("nobody is asked"),
  secondsLeft: () => assert.fail("nobody is asked"),
};

test("an expired lease gets TTL 0 once it is revoked, and later requests wait for that", () => {
  const rig = new Rig();
  rig.lessor.grant(1n, 2, 0);
  rig.lessor.grant(-(2n ** 63n), 50, 0);
  rig.clock.runFor(2000);
  rig.sendRequest(1n, -(2n ** 63n), 1n);
  rig.keepAlives.halfClose(CALL);
  assert.deepEqual(rig.said, []);
  rig.revoke(1n);
  assert.deepEqual(rig.said, [], "not while an entry is applied");
  rig.runIteration();
  assert.deepEqual(rig.said, ["1:0 at 1", `${-(2n ** 63n)}:50 at 1`, "1:0 at 1", "end 0 "]);
});

test("an unknown lease waits until all that is committed is applied", () => {
  const rig = new Rig();
  rig.isCaughtUp = false;
  rig.sendRequest(1n);
  assert.deepEqual(rig.said, []);
  rig.lessor.grant(1n, 5, 0);
  rig.reads.readable(1);
  assert.deepEqual(rig.said, ["1:5 at 1"]);
  rig.sendRequest(2n, 1n);
  rig.reads.readable(1);
  assert.deepEqual(rig.said.splice(1), ["2:0 at 1", "1:5 at 1"], "it is not there after all");
  rig.sendRequest(2n);
  rig.reads.expire(Number.POSITIVE_INFINITY);
  assert.equal(
    rig.said[1],
    "end 14 etcdserver: request timed out, waiting for the applied index took too long",
  );
});

for (const isForwarded of [false, true]) {
  test(`a slow confirmation of leadership ends no lease (forwarded: ${isForwarded})`, () => {
    const rig = new Rig();
    rig.lessor.grant(1n, 5, 0);
    rig.isCaughtUp = false;
    rig.confirmationMs = 2000;
    for (let round = 1; round <= 2; round += 1) {
      rig.clock.runFor(4000);
      if (isForwarded) rig.peerLeases.renew(1n, (ttl) => rig.said.push(`1:${ttl} at 1`));
      else rig.sendRequest(1n);
      rig.clock.runFor(rig.confirmationMs);
      assert.equal(rig.said.length, 0, "each request needs a confirmation");
      rig.reads.readable(rig.nextRound++);
      assert.deepEqual(rig.said.splice(0), ["1:5 at 1"]);
      assert.equal(rig.lessor.renewed, round);
    }
  });
}

test("a confirmation answers the queued renewals that it covers, and no later one", () => {
  const rig = new Rig();
  for (const id of [1n, 2n, 3n]) rig.lessor.grant(id, 5, 0);
  rig.isCaughtUp = false;
  rig.confirmationMs = 2000;
  rig.sendRequest(1n);
  rig.clock.runFor(1000);
  rig.sendRequest(2n);
  rig.clock.runFor(1);
  rig.sendRequest(3n);
  rig.clock.runFor(999);
  rig.reads.readable(rig.nextRound++);
  assert.deepEqual(rig.said, ["1:5 at 1", "2:5 at 1"]);
});

test("a queued renewal keeps its lease from expiring, if the caller may renew it", () => {
  const verdict: ReadAccess["verdict"] = (_, request) =>
    request.case === "leaseKeepAlive" && request.value.id === 3n ? "permissionDenied" : null;
  const rig = new Rig(false, { ...OPEN_ACCESS, isEnabled: true, verdict });
  for (const id of [1n, 2n, 3n]) rig.lessor.grant(id, 5, 0);
  rig.isCaughtUp = false;
  rig.confirmationMs = 2000;
  rig.clock.runFor(4000);
  rig.sendRequest(1n, 2n, 3n);
  const expired: bigint[] = [];
  rig.lessor.takeExpired(6000, 3, expired);
  assert.deepEqual(expired, [3n]);
  assert.deepEqual(rig.said, []);
});

test("a checkpoint is cleared through the log before a renewal", () => {
  const rig = new Rig();
  rig.lessor.grant(1n, 500, 0);
  rig.lessor.checkpoint(1n, 100, 0);
  rig.sendRequest(1n, 1n);
  assert.deepEqual(rig.said, []);
  assert.equal(rig.proposed.length, 1);
  rig.lessor.checkpoint(1n, 0, 0);
  rig.keepAlives.halfClose(CALL);
  const [entry] = rig.proposed;
  const { header } = decodeInternalRaftRequest(entry!, 0, entry!.length);
  rig.proposer.take(ownId(MEMBER, header!.id));
  assert.deepEqual(rig.said, ["1:500 at 1", "1:500 at 1", "end 0 "]);
});

test("a client that does not read gets no more responses, and fails if it queues too much", () => {
  const rig = new Rig();
  rig.lessor.grant(1n, 500, 0);
  rig.isFull = true;
  rig.sendRequest(1n, 1n, 1n);
  assert.equal(rig.said.length, 1);
  rig.isFull = false;
  rig.keepAlives.writable(CALL);
  assert.equal(rig.said.length, 3);
  rig.isFull = true;
  rig.flood(1n, ALL_WAITING_MAX + 2);
  assert.equal(rig.said.length, 5);
  assert.match(rig.said[4]!, /^end 8 skein: too many keep-alives/);
  rig.sendRequest(1n);
  assert.equal(rig.said.length, 5, "the call is over");
});

test("a client that renews all its leases at once gets backpressure and all responses", () => {
  const rig = new Rig();
  const count = 20_000;
  rig.lessor.grant(1n, 500, 0);
  rig.isFull = true;
  rig.flood(1n, count);
  assert.ok(rig.isHeld);
  assert.deepEqual(rig.said, ["1:500 at 1"]);
  rig.isFull = false;
  rig.keepAlives.writable(CALL);
  rig.clock.runFor(1000);
  assert.equal(rig.said.length, count);
  assert.ok(!rig.isHeld);
  rig.keepAlives.halfClose(CALL);
  assert.equal(rig.said.at(-1), "end 0 ");
});

test("a malformed request is rejected, and a cancelled call is not answered", () => {
  const rig = new Rig();
  rig.lessor.grant(1n, 2, 0);
  assert.throws(() => rig.keepAlives.message(CALL, Uint8Array.of(0x08), 0, 1), ProtoError);
  rig.clock.runFor(3000);
  rig.sendRequest(1n);
  rig.keepAlives.cancel(CALL);
  rig.revoke(1n);
  rig.runIteration();
  assert.deepEqual(rig.said, []);
});

test("a call that is cancelled before it learns of a revocation gets no response", () => {
  const rig = new Rig();
  rig.lessor.grant(1n, 2, 0);
  rig.clock.runFor(3000);
  rig.sendRequest(1n);
  rig.keepAlives.halfClose(CALL);
  assert.deepEqual(rig.said, [], "closed on one side, it still waits");
  rig.revoke(1n);
  rig.keepAlives.cancel(CALL);
  rig.runIteration();
  assert.deepEqual(rig.said, []);
});

test("calls that waited for a revocation are answered in steps", () => {
  const rig = new Rig();
  const steps: Task[] = [];
  rig.scheduler.add = (task) => void steps.push(task);
  rig.lessor.grant(1n, 2, 0);
  rig.lessor.grant(2n, 500, 0);
  rig.clock.runFor(3000);
  const calls = [CALL, CALL + 1, CALL + 2];
  for (const call of calls.slice(1)) rig.keepAlives.open(call);
  const ids = [1n, ...Array.from({ length: 1000 }, () => 2n)];
  for (const call of calls) rig.askOf(call, ids);
  rig.revoke(1n);
  assert.equal(rig.said.length, 0);
  assert.equal(steps.length, 1, "one task for all of them");
  let most = 0;
  for (let isOver = false; !isOver;) {
    const before = rig.said.length;
    isOver = steps[0]!.step(0, 0) === "done";
    most = Math.max(most, rig.said.length - before);
  }
  assert.equal(rig.said.length, calls.length * ids.length);
  assert.ok(most < 100, `${most} answers in one step`);
});

test("a call that is cancelled, or ended, leaves nothing behind with its lease", () => {
  const rig = new Rig();
  rig.lessor.grant(1n, 2, 0);
  rig.clock.runFor(3000);
  rig.sendRequest(1n);
  assert.equal(rig.keepAlives.awaitingEnd, 1);
  rig.keepAlives.halfClose(CALL);
  assert.equal(rig.keepAlives.awaitingEnd, 1);
  rig.keepAlives.cancel(CALL);
  assert.equal(rig.keepAlives.awaitingEnd, 0);
  rig.keepAlives.open(CALL);
  rig.flood(1n, ALL_WAITING_MAX + 2);
  assert.match(rig.said.at(-1)!, /^end 8/);
  assert.equal(rig.keepAlives.awaitingEnd, 0);
});

test("the next service answers each unanswered request once, in order", () => {
  for (const isBlocked of [false, true]) {
    const old = new Rig();
    const next = new Rig();
    // The first request is either answered into a full stream, or waits for a read index.
    old.isFull = old.isCaughtUp = isBlocked;
    old.sendRequest(1n, 2n);
    old.keepAlives.halfClose(CALL);
    next.keepAlives.resume(CALL, old.keepAlives.suspend(CALL));
    old.reads.readable(1);
    if (isBlocked) {
      assert.equal(next.said.length, 0);
      next.keepAlives.writable(CALL);
    }
    assert.deepEqual([...old.said, ...next.said], ["1:0 at 1", "2:0 at 1", "end 0 "]);
  }
});

test("without FastLeaseKeepAlive, a known lease also waits for committed entries", () => {
  const rig = new Rig(true);
  rig.isCaughtUp = false;
  rig.lessor.grant(1n, 5, 0);
  rig.sendRequest(1n);
  assert.deepEqual(rig.said, []);
  rig.reads.readable(1);
  assert.deepEqual(rig.said, ["1:5 at 1"]);
});

test("etcd's forwarded renewal gets the confirmed part of its TTL, or waits for all of it", () => {
  for (const [confirmationMs, said] of [
    [1000, ["10"]],
    [1001, ["9"]],
    [6000, ["5"]],
    [6001, []],
    [Infinity, []],
  ] as const) {
    const rig = new Rig();
    rig.lessor.grant(1n, 10, 0);
    rig.isCaughtUp = false;
    rig.confirmationMs = confirmationMs;
    // The quorum counts as slow only after it has had an election timeout to answer.
    rig.leadership.tick();
    rig.clock.runFor(1001);
    rig.peerLeases.renewForEtcd(1n, (ttl) => rig.said.push(String(ttl)));
    assert.deepEqual(rig.said, said, `a confirmation of ${confirmationMs} ms ago`);
  }
});

/** A follower whose stream has fallen behind: `ids` have waited for the renewal of lease 9. */
function behind(ids: readonly bigint[], access?: ReadAccess, waitMs = 500) {
  const asked: { id: bigint; done: (result: number | KeeperFailure) => void }[] = [];
  const rig = new Rig(false, access, { ...NOBODY, renew: (id, done) => asked.push({ id, done }) });
  rig.lessor.demote();
  rig.sendRequest(9n, ...ids);
  rig.clock.runFor(waitMs);
  asked.pop()!.done(5);
  rig.said.length = 0;
  return { rig, asked, askedIds: () => asked.map(({ id }) => id) };
}

test("a stream that keeps up forwards one renewal at a time", () => {
  assert.deepEqual(behind([1n, 2n], OPEN_ACCESS, 499).askedIds(), [1n]);
});

test("a stream that is behind forwards each queued lease once, and is answered in order", () => {
  const { rig, asked, askedIds } = behind([1n, 2n, 1n, 3n]);
  assert.deepEqual(askedIds(), [1n, 2n, 3n]);
  rig.keepAlives.halfClose(CALL);
  asked[1]!.done("not found");
  assert.deepEqual(rig.said, []);
  asked[0]!.done(5);
  asked[2]!.done(7);
  assert.deepEqual(rig.said, ["1:5 at 1", "2:0 at 1", "1:5 at 1", "3:7 at 1", "end 0 "]);
});

test("a batch answers no later request, and an old or failed answer is requested again", () => {
  for (const why of ["later", "old", "failed"]) {
    const { rig, asked, askedIds } = behind(why === "later" ? [1n] : [1n, 2n]);
    rig.clock.runFor(1);
    if (why === "later") rig.sendRequest(1n);
    else asked[1]!.done(why === "old" ? 5 : "timeout");
    if (why === "old") rig.clock.runFor(501);
    asked[0]!.done(5);
    assert.deepEqual(rig.said, ["1:5 at 1"], why);
    assert.deepEqual(askedIds(), why === "later" ? [1n, 1n] : [1n, 2n, 2n], why);
  }
});

test("a batch ends before a lease that the caller may not renew", () => {
  const verdict: ReadAccess["verdict"] = (_, request) =>
    request.case === "leaseKeepAlive" && request.value.id === 3n ? "permissionDenied" : null;
  const { askedIds } = behind([1n, 2n, 3n, 4n], { ...OPEN_ACCESS, isEnabled: true, verdict });
  assert.deepEqual(askedIds(), [1n, 2n]);
});

test("batches are bounded, also if their streams are cancelled", () => {
  const ids = Array.from({ length: 200 }, (_, at) => BigInt(at + 10));
  const { rig, asked } = behind(ids);
  assert.equal(asked.length, FORWARDED_MAX);
  const fallBehind = (): void => {
    rig.keepAlives.cancel(CALL);
    rig.keepAlives.open(CALL);
    rig.sendRequest(9n, ...ids);
    rig.clock.runFor(500);
    asked.pop()!.done(5);
  };
  fallBehind();
  fallBehind();
  assert.equal(asked.length, BATCHED_MAX + 1, "a stream's first request is always forwarded");
  rig.keepAlives.cancel(CALL);
  for (const { done } of asked.splice(0)) done(5);
  fallBehind();
  assert.equal(asked.length, FORWARDED_MAX);
});
