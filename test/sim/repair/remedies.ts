import assert from "node:assert/strict";
import * as pb from "../../../src/proto/gen/etcdserverpb.ts";
import { peerUrl } from "../cluster/world.ts";
import type { RepairCluster } from "./cluster.ts";
import type { RepairHost } from "./host.ts";
import { Operator } from "./operator.ts";

/** The strict checks refuse a change of the membership for five seconds after a start. */
const SETTLE_MS = 7000;
const START_MS = 30_000;

/** Follows the remedies that a member names for damage which it cannot repair by itself. */
export class Remedies {
  readonly #cluster: RepairCluster;
  readonly #operator: Operator;

  constructor(cluster: RepairCluster) {
    this.#cluster = cluster;
    this.#operator = new Operator(cluster);
  }

  /** Restores a single member from `snapshot`. */
  restore(host: RepairHost, snapshot: Uint8Array): void {
    this.#operator.restore(host, snapshot);
    this.#start(host);
  }

  /** Removes a running member, and adds it again with an empty directory. */
  replace(host: RepairHost): void {
    host.mayStop = true;
    this.#change(host, "MemberRemove", pb.encodeMemberRemoveRequestToBytes({ id: host.id }));
    this.#add(host);
    host.mayStop = false;
  }

  /** Forces a new cluster on an intact member, and adds the `damaged` members to it. */
  forceWithout(damaged: readonly RepairHost[]): void {
    const { machines } = this.#cluster;
    const intact = machines.find((host) => !damaged.includes(host))!;
    for (const host of machines) host.crash("kill");
    this.#operator.force(intact);
    this.#start(intact);
    for (const host of damaged) this.#add(host);
  }

  #add(host: RepairHost): void {
    this.#operator.mount(host);
    const addition = { peerURLs: [peerUrl(host.name)], isLearner: false };
    this.#change(host, "MemberAdd", pb.encodeMemberAddRequestToBytes(addition));
    const members = this.#cluster.machines.filter((each) => each === host || each.isServing);
    host.machine.cluster = members.map(({ name }) => name);
    host.machine.state = "existing";
    this.#cluster.run(500);
    this.#start(host);
  }

  #change(changed: RepairHost, method: string, request: Uint8Array): void {
    const cluster = this.#cluster;
    cluster.run(SETTLE_MS);
    const { machine } = cluster.machines.find((host) => host !== changed && host.isServing)!;
    const outcome = cluster.world.call(machine, `Cluster/${method}`, request);
    assert.ok(outcome.ok, `${method}: ${JSON.stringify(outcome)}`);
  }

  #start(host: RepairHost): void {
    host.start();
    this.#cluster.run(START_MS, () => host.isServing);
    assert.ok(host.isServing, `${host.name} does not serve: ${host.exit?.message}`);
  }
}
