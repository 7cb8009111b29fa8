// One replica of one shard, as the multi-Raft library sees it.

import type { OwnStorage, SnapshotSink, StateMachine } from "../../consensus/multi/types.ts";
import type { Random } from "../../platform/random.ts";
import type { Resolution } from "../../proto/gen/shardpb.ts";
import { isValidCommand } from "../protocol/peer-checks.ts";
import { indexing, type ShardIndex } from "../protocol/shard-index.ts";
import { ShardState, type StepOutcome, type Ticket } from "../protocol/shard-state.ts";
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
  /** True if the group has paused until `step` is idle. */
  isCatchingUp = false;
  readonly storage: OwnStorage;
  readonly #options: ShardReplicaOptions;
  /** The space of a snapshot that is being received. */
  #incoming: number | null = null;

  constructor(options: ShardReplicaOptions) {
    this.#options = options;
    this.state = this.#load(options.database.takeIndex(options.shard));
    this.needsSnapshot = options.needsSnapshot;
    this.storage = {
      appliedIndex: this.state.progress.index,
      flush: (done) => options.database.flush(done),
    };
  }

  accepts(command: Uint8Array): boolean {
    return isValidCommand(command);
  }

  canApply(command: Uint8Array): boolean {
    const { shard, database, onPause, onChange } = this.#options;
    if (database.isBehind) onPause(shard);
    else if (this.state.mustCatchUpFor(command)) {
      this.isCatchingUp = true;
      onChange(shard);
    } else return true;
    return false;
  }

  /** Evaluates and executes a little. After "paused", no other shard may step before this one. */
  step(resolutions: readonly Resolution[]): StepOutcome {
    const { database } = this.#options;
    const outcome = this.state.step(resolutions);
    database.hasOpenWrite = this.state.keys.isWriting;
    database.changed();
    return outcome;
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
    this.#finishWrite();
    return database.chunksOf(database.open(shard).space);
  }

  restore(index: number): SnapshotSink {
    const { shard, database, random, onChange } = this.#options;
    if (this.#incoming !== null) database.discard(this.#incoming);
    const space = database.newSpace();
    this.#incoming = space;
    const steps = indexing(database.openSpace(space), random.uint32());
    let indexed: ShardIndex | undefined;
    return {
      write: (chunk) => database.write(space, chunk),
      prepare: () => (indexed = steps.next().value) !== undefined,
      finish: () => {
        this.#finishWrite();
        this.#incoming = null;
        database.assign(shard, space);
        this.state = this.#load(indexed);
        this.state.setIndex(index);
        this.needsSnapshot = false;
        database.changed();
        onChange(shard);
      },
    };
  }

  close(): void {
    this.#finishWrite();
    if (this.#incoming !== null) this.#options.database.discard(this.#incoming);
  }

  /** Before the state is copied or given up, since the database must not keep half a write. */
  #finishWrite(): void {
    const { shard, database, onChange } = this.#options;
    if (!this.state.keys.isWriting || database.isSealed) return;
    this.state.finishEntry();
    database.hasOpenWrite = false;
    database.changed();
    onChange(shard);
  }

  #load(indexed: ShardIndex | undefined): ShardState {
    const { shard, database, random } = this.#options;
    return new ShardState(database.open(shard), random.uint32(), indexed);
  }
}
