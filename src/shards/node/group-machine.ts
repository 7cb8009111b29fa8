// One replica of one group, as the multi-Raft library sees it.
import type { OwnStorage, SnapshotSink, StateMachine } from "../../consensus/multi/types.ts";
import type { Resolution } from "../../proto/gen/shardpb.ts";
import type { GroupState, Ticket } from "../protocol/group-state.ts";
import { isValidCommand } from "../protocol/peer-checks.ts";
import type { GroupFile } from "../store/group-file.ts";
import type { GroupFiles, IncomingFile } from "../store/group-files.ts";

/** Where a replica gets its state: its file, a Raft snapshot in its log, or neither. */
export type MachineStart = "file" | "snapshot" | "lost";

export interface GroupMachineOptions {
  readonly group: number;
  readonly files: GroupFiles;
  readonly start: MachineStart;
  /** See `ReplicaInfo.directory`. */
  readonly directory: number;
  /** The state has new entries, or was replaced. */
  readonly onChange: (group: number) => void;
  /** The group waits for `MultiRaft.resume`. */
  readonly onPause: (group: number) => void;
}

/** Keeps a GroupState in its file. A Raft snapshot is a copy of that file. */
export class GroupMachine implements StateMachine<Ticket | null> {
  /** A Raft snapshot replaces it. */
  file: GroupFile;
  /** While true, `state` is no state of the group and must not be read. */
  needsSnapshot: boolean;
  /** True if the group has paused until `step` is idle. */
  isCatchingUp = false;
  /** How many Raft snapshots it has installed. */
  restores = 0;
  readonly storage: OwnStorage;
  readonly #options: GroupMachineOptions;
  #incoming: IncomingFile | null = null;

  /** @throws DiskError */
  constructor(options: GroupMachineOptions) {
    const { group, directory, start } = options;
    this.#options = options;
    this.file = options.files.open(group);
    this.needsSnapshot = start !== "file";
    if (start === "file") this.file.origin.update({ group, directory });
    this.storage = {
      appliedIndex: this.needsSnapshot ? 0 : this.state.progress.index,
      isLost: start === "lost",
      flush: (done) => this.file.flush(done),
    };
  }

  get state(): GroupState {
    return this.file.state;
  }

  accepts(command: Uint8Array): boolean {
    return isValidCommand(command);
  }

  canApply(command: Uint8Array): boolean {
    const { group, onPause, onChange } = this.#options;
    if (this.file.isBehind) onPause(group);
    else if (this.state.mustCatchUpFor(command)) {
      this.isCatchingUp = true;
      onChange(group);
    } else return true;
    return false;
  }

  /** Evaluates and executes a little. Returns true if nothing is left to do. */
  step(resolutions: readonly Resolution[]): boolean {
    const isIdle = this.state.step(resolutions);
    this.file.changed();
    return isIdle;
  }

  apply(command: Uint8Array, index: number, term: number): Ticket | null {
    this.file.origin.applied(command, index, term);
    const ticket = this.state.apply(command, index);
    this.#options.onChange(this.#options.group);
    return ticket;
  }

  snapshot(): Iterable<Uint8Array> {
    return this.file.chunks();
  }

  restore(index: number): SnapshotSink {
    const { group, directory, files, onChange } = this.#options;
    this.#incoming?.discard();
    const incoming = (this.#incoming = files.receive(group));
    return {
      write: (chunk) => incoming.write(chunk),
      prepare: () => incoming.prepare(),
      finish: () => {
        incoming.finish();
        this.#incoming = null;
        this.file = files.open(group);
        this.state.setIndex(index);
        this.file.origin.update({ group, directory, isCopy: true });
        this.needsSnapshot = false;
        this.restores += 1;
        onChange(group);
      },
    };
  }

  close(): void {
    this.#incoming?.discard();
  }
}
