import type { RaftConfig } from "../../config.ts";
import { decodeConfChange } from "../../conf-change-codec.ts";
import { MemoryStorage } from "../../log/memory-storage.ts";
import type { Message } from "../../message.ts";
import { RawNode } from "../../raw-node.ts";
import { type Entry, EntryType, type HardState, type Snapshot, UNLIMITED } from "../../types.ts";
import { CommandError } from "../arguments.ts";

/** What has to be made durable. */
export interface AppendWork {
  /** Null when it has not changed. */
  readonly hardState: HardState | null;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | null;
}

/** Storage that returns the last applied state as its newest snapshot, whatever was installed. */
class HistoryStorage extends MemoryStorage {
  /** A snapshot for each applied index, oldest first; never empty. */
  readonly history: Snapshot[];

  constructor(history: Snapshot[]) {
    super();
    this.history = history;
  }

  override snapshot(): Snapshot {
    return this.history.at(-1)!;
  }
}

export type TestNodeOptions = Omit<RaftConfig, "storage"> & {
  /** The first snapshot of its history. */
  readonly snapshot: Snapshot;
  /** True when that snapshot is in the storage at the start. */
  readonly isBootstrapped: boolean;
};

/**
 * One member: the core, its storage, and the work that its append and apply threads have to do. The
 * state of the application is a text, to which each applied entry adds its data.
 */
export class ScenarioNode {
  readonly id: bigint;
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  readonly isAsync: boolean;
  raw: RawNode;
  storage: HistoryStorage;
  readonly appendWork: Message[] = [];
  readonly applyWork: Message[] = [];
  readonly #config: Omit<RaftConfig, "storage">;

  /** @throws CommandError when the snapshot cannot be installed. */
  constructor(options: TestNodeOptions) {
    const { snapshot, isBootstrapped, ...config } = options;
    this.#config = config;
    this.id = config.id;
    this.electionTicks = config.electionTicks;
    this.heartbeatTicks = config.heartbeatTicks;
    this.isAsync = config.asyncStorageWrites ?? false;
    this.storage = new HistoryStorage([snapshot]);
    if (isBootstrapped) refuseIf(this.storage.applySnapshot(snapshot));
    this.raw = new RawNode({ ...config, storage: this.storage });
  }

  /** Starts again with what was durable; the work of the threads is lost. */
  restart(): void {
    const before = this.storage;
    const storage = new HistoryStorage(before.history);
    const base = this.#durableState();
    const { index } = base.metadata;
    const last = before.lastIndex();
    if (index > 0) refuseIf(storage.applySnapshot(base));
    if (last > index) storage.append(before.entries(index + 1, last + 1, UNLIMITED)!);
    const { term, vote, commit } = before.initialState().hardState;
    storage.setHardState({ term, vote, commit: Math.max(commit, index) });
    this.storage = storage;
    this.appendWork.length = 0;
    this.applyWork.length = 0;
    this.raw = new RawNode({ ...this.#config, storage, applied: index });
  }

  /** The last applied state, or a snapshot that was installed after it. */
  #durableState(): Snapshot {
    const newest = this.storage.snapshot();
    const index = this.storage.firstIndex() - 1;
    if (newest.metadata.index >= index) return newest;
    const { confState } = this.storage.initialState();
    return { data: newest.data, metadata: { index, term: this.storage.term(index), confState } };
  }

  /** Makes data durable, the hard state first. @throws CommandError with etcd's text. */
  persist({ hardState, entries, snapshot }: AppendWork): void {
    if (hardState !== null) this.storage.setHardState(hardState);
    if (snapshot === null) {
      this.storage.append(entries);
      return;
    }
    if (entries.length > 0) {
      throw new CommandError("can't apply snapshot and entries at the same time");
    }
    refuseIf(this.storage.applySnapshot(snapshot));
  }

  /** Applies committed entries, and adds a snapshot to the history for each. */
  apply(entries: readonly Entry[]): void {
    for (const entry of entries) {
      const { data, metadata } = this.storage.snapshot();
      let { confState } = metadata;
      let update = entry.data;
      if (entry.type !== EntryType.normal) {
        const change = decodeConfChange(entry);
        update = change.context;
        confState = this.raw.applyConfChange(change);
      }
      const { index, term } = entry;
      this.storage.history.push({
        data: concat(data, update),
        metadata: { index, term, confState },
      });
    }
  }
}

function refuseIf(error: string | null): void {
  if (error !== null) throw new CommandError(error);
}

function concat(a: Uint8Array, b: Uint8Array): Uint8Array {
  const both = new Uint8Array(a.length + b.length);
  both.set(a);
  both.set(b, a.length);
  return both;
}
