import type { Prng } from "../../../src/base/prng.ts";
import {
  type ConfChangeSingle,
  ConfChangeTransition,
  ConfChangeType,
  LEAVE_JOINT,
} from "../../../src/raft/conf-change.ts";
import { encodeConfChangeV2 } from "../../../src/raft/conf-change-codec.ts";
import { type ConfState, type Entry, EntryType, NO_DATA } from "../../../src/raft/types.ts";
import { type Draw, mix } from "../../../src/sim/workload/timeline.ts";
import { type Group, membersOf } from "./group.ts";
import { Transport } from "./transport.ts";
import { encodeRequest, type Request } from "./requests.ts";
import { CLIENT_PORT } from "./tuning.ts";
import type { Tally } from "../seeds/tally.ts";

/** An entry without any effect. */
const EMPTY = { type: EntryType.normal, data: NO_DATA } as const;
const VOTERS_MIN = 3;
const VOTERS_MAX = 5;
/** Limit for the number of machines, including those that wait to be switched off. */
const MACHINES_MAX = 6;

/** Chooses a change of the membership; null when it is not possible now. */
type Plan = (confState: ConfState) => readonly ConfChangeSingle[] | null;

/** Changes the membership and the leader of a group, whatever state it is in. */
export class Operator {
  readonly #group: Group;
  readonly #prng: Prng;
  readonly #tally: Tally;
  readonly #transport: Transport;
  readonly #draw: Draw<() => void>;
  /** Ids of all members so far. They are not used again. */
  readonly #known = new Set<bigint>();

  constructor(group: Group, prng: Prng, tally: Tally) {
    this.#group = group;
    this.#prng = prng;
    this.#tally = tally;
    const outside = { clock: group.clock, network: group.hub.host("operator") };
    this.#transport = new Transport(outside, CLIENT_PORT, () => {});
    this.#draw = mix<() => void>(
      [3, () => () => this.#transfer()],
      [4, () => () => this.#change(this.#addLearner)],
      [4, () => () => this.#change(this.#promote)],
      [2, () => () => this.#change(this.#remove)],
      [1, () => () => this.#change(this.#demote)],
      [2, () => () => this.#change(this.#replace)],
    );
  }

  /** Does one thing at random, or two at once. */
  act(): void {
    this.tidy();
    this.#draw(this.#prng)();
    if (this.#prng.chance(0.3)) this.#draw(this.#prng)();
  }

  /**
   * Completes a joint configuration that would otherwise remain, and switches off removed members.
   */
  tidy(): void {
    const confState = this.#confState();
    if (confState === null) return;
    const { votersOutgoing, autoLeave } = confState;
    if (votersOutgoing.length > 0) {
      // If the leader was handing over when it should have left the joint configuration, it does so
      // after the next entry.
      const entry = autoLeave ? EMPTY : encodeConfChangeV2(LEAVE_JOINT);
      this.#propose(entry);
    }
    for (const { running } of this.#group.machines) {
      for (const id of running === null ? [] : membersOf(running.confState)) this.#known.add(id);
    }
    // Other members may still need the vote of a removed one, until all know of the removal.
    const members = membersOf(confState);
    const running = this.#group.present(confState);
    if (running.length < members.length) return;
    for (const id of this.#known) {
      if (members.includes(id)) continue;
      if (running.some((member) => membersOf(member.confState).includes(id))) continue;
      this.#group.retire(id);
    }
  }

  #confState(): ConfState | null {
    return this.#group.leader()?.running?.confState ?? null;
  }

  #transfer(): void {
    const voters = this.#confState()?.voters;
    if (voters === undefined) return;
    this.#tally.count("transfers asked");
    this.#send({ kind: "transfer", to: Number(this.#one(voters)) });
  }

  #change(plan: Plan): void {
    const confState = this.#confState();
    if (confState === null || confState.votersOutgoing.length > 0) return;
    const changes = plan(confState);
    if (changes === null) return;
    const { auto, jointImplicit, jointExplicit } = ConfChangeTransition;
    const transition = this.#one([auto, auto, jointImplicit, jointExplicit]);
    this.#propose(encodeConfChangeV2({ transition, changes, context: NO_DATA }));
  }

  readonly #addLearner: Plan = ({ learners }) => {
    if (learners.length > 1) return null;
    const id = this.#newcomer();
    return id === null ? null : [{ type: ConfChangeType.addLearnerNode, nodeId: id }];
  };

  readonly #promote: Plan = ({ learners, voters }) => {
    if (learners.length === 0 || voters.length >= VOTERS_MAX) return null;
    return [{ type: ConfChangeType.addNode, nodeId: this.#one(learners) }];
  };

  readonly #remove: Plan = ({ learners, voters }) => {
    const choice = voters.length > VOTERS_MIN ? [...voters, ...learners] : learners;
    if (choice.length === 0) return null;
    return [{ type: ConfChangeType.removeNode, nodeId: this.#one(choice) }];
  };

  readonly #demote: Plan = ({ voters }) => {
    if (voters.length <= VOTERS_MIN) return null;
    return [{ type: ConfChangeType.addLearnerNode, nodeId: this.#one(voters) }];
  };

  /** Adds one member and removes another in a single step, which requires a joint configuration. */
  readonly #replace: Plan = ({ voters }) => {
    const id = this.#newcomer();
    if (id === null) return null;
    const addNode = ConfChangeType.addNode;
    const removeNode = ConfChangeType.removeNode;
    return [
      { type: addNode, nodeId: id },
      { type: removeNode, nodeId: this.#one(voters) },
    ];
  };

  /** A machine that was never a member; null when there are too many machines. */
  #newcomer(): bigint | null {
    const { machines } = this.#group;
    const waiting = machines.find(({ name }) => !this.#known.has(BigInt(name.slice(1))));
    if (waiting !== undefined) return BigInt(waiting.name.slice(1));
    return machines.length < MACHINES_MAX ? BigInt(this.#group.join()) : null;
  }

  #propose({ type, data }: Pick<Entry, "type" | "data">): void {
    this.#send({ kind: "change", type, data });
  }

  /** Sends a request to the leader or to any member. It may get lost. */
  #send(request: Request): void {
    const { machines } = this.#group;
    const leader = this.#group.leader();
    const to = leader !== null && this.#prng.chance(0.7) ? leader : this.#one(machines);
    this.#transport.send(to.name, encodeRequest(0, request));
  }

  #one<T>(choices: readonly T[]): T {
    return choices[this.#prng.below(choices.length)]!;
  }
}
