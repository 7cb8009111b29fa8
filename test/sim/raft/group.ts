import type { Prng } from "../../../src/base/prng.ts";
import { Queue } from "../../../src/base/queue.ts";
import { type ConfState, StateType } from "../../../src/raft/types.ts";
import type { NemesisTarget } from "../../../src/sim/cluster/nemesis-target.ts";
import { Machine } from "../../../src/sim/cluster/machine.ts";
import type { VirtualClock } from "../../../src/sim/world/clock.ts";
import { VirtualSwitch } from "../../../src/sim/world/network.ts";
import type { MessageFaults } from "../../../src/sim/world/stream.ts";
import { noMessageFaults } from "../../../src/sim/cluster/nemesis-target.ts";
import type { Tally } from "../seeds/tally.ts";
import { hostOf, Member } from "./member.ts";
import { CLIENT_PORT, PEER_PORT, type Tuning } from "./tuning.ts";

const DISK_MS = { min: 0.1, max: 3 } as const;
const LATENCY_MS = { min: 0.5, max: 10 } as const;
/** Without faults, the network and a disk take at most this long for an append and its answer. */
export const ROUND_TRIP_MS_MAX = 2 * LATENCY_MS.max + DISK_MS.max;
/**
 * Limit for connecting, in ms. Shorter than an election timeout, so that a member is soon tried
 * again.
 */
const CONNECT_TIMEOUT_MS = 400;

/** The ids of all members in `confState`, in whatever role. */
export function membersOf(confState: ConfState): readonly bigint[] {
  const { voters, learners, votersOutgoing } = confState;
  return [...new Set([...voters, ...learners, ...votersOutgoing])];
}

/** All machines of a Raft group, including those that wait to join or to be switched off. */
export class Group implements NemesisTarget<Member> {
  readonly clock: VirtualClock;
  readonly hub: VirtualSwitch;
  readonly messageFaults: MessageFaults = noMessageFaults();
  machines: readonly Machine<Member>[] = [];
  /** Machines whose member may have changed since the checker took them from here. */
  readonly changed = new Queue<Machine<Member>>();
  readonly #prng: Prng;
  readonly #tuning: Tuning;
  readonly #tally: Tally;
  readonly #onCrash: (name: string) => void;
  #lastId = 0;

  constructor(options: {
    readonly clock: VirtualClock;
    readonly prng: Prng;
    readonly tuning: Tuning;
    readonly tally: Tally;
    readonly voters: number;
    readonly onCrash: (name: string) => void;
  }) {
    this.clock = options.clock;
    this.#prng = options.prng;
    this.#tuning = options.tuning;
    this.#tally = options.tally;
    this.#onCrash = options.onCrash;
    this.hub = new VirtualSwitch({
      clock: this.clock,
      seed: this.#prng.uint32(),
      latencyMs: LATENCY_MS,
      connectTimeoutMs: CONNECT_TIMEOUT_MS,
      messagePorts: new Map([
        [PEER_PORT, this.messageFaults],
        [CLIENT_PORT, noMessageFaults()],
      ]),
    });
    const voters = Array.from({ length: options.voters }, (_, at) => BigInt(at + 1));
    for (const _ of voters) this.#build(voters);
  }

  /** Adds a machine with an empty disk, which waits to become a member. Returns its id. */
  join(): number {
    this.#build([]);
    return this.#lastId;
  }

  /** Switches a machine off for good. */
  retire(id: bigint): void {
    const name = hostOf(id);
    this.machines.find((machine) => machine.name === name)?.retire();
    this.machines = this.machines.filter((machine) => machine.name !== name);
  }

  /** The leader with the highest term; null when there is none. */
  leader(): Machine<Member> | null {
    let best: Machine<Member> | null = null;
    let bestTerm = 0;
    for (const machine of this.machines) {
      const core = machine.running?.node.core;
      if (core?.state !== StateType.leader || core.term <= bestTerm) continue;
      best = machine;
      bestTerm = core.term;
    }
    return best;
  }

  /** The running members of `confState`. */
  present(confState: ConfState): readonly Member[] {
    const names = membersOf(confState).map(hostOf);
    const members = this.machines
      .filter(({ name }) => names.includes(name))
      .map((machine) => machine.running);
    return members.filter((member) => member !== null);
  }

  #build(voters: readonly bigint[]): void {
    const id = (this.#lastId += 1);
    const onChange = (): void => {
      if (this.changed.peek() !== machine) this.changed.push(machine);
    };
    const machine = new Machine<Member>({
      name: hostOf(id),
      clock: this.clock,
      hub: this.hub,
      prng: this.#prng.fork(),
      diskMs: DISK_MS,
      program: (outside) => {
        this.#onCrash(hostOf(id));
        onChange();
        return new Member(outside, {
          id,
          voters,
          tuning: this.#tuning,
          tally: this.#tally,
          onChange,
        });
      },
    });
    this.machines = [...this.machines, machine];
    machine.start();
  }
}
