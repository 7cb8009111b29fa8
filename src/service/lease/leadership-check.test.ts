import assert from "node:assert/strict";
import { test } from "node:test";
import { ReadRounds } from "../../consensus/group/read-rounds.ts";
import { Lessor } from "../../state/lease/lessor.ts";
import { VirtualClock } from "../../sim/world/clock.ts";
import type { KeyConsensus } from "../consensus.ts";
import { LeadershipCheck } from "./leadership-check.ts";

const TICK_MS = 100;

/** A leader of several that keeps a lease. */
class Leader {
  readonly clock = new VirtualClock();
  readonly rounds = new ReadRounds(1);
  readonly lessor = new Lessor({ hashSeed: 1, ttlMinSeconds: 2, hasCheckpoints: false });
  readonly #leadership: LeadershipCheck;

  constructor({ hasLease = true } = {}) {
    const { clock, rounds, lessor } = this;
    lessor.promote(0, 0);
    if (hasLease) lessor.grant(1n, 5, 0);
    const asked: Partial<KeyConsensus> = {
      readNow: () => false,
      readIndex: () => rounds.request(),
      ledMs: () => rounds.ledMs,
    };
    const consensus = asked as KeyConsensus;
    this.#leadership = new LeadershipCheck({ clock, lessor, consensus, electionTimeoutMs: 1000 });
  }

  /** Runs a tick. Returns the context sent to followers, or null if none was sent. */
  tick(): Uint8Array | null {
    this.#leadership.tick();
    return this.rounds.begin(this.clock.monotonicMs());
  }

  get isSure(): boolean {
    return this.#leadership.isSure(this.clock.monotonicMs());
  }

  get unsureSeconds(): number {
    return this.#leadership.unsureSeconds(this.clock.monotonicMs());
  }
}

test("a confirmation from before a process pause does not prove leadership", () => {
  for (const isTickFirst of [false, true]) {
    const leader = new Leader();
    const { clock, rounds } = leader;
    const question = leader.tick()!;
    clock.runFor(3000);
    const next = isTickFirst ? leader.tick() : null;
    rounds.confirm(question, 1, 0);
    assert.equal(leader.isSure, false, "another one was elected meanwhile");
    rounds.confirm(next ?? leader.tick()!, 1, 0);
    assert.equal(leader.isSure, true);
  }
});

test("leadership stays confirmed while followers respond, however far apply lags", () => {
  const leader = new Leader();
  const { clock, rounds } = leader;
  for (let ms = 0; ms < 10_000; ms += TICK_MS) {
    const question = leader.tick();
    if (question !== null) rounds.confirm(question, ms, 0);
    assert.equal(leader.isSure, true);
    clock.runFor(TICK_MS);
  }
  clock.runFor(1000);
  assert.equal(leader.isSure, false);
});

test("only a quorum that is slow to answer shortens a TTL, and an idle cluster does not", () => {
  const leader = new Leader({ hasLease: false });
  const { clock, rounds, lessor } = leader;
  rounds.request();
  rounds.confirm(leader.tick()!, 1, 0);
  clock.runFor(10_000);
  assert.equal(leader.tick(), null, "a leader without leases asks for no confirmation");
  lessor.grant(1n, 600, clock.monotonicMs());
  assert.equal(leader.unsureSeconds, Infinity, "a renewal waits before the quorum was asked");
  leader.tick();
  clock.runFor(1000);
  assert.equal(leader.unsureSeconds, Infinity, "it also waits while an answer is not yet late");
  clock.runFor(1000);
  assert.equal(leader.unsureSeconds, 11);
});
