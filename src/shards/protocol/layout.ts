// What is fixed at the creation of a cluster.

/** The numbers of shards and replicas, and the first placement. All members have the same. */
export class Layout {
  /** The numbers of all shards, ascending from 0. */
  readonly all: readonly number[];
  /** `--shard-replicas`. */
  readonly replicas: number;
  readonly #members: readonly bigint[];
  readonly #isRestored: boolean;

  /** With fewer members than `replicas`, every member holds every shard. */
  constructor(shards: number, replicas: number, members: readonly bigint[], isRestored = false) {
    this.#isRestored = isRestored;
    this.all = Array.from({ length: shards }, (_, shard) => shard);
    this.#members = members.toSorted((a, b) => (a < b ? -1 : 1));
    this.replicas = replicas;
  }

  /** True if the shards that `member` creates have keys from a restore, which are in no log. */
  beginsWithKeys(member: bigint): boolean {
    return (
      this.#isRestored && this.all.some((shard) => this.firstReplicasOf(shard).includes(member))
    );
  }

  /** The members that create `shard`. `Placement` tells where it is now. */
  firstReplicasOf(shard: number): bigint[] {
    const members = this.#members;
    return Array.from(
      { length: Math.min(this.replicas, members.length) },
      (_, at) => members[(shard + at) % members.length]!,
    );
  }
}
