import { Prng } from "../../../src/base/prng.ts";
import { utf8 } from "../../../src/base/testing/bytes.ts";
import { encodeLeaseGrantRequestToBytes } from "../../../src/proto/gen/etcdserverpb.ts";
import {
  encodeLockRequestToBytes,
  encodeUnlockRequestToBytes,
} from "../../../src/proto/gen/v3lockpb.ts";
import type { Outcome, SimMember } from "../sim-member.ts";
import { ClusterWorld, type Machine } from "./world.ts";

const NAME = "l";
/** TTL of the leases in seconds, longer than a run. */
const TTL_S = 100_000;
const PATIENCE_MS = 2000;
const HASTY_MS_MAX = 1000;
const HOLD_MS_MAX = 60;
const REST_MS_MAX = 100;
const FAULT_MS_MAX = 3000;

/**
 * Clients of a cluster that compete for one lock. A client without an answer gives up after a while
 * and asks another member with the same lease, as clients do after a lost connection.
 */
export class ClusterLockClients {
  readonly world: ClusterWorld;
  /** How often the lock was given. */
  given = 0;
  readonly problems: string[] = [];
  readonly #prng: Prng;
  readonly #isHasty: boolean;
  #leases = 0n;
  #holder: bigint | null = null;
  #isOver = false;
  #waiting = 0;

  /**
   * `isHasty`: clients ask another member soon, and sometimes without cancelling the call before.
   */
  constructor(seed: number, clients: number, isHasty = false, world = new ClusterWorld(seed, 3)) {
    this.#prng = new Prng(seed);
    this.#isHasty = isHasty;
    this.world = world;
    this.world.start();
    this.world.newLeader();
    for (let at = 0; at < clients; at += 1) this.#begin();
  }

  /**
   * Breaks something now and then for `ms`. Afterwards, every client must get the lock once more.
   */
  run(ms: number): void {
    const { clock } = this.world;
    const endMs = clock.monotonicMs() + ms;
    while (clock.monotonicMs() < endMs) {
      this.#fault();
      clock.runFor(this.#prng.below(FAULT_MS_MAX));
      this.#repair();
      clock.runFor(this.#prng.below(FAULT_MS_MAX));
    }
    this.#isOver = true;
    if (!clock.runUntil(() => this.#waiting === 0, 120_000)) {
      this.problems.push(`${this.#waiting} wait for ever`);
    }
  }

  #fault(): void {
    const { world } = this;
    const victim = this.#prng.below(2) === 0 ? (world.leader ?? this.#any()) : this.#any();
    const others = world.machines.filter((machine) => machine !== victim);
    const kind = this.#prng.below(5);
    if (kind === 0) world.kill(victim, "kill");
    else if (kind === 1) world.stall(victim);
    // An orderly stop deletes the keys of waiters, while their clients already ask other members.
    else if (kind === 2) world.stop(victim);
    else {
      world.network.partition(
        [victim.name],
        others.map(({ name }) => name),
      );
    }
  }

  #repair(): void {
    const { world } = this;
    world.network.heal();
    for (const machine of world.machines) {
      world.resume(machine);
      if (machine.member === null) world.start([machine]);
    }
  }

  #any(): Machine {
    return this.world.machines[this.#prng.below(this.world.machines.length)]!;
  }

  #later(msMax: number, next: () => void): void {
    this.world.clock.startTimer(this.#prng.below(msMax), next);
  }

  #begin(): void {
    if (this.#isOver) return;
    this.#leases += 1n;
    const id = this.#leases;
    this.#waiting += 1;
    const grant = encodeLeaseGrantRequestToBytes({ id, ttl: TTL_S });
    this.#retry("Lease/LeaseGrant", grant, () => this.#lock(id));
  }

  #lock(lease: bigint): void {
    const request = encodeLockRequestToBytes({ name: utf8(NAME), lease });
    this.#retry("v3lockpb.Lock/Lock", request, () => {
      this.given += 1;
      if (this.#holder !== null) this.problems.push(`${this.#holder} and ${lease} hold it`);
      this.#holder = lease;
      this.#later(HOLD_MS_MAX, () => this.#unlock(lease));
    });
  }

  #unlock(lease: bigint): void {
    if (this.#holder === lease) this.#holder = null;
    const request = encodeUnlockRequestToBytes({ key: utf8(`${NAME}/${lease.toString(16)}`) });
    this.#retry("v3lockpb.Lock/Unlock", request, () => {
      this.#waiting -= 1;
      this.#later(REST_MS_MAX, () => this.#begin());
    });
  }

  /** Sends a request to one member after another until one has carried it out. */
  #retry(method: string, request: Uint8Array, done: () => void): void {
    /** Functions that cancel the calls without an answer. */
    const calls = new Set<() => void>();
    let isDone = false;
    const ask = (): void => {
      const member: SimMember | null = this.#any().member;
      if (isDone) return;
      if (member === null) return this.#later(REST_MS_MAX, ask);
      const giveUp = (): void => {
        calls.delete(giveUp);
        // A member that stands still notices the cancellation later.
        member.process.complete(() => member.cancel(token));
      };
      calls.add(giveUp);
      const token = member.call(method, request, (outcome: Outcome) => {
        if (!calls.delete(giveUp)) return;
        isDone = outcome.ok || outcome.text === "etcdserver: lease already exists";
        if (!isDone) return this.#later(REST_MS_MAX, ask);
        for (const giveUpOther of calls) giveUpOther();
        done();
      });
      this.world.clock.startTimer(this.#patienceMs(), () => {
        if (!calls.has(giveUp)) return;
        if (!this.#isHasty || this.#prng.below(2) === 0) giveUp();
        ask();
      });
    };
    ask();
  }

  #patienceMs(): number {
    return this.#isHasty ? this.#prng.below(HASTY_MS_MAX) : PATIENCE_MS;
  }
}
