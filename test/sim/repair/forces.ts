// An operator forces one member, and the others come back. The oracle: once the two sides can reach
// each other, only one takes writes, and a member that has met the other side acknowledges nothing
// more, whatever it can reach later.

import type { Prng } from "../../../src/base/prng.ts";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { type Machine, peerUrl, putBytes } from "../cluster/world.ts";
import { Violation } from "../seeds/violation.ts";
import type { RepairCluster } from "./cluster.ts";
import type { RepairHost } from "./host.ts";
import type { Operator } from "./operator.ts";

/** Why the other members do not object to the force. Behind a partition they go on serving. */
const ABSENCES = ["dead", "frozen", "partitioned"] as const;
/** What the other side has done that the forced member's files do not show. */
const UNSEEN = [
  "nothing",
  "forced too",
  "removed it",
  "replaced themselves",
  "replaced themselves, and forced one",
] as const;
/** What the forced cluster does before the sides meet. */
const MEANWHILE = ["restart", "restart with the flag", "compact", "grow"] as const;

/** What a force needs of the class of this name in `accidents.ts`. */
interface Accidents {
  readonly cluster: RepairCluster;
  readonly operator: Operator;
  rejoin(host: RepairHost): void;
  awaitReady(host: RepairHost): void;
  requireWrites(hosts: readonly RepairHost[]): void;
  requireKeys(host: RepairHost): void;
}

/** One story. */
export interface Force {
  readonly absence: (typeof ABSENCES)[number];
  readonly unseen: (typeof UNSEEN)[number];
  readonly meanwhile: readonly (typeof MEANWHILE)[number][];
}

/** Time for a start, an election and a few questions to the former peers. */
const SETTLE_MS = 8000;
const PATIENCE_MS = 40_000;
/** More rounds of puts than any simulated cluster keeps in its log. */
const COMPACTING_ROUNDS = 15;

export function drawForce(prng: Prng): Force {
  return {
    absence: ABSENCES[prng.below(ABSENCES.length)]!,
    unseen: prng.chance(0.5) ? "nothing" : UNSEEN[prng.below(UNSEEN.length)]!,
    meanwhile: MEANWHILE.filter(() => prng.chance(0.4)),
  };
}

/** Forces `host` of a whole cluster. Every method throws a Violation if a check fails. */
export class Forces {
  readonly #accidents: Accidents;
  readonly #cluster: RepairCluster;
  readonly #host: RepairHost;
  readonly #others: readonly RepairHost[];
  /** The machines of the forced cluster. */
  readonly #side: Machine[];

  constructor(accidents: Accidents, host: RepairHost) {
    this.#accidents = accidents;
    this.#cluster = accidents.cluster;
    this.#host = host;
    this.#others = this.#cluster.machines.filter((other) => other !== host);
    this.#side = [host.machine];
  }

  /** The flag is given while the others have a quorum. Afterwards the cluster is whole again. */
  byMistake(): void {
    const host = this.#host;
    const { id } = host;
    host.mayStop = true;
    this.#restart(host, true);
    this.#cluster.run(2 * SETTLE_MS);
    if (!/--force-new-cluster is refused/u.test(host.exit?.message ?? "")) {
      throw new Violation("answer", `${host.name} was forced beside a quorum: ${host.exit}`);
    }
    this.#accidents.requireWrites(this.#others);
    // The supervisor goes on starting it, also while the others have no quorum.
    for (const other of this.#others) other.crash("kill");
    this.#cluster.run(SETTLE_MS);
    if (host.isServing) throw new Violation("answer", `${host.name} was forced on stale data`);
    for (const other of this.#others) other.start();
    this.#restart(host, false);
    this.#accidents.requireWrites([host]);
    this.#accidents.requireKeys(host);
    if (host.id !== id) throw new Violation("answer", `the refusal has changed ${host.name}`);
    this.#cluster.tally.count("force refused");
  }

  /** Plays `force` to its end, after which the cluster is not whole. */
  play(force: Force): void {
    const cluster = this.#cluster;
    const others = this.#others;
    for (const host of cluster.machines) host.mayStop = true;
    // The forced member must have all that was acknowledged.
    cluster.run(SETTLE_MS / 4);
    this.#host.crash("kill");
    this.#partition();
    this.#playUnseen(force.unseen);
    if (force.absence !== "partitioned") cluster.hub.heal();
    if (force.absence === "dead") for (const host of others) host.crash("power");
    if (force.absence === "frozen") for (const host of others) host.stall();
    this.#restart(this.#host, true);
    this.#requireWrites();
    this.#host.flags = {};
    if (force.unseen === "nothing") this.#accidents.requireKeys(this.#host);
    for (const step of force.meanwhile) this.#playMeanwhile(step);
    cluster.hub.heal();
    for (const host of others) host.resume();
    for (const host of others) host.start();
    cluster.run(SETTLE_MS);
    this.#judge(force);
  }

  #judge({ unseen }: Force): void {
    const cluster = this.#cluster;
    const theirs = this.#others.map(({ machine }) => machine);
    const isForcedServing = this.#acknowledges(this.#side);
    if (isForcedServing && this.#acknowledges(theirs)) {
      throw new Violation("answer", "both sides of a force acknowledge writes");
    }
    if (unseen === "nothing" && !isForcedServing) {
      throw new Violation("liveness", `the forced member has stopped: ${this.#host.exit}`);
    }
    const stopped = isForcedServing ? theirs : this.#side;
    // A side that has stopped does not start again, even if it no longer reaches the other one.
    this.#partition();
    for (const host of cluster.machines) if (stopped.includes(host.machine)) host.crash("power");
    for (const host of cluster.machines) host.start();
    cluster.run(SETTLE_MS);
    if (this.#acknowledges(stopped)) {
      throw new Violation("answer", "a member acknowledges writes after it has met the other side");
    }
    cluster.tally.count("one side of a force serves");
  }

  #playUnseen(unseen: Force["unseen"]): void {
    const [first, ...rest] = this.#others as [RepairHost, ...RepairHost[]];
    if (unseen === "removed it") {
      const request = pb.encodeMemberRemoveRequestToBytes({ id: this.#host.id });
      this.#change(first.machine, "MemberRemove", request);
    }
    if (unseen.startsWith("replaced")) this.#replaceOthers();
    if (!unseen.includes("forced")) return;
    for (const host of rest) host.crash("kill");
    this.#restart(first, true);
    this.#accidents.requireWrites([first]);
  }

  /** Only a whole cluster can replace its members, so the forced one goes back to a copy. */
  #replaceOthers(): void {
    const { operator } = this.#accidents;
    const copy = operator.copy(this.#host);
    this.#cluster.hub.heal();
    this.#host.start();
    this.#accidents.awaitReady(this.#host);
    for (const host of this.#others) this.#accidents.rejoin(host);
    this.#accidents.requireWrites(this.#cluster.machines);
    operator.mount(this.#host, copy);
    this.#partition();
  }

  #playMeanwhile(step: Force["meanwhile"][number]): void {
    if (step === "grow") return this.#grow();
    if (step === "compact") {
      for (let round = 0; round < COMPACTING_ROUNDS; round += 1) {
        this.#accidents.requireWrites([this.#host]);
      }
      return;
    }
    this.#restart(this.#host, step === "restart with the flag");
    this.#requireWrites();
    this.#host.flags = {};
  }

  /** Adds a voter on a new machine. */
  #grow(): void {
    const { world } = this.#cluster;
    const name = `m${world.machines.length}`;
    const fresh = world.newMachine([this.#host.name, name]);
    const request = { peerURLs: [peerUrl(name)], isLearner: false };
    this.#change(this.#host.machine, "MemberAdd", pb.encodeMemberAddRequestToBytes(request));
    this.#side.push(fresh);
    if (this.#cluster.hub.blocked(this.#host.name, this.#others[0]!.name)) this.#partition();
    const refusal = world.join(fresh);
    if (refusal !== undefined) throw new Violation("liveness", `${name} cannot join: ${refusal}`);
    this.#requireWrites();
  }

  #partition(): void {
    const names = (machines: readonly { name: string }[]) => machines.map(({ name }) => name);
    this.#cluster.hub.partition(names(this.#side), names(this.#others));
  }

  #restart(host: RepairHost, forceNewCluster: boolean): void {
    host.crash("kill");
    host.flags = { forceNewCluster };
    host.start();
  }

  #change(machine: Machine, method: string, request: Uint8Array): void {
    this.#patiently(`${method} is refused`, () => {
      this.#cluster.run(SETTLE_MS / 8);
      return this.#cluster.world.call(machine, `Cluster/${method}`, request).ok;
    });
  }

  #requireWrites(): void {
    const problem = "the forced cluster takes no writes";
    this.#patiently(problem, () => this.#acknowledges([this.#host.machine]));
  }

  #patiently(problem: string, attempt: () => boolean): void {
    const { clock } = this.#cluster;
    const endMs = clock.monotonicMs() + PATIENCE_MS;
    while (!attempt()) {
      if (clock.monotonicMs() < endMs) continue;
      throw new Violation("liveness", `${problem}: ${this.#host.exit}`);
    }
  }

  /** Whether one of `machines` acknowledges a put within an election or two. */
  #acknowledges(machines: readonly Machine[]): boolean {
    const cluster = this.#cluster;
    let isAcknowledged = false;
    for (const { member } of machines) {
      if (member?.host.isServing !== true) continue;
      member.call("Put", putBytes("forced", ""), ({ ok }) => (isAcknowledged ||= ok));
    }
    // Virtual time advances only to a timer.
    cluster.clock.startTimer(SETTLE_MS / 2, () => {});
    cluster.run(SETTLE_MS / 2, () => isAcknowledged);
    return isAcknowledged;
  }
}
