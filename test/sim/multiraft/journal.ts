import assert from "node:assert/strict";
import type { Prng } from "../../../src/base/prng.ts";
import type { OwnStorage, SnapshotSink, StateMachine } from "../../../src/consensus/multi/index.ts";
import type { Clock } from "../../../src/platform/clock.ts";
import type { Tally } from "../seeds/tally.ts";
import type { Ledger } from "./ledger.ts";

/** Makes a snapshot longer than a block. It is told from a command's id by its length. */
const PADDING = new Uint8Array(270_000);

/** A command with this id. */
export function commandOf(id: number, bytes = 4): Uint8Array {
  const command = Buffer.alloc(bytes, id);
  command.writeUInt32LE(id);
  return command;
}

function idOf(command: Uint8Array): number {
  return Buffer.from(command).readUInt32LE();
}

/** What a state machine with its own storage has made durable, by group. It survives crashes. */
export type Store = Map<number, { readonly ids: readonly number[]; readonly index: number }>;

export interface JournalOptions {
  readonly ledger: Ledger;
  readonly clock: Clock;
  readonly prng: Prng;
  readonly tally: Tally;
  /** Null for a state machine in memory. */
  readonly store: Store | null;
  readonly isPadded: boolean;
  readonly pauseChance: number;
  readonly resume: () => void;
  /** A snapshot is taken or restored. */
  readonly onSnapshot: () => void;
}

/** A state machine that lists the ids of its commands. The result of one is its position. */
export class Journal implements StateMachine<number> {
  ids: number[] = [];
  readonly storage?: OwnStorage;
  readonly #options: JournalOptions;
  #index = 0;
  #isClosed = false;

  constructor(options: JournalOptions) {
    this.#options = options;
    const { store, ledger, clock, prng } = options;
    if (store === null) return;
    const { ids, index } = store.get(ledger.group) ?? { ids: [], index: 0 };
    this.ids = [...ids];
    this.#index = index;
    const flush = (done: () => void): void => {
      clock.startTimer(prng.below(30), () => {
        this.#save();
        done();
      });
    };
    this.storage = { appliedIndex: index, flush };
  }

  canApply(): boolean {
    const { prng, clock, pauseChance, resume, tally } = this.#options;
    if (!prng.chance(pauseChance)) return true;
    tally.count("paused");
    clock.startTimer(prng.below(400), resume);
    return false;
  }

  apply(command: Uint8Array, index: number): number {
    const id = idOf(command);
    assert.ok(!this.#isClosed && Buffer.compare(command, commandOf(id, command.length)) === 0);
    this.#options.ledger.applied(this.ids.length, id, index);
    this.#index = index;
    this.ids.push(id);
    if (this.#options.prng.chance(0.05)) this.#save();
    return this.ids.length - 1;
  }

  *snapshot(): Iterable<Uint8Array> {
    const ids = [...this.ids];
    this.#options.tally.count("snapshot");
    this.#options.onSnapshot();
    if (this.#options.isPadded) yield PADDING;
    for (const id of ids) {
      assert.ok(!this.#isClosed);
      yield commandOf(id);
    }
  }

  restore(index: number): SnapshotSink {
    this.#options.onSnapshot();
    const ids: number[] = [];
    return {
      write: (chunk) => {
        if (chunk.length !== PADDING.length) ids.push(idOf(chunk));
      },
      finish: () => {
        this.#options.ledger.checkState(ids, index);
        this.#options.tally.count("restore");
        this.ids = ids;
        this.#index = index;
        if (this.#options.prng.chance(0.5)) this.#save();
      },
    };
  }

  close(): void {
    this.#isClosed = true;
  }

  #save(): void {
    const { store, ledger } = this.#options;
    if (!this.#isClosed) store?.set(ledger.group, { ids: [...this.ids], index: this.#index });
  }
}
