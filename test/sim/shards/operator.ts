import type { Prng } from "../../../src/base/prng.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import * as skein from "../../../src/proto/gen/skeinpb.ts";
import type { Placement } from "../../../src/shards/protocol/placement.ts";
import type { Membership } from "../../../src/state/membership/membership.ts";
import type { Calls } from "../cluster/simulation/calls.ts";
import type { ClientContext } from "../cluster/simulation/clients.ts";
import type { FaultTarget, Host } from "../cluster/simulation/fault-target.ts";
import { peerUrl } from "../cluster/world.ts";
import type { Tally } from "../seeds/tally.ts";
import type { Outcome } from "../sim-member.ts";
import { shardingOf } from "./world.ts";

/** Time between two steps of a task, in ms. */
const STEP_MS = 100;
const MEMBERS_MIN = 3;
const MEMBERS_MAX = 6;

type Task<Result = void> = Generator<void, Result>;

/** The replicated state, as one member has it. */
interface View {
  readonly membership: Membership;
  readonly placement: Placement;
}

/** Adds, drains and removes members, and loses machines for good; one task after the other. */
export class ShardOperator {
  readonly #faultTarget: FaultTarget;
  readonly #calls: Calls;
  readonly #prng: Prng;
  readonly #tally: Tally;
  readonly #shards: readonly number[];
  #task: Task | null;
  #isOver = false;

  constructor(faultTarget: FaultTarget, { calls, prng, tally }: ClientContext) {
    this.#faultTarget = faultTarget;
    this.#calls = calls;
    this.#prng = prng;
    this.#tally = tally;
    this.#shards = Array.from({ length: faultTarget.world.config.shards! }, (_, shard) => shard);
    this.#task = this.#publishAll();
  }

  get isIdle(): boolean {
    return this.#task === null;
  }

  start(): void {
    this.#faultTarget.clock.startTimer(STEP_MS * (0.5 + this.#prng.float()), () => {
      if (this.#task?.next().done === true) this.#task = null;
      if (this.#task === null && !this.#isOver) this.#task = this.#next();
      this.start();
    });
  }

  /** Finishes the current task and begins no other. */
  stop(): void {
    this.#isOver = true;
  }

  #next(): Task {
    const { machines } = this.#faultTarget;
    const host = machines[this.#prng.below(machines.length)]!;
    const dice = this.#prng.below(10);
    if (dice < 3 && machines.length < MEMBERS_MAX) return this.#grow();
    if (dice < 5 && machines.length > MEMBERS_MIN) return this.#remove(host);
    return dice < 7 && this.#canLose() ? this.#lose(host) : this.#drainForAWhile(host);
  }

  /** The strict checks count a member as started once it has published its name. */
  *#publishAll(): Task {
    const { world } = this.#faultTarget;
    let left = world.machines.map((machine) => world.publishing(machine));
    while ((left = left.filter((each) => each.next().done !== true)).length > 0) yield;
  }

  *#grow(): Task {
    const { world } = this.#faultTarget;
    const machine = world.newMachine();
    const isLearner = this.#prng.chance(0.5);
    const peerURLs = [peerUrl(machine.name)];
    while ((yield* this.#memberOf(machine)) === undefined) {
      yield* this.#ask(
        "Cluster/MemberAdd",
        pb.encodeMemberAddRequestToBytes({ peerURLs, isLearner }),
      );
    }
    machine.cluster = [...this.#faultTarget.machines.map(({ name }) => name), machine.name];
    yield* world.joining(machine);
    this.#faultTarget.join(machine);
    this.#tally.count("member added");
    yield* world.publishing(machine);
    if (!isLearner) return;
    const request = pb.encodeMemberPromoteRequestToBytes((yield* this.#memberOf(machine))!);
    for (;;) {
      const outcome = yield* this.#ask("Cluster/MemberPromote", request);
      if (outcome?.ok === true || outcome?.text.endsWith("a learner member") === true) return;
    }
  }

  /** The drain is often undone in the middle of a move. */
  *#drainForAWhile(host: Host): Task {
    yield* this.#drain(host, skein.ShardDrainRequestAction.DRAIN);
    for (let steps = this.#prng.below(25); steps > 0; steps -= 1) yield;
    yield* this.#drain(host, skein.ShardDrainRequestAction.UNDO);
  }

  *#drain(host: Host, action: number): Task {
    const member = yield* this.#memberOf(host);
    if (member === undefined) return;
    const request = skein.encodeShardDrainRequestToBytes({ id: member.id, action });
    const outcome = yield* this.#ask("skeinpb.Shards/Drain", request);
    if (outcome?.ok === true && action === skein.ShardDrainRequestAction.DRAIN) {
      this.#tally.count("member drained");
    }
  }

  /** Drains only if the cluster demands it, so the cluster alone must protect the shards. */
  *#remove(host: Host): Task {
    host.isLeaving = true;
    for (let member; (member = yield* this.#memberOf(host)) !== undefined;) {
      const request = pb.encodeMemberRemoveRequestToBytes({ id: member.id });
      const outcome = yield* this.#ask("Cluster/MemberRemove", request);
      if (outcome?.ok !== false || !outcome.text.includes("shard drain")) continue;
      this.#tally.count("removal refused");
      yield* this.#drain(host, skein.ShardDrainRequestAction.DRAIN);
    }
    this.#tally.count("member removed");
    for (let steps = this.#prng.below(12); steps > 0; steps -= 1) yield;
    host.retire();
  }

  *#lose(host: Host): Task {
    host.retire();
    this.#tally.count("machine lost");
    for (let steps = this.#prng.below(40); steps > 0; steps -= 1) yield;
    yield* this.#remove(host);
    if (this.#faultTarget.machines.length < MEMBERS_MIN) yield* this.#grow();
  }

  /** True if every Raft group has three live voters, and none is about to shrink. */
  #canLose(): boolean {
    const { machines } = this.#faultTarget;
    const views = machines.flatMap((host) => viewOf(host) ?? []);
    const isSafe = ({ membership, placement }: View): boolean => {
      const isOpen = (id: bigint) => membership.get(id) !== undefined && !placement.isDrained(id);
      const isFull = (shard: number): boolean =>
        placement.replicasOf(shard).length === 3 && placement.holdersOf(shard).every(isOpen);
      const hasShrinking = [...placement.moves.values()].some(({ to }) => to.length < 3);
      const isCurrent = membership.list().length === machines.length;
      const hasVoters = membership.confState().voters.length >= 3;
      return isCurrent && hasVoters && !hasShrinking && this.#shards.every(isFull);
    };
    return views.length === machines.length && views.every(isSafe);
  }

  *#memberOf({ name }: { readonly name: string }): Task<pb.Member | undefined> {
    const request = pb.encodeMemberListRequestToBytes({ linearizable: true });
    for (;;) {
      const outcome = yield* this.#ask("Cluster/MemberList", request);
      if (outcome?.ok !== true) continue;
      const { members } = pb.decodeMemberListResponse(outcome.message, 0, outcome.message.length);
      return members.find(({ peerURLs }) => peerURLs[0] === peerUrl(name));
    }
  }

  *#ask(method: string, request: Uint8Array): Task<Outcome | null> {
    let answer: Outcome | null | undefined;
    this.#calls.ask(method, request, (outcome) => void (answer = outcome));
    do yield;
    while (answer === undefined);
    return answer;
  }
}

function viewOf({ running }: Host): View | undefined {
  if (running?.host.isOpen !== true) return undefined;
  return { membership: running.replica.membership, placement: shardingOf(running.host).placement };
}
