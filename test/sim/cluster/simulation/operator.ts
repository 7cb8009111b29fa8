import type { Prng } from "../../../../src/base/prng.ts";
import { MEMBER_DEMOTION } from "../../../../src/proto/features.ts";
import {
  decodeMemberListResponse,
  encodeMemberAddRequestToBytes,
  encodeMemberListRequestToBytes,
  encodeMemberPromoteRequestToBytes,
  encodeMemberRemoveRequestToBytes,
  encodeMoveLeaderRequestToBytes,
  type Member,
} from "../../../../src/proto/gen/etcdserverpb.ts";
import { encodeFeatureRequestToBytes } from "../../../../src/proto/gen/skeinpb.ts";
import type { Tally } from "../../seeds/tally.ts";
import type { Outcome } from "../../sim-member.ts";
import { peerUrl } from "../world.ts";
import type { Calls } from "./calls.ts";
import type { ClientContext } from "./clients.ts";
import type { FaultTarget, Host } from "./fault-target.ts";

/** Time between two steps of a task, in ms. */
const LOOK_MS = 150;
const VOTERS_MIN = 3;
const VOTERS_MAX = 5;

/** A task that takes several steps. Each step checks whether it can go on. */
type Task = Generator<void, void>;

/**
 * An operator who changes the members of the cluster. It finishes each task before the next one.
 */
export class Operator {
  readonly #faultTarget: FaultTarget;
  readonly #calls: Calls;
  readonly #prng: Prng;
  readonly #tally: Tally;
  #task: Task | null = null;
  #isOver = false;
  #canDemote = false;

  constructor(faultTarget: FaultTarget, { calls, prng, tally }: ClientContext) {
    this.#faultTarget = faultTarget;
    this.#calls = calls;
    this.#prng = prng;
    this.#tally = tally;
  }

  /** True when no task is in flight. */
  get isIdle(): boolean {
    return this.#task === null;
  }

  start(): void {
    const { clock } = this.#faultTarget;
    clock.startTimer(LOOK_MS * (0.5 + this.#prng.float()), () => {
      if (this.#task?.next().done === true) this.#task = null;
      if (this.#task === null && !this.#isOver && this.#prng.chance(0.3)) this.#task = this.#next();
      this.start();
    });
  }

  /** Makes it the next task to demote all of `hosts`. */
  demoteFirst(hosts: readonly Host[]): void {
    this.#task = this.#demoteAll(hosts);
  }

  *#demoteAll(hosts: readonly Host[]): Task {
    for (const host of hosts) while (!host.isLearner) yield* this.#changeRole(host);
  }

  /** Finishes the current task and begins no other. */
  stop(): void {
    this.#isOver = true;
  }

  #next(): Task {
    const voters = this.#faultTarget.machines.length;
    const dice = this.#prng.below(10);
    if (dice < 2) return this.#handOver();
    if (this.#faultTarget.world.config.learnerReads === true) {
      return dice < 4 && voters < VOTERS_MAX ? this.#grow() : this.#changeRole();
    }
    if (dice < 4 && voters >= VOTERS_MIN) return this.#replaceLost();
    if (dice < 7 && voters > VOTERS_MIN) return this.#remove(this.#anyHost());
    return voters < VOTERS_MAX ? this.#grow() : this.#remove(this.#anyHost());
  }

  #anyHost(): Host {
    const { machines } = this.#faultTarget;
    return machines[this.#prng.below(machines.length)]!;
  }

  /**
   * Demotes a voter, or promotes a learner. A request in doubt can take effect at any later time,
   * so the first two members always stay voters, and these runs remove no member.
   */
  *#changeRole(chosen?: Host): Task {
    const feature = encodeFeatureRequestToBytes({ name: MEMBER_DEMOTION });
    while (!this.#canDemote) {
      this.#canDemote = (yield* this.#ask("skeinpb.Settings/FeatureEnable", feature))?.ok === true;
    }
    const { machines } = this.#faultTarget;
    const host = chosen ?? machines[this.#prng.between(2, machines.length - 1)]!;
    const members = yield* this.#list();
    const { id, isLearner } = members.find(({ peerURLs }) => peerURLs[0] === peerUrl(host.name))!;
    const isLeader = this.#faultTarget.leader() === host;
    const method = isLearner ? "Cluster/MemberPromote" : "skeinpb.Members/Demote";
    const outcome = yield* this.#ask(method, encodeMemberPromoteRequestToBytes({ id }));
    if (outcome?.ok !== true || isLearner) return;
    this.#tally.count(isLeader ? "leader demoted" : "member demoted");
    for (let looks = this.#prng.below(20); looks > 0; looks -= 1) yield;
  }

  /** A machine is lost with its disk. Its member is removed and replaced by a new one. */
  *#replaceLost(): Task {
    const host = this.#anyHost();
    this.#tally.count("machine lost");
    host.retire();
    yield* this.#remove(host);
    yield* this.#grow();
  }

  *#remove(host: Host): Task {
    host.isLeaving = true;
    for (;;) {
      const members = yield* this.#list();
      const member = members.find(({ peerURLs }) => peerURLs.includes(peerUrl(host.name)));
      if (member === undefined) break;
      yield* this.#ask("Cluster/MemberRemove", encodeMemberRemoveRequestToBytes({ id: member.id }));
    }
    this.#tally.count("member removed");
    // The removed member may still learn of this and stop by itself before it is switched off.
    for (let looks = this.#prng.below(12); looks > 0; looks -= 1) yield;
    host.retire();
  }

  /** Adds a member, mostly as a learner that is promoted later. */
  *#grow(): Task {
    const { world } = this.#faultTarget;
    const machine = world.newMachine();
    const url = peerUrl(machine.name);
    const isLearner = this.#prng.chance(0.8);
    let members: readonly Member[];
    const find = (): Member | undefined => members.find(({ peerURLs }) => peerURLs.includes(url));
    for (;;) {
      members = yield* this.#list();
      if (find() !== undefined) break;
      const request = encodeMemberAddRequestToBytes({ peerURLs: [url], isLearner });
      yield* this.#ask("Cluster/MemberAdd", request);
    }
    this.#tally.count("member added");
    machine.cluster = members.map(({ peerURLs }) => new URL(peerURLs[0]!).hostname);
    yield* world.joining(machine);
    this.#faultTarget.join(machine);
    yield* world.publishing(machine);
    const { id } = find()!;
    const isAutomatic = world.config.learnerAutoPromote === true;
    for (;;) {
      members = yield* this.#list();
      if (find()?.isLearner !== true) break;
      if (isAutomatic) continue;
      yield* this.#ask("Cluster/MemberPromote", encodeMemberPromoteRequestToBytes({ id }));
    }
    if (isLearner) this.#tally.count(isAutomatic ? "promoted by itself" : "learner promoted");
  }

  *#handOver(): Task {
    const members = yield* this.#list();
    const { id: targetID } = members[this.#prng.below(members.length)]!;
    const request = encodeMoveLeaderRequestToBytes({ targetID });
    const outcome = yield* this.#ask("Maintenance/MoveLeader", request);
    if (outcome?.ok === true) this.#tally.count("leader moved");
  }

  *#list(): Generator<void, readonly Member[]> {
    const request = encodeMemberListRequestToBytes({ linearizable: true });
    for (;;) {
      const outcome = yield* this.#ask("Cluster/MemberList", request);
      if (outcome?.ok !== true) continue;
      const { message } = outcome;
      return decodeMemberListResponse(message, 0, message.length).members;
    }
  }

  *#ask(method: string, request: Uint8Array): Generator<void, Outcome | null> {
    let answer: Outcome | null | undefined;
    this.#calls.ask(method, request, (outcome) => {
      answer = outcome;
    });
    do yield;
    while (answer === undefined);
    return answer;
  }
}
