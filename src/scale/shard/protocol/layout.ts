// Which members hold a shard. It is fixed at creation.

/** The placement of a cluster. */
export class Layout {
  /** The numbers of all shards, ascending from 0. */
  readonly all: readonly number[];
  readonly #members: readonly bigint[];
  readonly #replicas: number;

  /** With fewer members than `replicas`, every member holds every shard. */
  constructor(shards: number, replicas: number, members: readonly bigint[]) {
    this.all = Array.from({ length: shards }, (_, shard) => shard);
    this.#members = members.toSorted((a, b) => (a < b ? -1 : 1));
    this.#replicas = Math.min(replicas, members.length);
  }

  /** The members that hold `shard`. The first one is its preferred leader. */
  replicasOf(shard: number): bigint[] {
    const members = this.#members;
    return Array.from(
      { length: this.#replicas },
      (_, at) => members[(shard + at) % members.length]!,
    );
  }
}
