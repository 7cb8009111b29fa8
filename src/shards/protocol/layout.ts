// What is fixed at the creation of a cluster.
import { Routing } from "./routing.ts";

/** The numbers of shards and replicas, and the first placement. All members have the same. */
export class Layout {
  /** The first groups: one for each first member, if there are enough shards. */
  readonly routing: Routing;
  /** `--shard-replicas`. */
  readonly replicas: number;
  readonly #members: readonly bigint[];
  readonly #isRestored: boolean;

  /** With fewer members than `replicas`, every member holds every shard. */
  constructor(shards: number, replicas: number, members: readonly bigint[], isRestored = false) {
    this.#isRestored = isRestored;
    this.routing = Routing.even(shards, Math.min(shards, members.length));
    this.#members = members.toSorted((a, b) => (a < b ? -1 : 1));
    this.replicas = replicas;
  }

  /** False for a member that has joined the cluster later. */
  isFirstMember(id: bigint): boolean {
    return this.#members.includes(id);
  }

  /** True if `group` has keys from a restore, which are in no log. */
  beginsWithKeys(group: number): boolean {
    return this.#isRestored && this.routing.all.includes(group);
  }

  /** The members that create one of the first groups. `Placement` tells where it is now. */
  firstReplicasOf(group: number): bigint[] {
    const members = this.#members;
    return Array.from(
      { length: Math.min(this.replicas, members.length) },
      (_, at) => members[(group + at) % members.length]!,
    );
  }
}
