// One replica of one shard, as the multi-Raft library sees it.

import type { OwnStorage, SnapshotSink, StateMachine } from "../../../consensus/multi/types.ts";
import type { Random } from "../../../platform/random.ts";
import { ShardState, type Ticket } from "../protocol/shard-state.ts";
import type { ShardDatabase } from "../store/shard-database.ts";

export interface ShardReplicaOptions {
  readonly shard: number;
  readonly database: ShardDatabase;
  readonly random: Random;
  /** The replica is added by a move. */
  readonly needsSnapshot: boolean;
  /** The state has new entries, or was replaced. */
  readonly onChange: (shard: number) => void;
  /** The group waits for `MultiRaft.resume`. */
  readonly onPause: (shard: number) => void;
}

/** Keeps a ShardState in its space of the member's database. */
export class ShardReplica implements StateMachine<Ticket | null> {
  /** A Raft snapshot replaces it. */
  state: ShardState;
  /** While true, `state` is no state of the shard and must not be read. */
  needsSnapshot: boolean;
  readonly storage: OwnStorage;
  readonly #options: ShardReplicaOptions;
  /** The space of a snapshot that is being received. */
  #incoming: number | null = null;

  constructor(options: ShardReplicaOptions) {
    this.#options = options;
    this.state = this.#load();
    this.needsSnapshot = options.needsSnapshot;
    this.storage = {
      appliedIndex: this.state.progress.index,
      flush: (done) => options.database.flush(done),
    };
  }

  canApply(): boolean {
    const { shard, database, onPause } = this.#options;
    if (database.isBehind) onPause(shard);
    return !database.isBehind;
  }

  apply(command: Uint8Array, index: number): Ticket | null {
    const { shard, database, onChange } = this.#options;
    const ticket = this.state.apply(command, index);
    database.changed();
    onChange(shard);
    return ticket;
  }

  snapshot(): Iterable<Uint8Array> {
    const { shard, database } = this.#options;
    return database.chunksOf(database.open(shard).space);
  }

  restore(index: number): SnapshotSink {
    const { shard, database, onChange } = this.#options;
    if (this.#incoming !== null) database.discard(this.#incoming);
    const space = database.newSpace();
    this.#incoming = space;
    return {
      write: (chunk) => database.write(space, chunk),
      finish: () => {
        this.#incoming = null;
        database.assign(shard, space);
        this.state = this.#load();
        this.state.setIndex(index);
        this.needsSnapshot = false;
        database.changed();
        onChange(shard);
      },
    };
  }

  close(): void {
    if (this.#incoming !== null) this.#options.database.discard(this.#incoming);
  }

  #load(): ShardState {
    const { shard, database, random } = this.#options;
    return new ShardState(database.open(shard), random.uint32());
  }
}
