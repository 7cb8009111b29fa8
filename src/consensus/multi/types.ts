// The public types of `skeindb/multiraft`. See docs/reference/raft-library.md.

import type { Clock } from "../../platform/clock.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Random } from "../../platform/random.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";

/** Largest command, snapshot chunk or message. Each is copied and checksummed without a pause. */
export const PAYLOAD_BYTES_MAX = 16 * 1024 * 1024;

/** The replicated state of one group. An exception from any method crashes the process. */
export interface StateMachine<Result = unknown> {
  /**
   * Applies a committed command, with the same effect on every replica. Indexes rise, with gaps.
   * `command` may be kept but not changed. The result goes to the proposer, if that is this node.
   */
  apply(command: Uint8Array, index: number, term: number): Result;
  /**
   * The state as of this call, in chunks of at most 16 MiB. The first chunk is taken at once, the
   * others while later commands are applied. So capture the state before the first `yield`.
   */
  snapshot(): Iterable<Uint8Array>;
  /** Begins to replace the whole state with the snapshot that was taken at `index`. */
  restore(index: number): SnapshotSink;
  /** Checks a command that another node forwards to this leader. If false, it is dropped. */
  accepts?(command: Uint8Array): boolean;
  /** Returning false pauses this group's apply before `command`, until `MultiRaft.resume`. */
  canApply?(command: Uint8Array, index: number): boolean;
  /** Called when the node stops, or the replica was removed. No other call follows. */
  close?(): void;
  /** For a state machine with files of its own. Without it, the library stores snapshots. */
  readonly storage?: OwnStorage;
}

/** Receives the chunks of a snapshot, as `StateMachine.snapshot` gave them. */
export interface SnapshotSink {
  /** Receives the next chunk. The sink may keep `chunk` without copying it. */
  write(chunk: Uint8Array): void;
  /** Optional long work after the last chunk, in steps. It is called until it returns true. */
  prepare?(): boolean;
  /** The snapshot is complete: switch to the new state. Not called if the node stops first. */
  finish(): void;
}

/** The files of a state machine that persists its state. */
export interface OwnStorage {
  /**
   * Read once, when the replica opens: the index of the last `apply` or `restore` that the files
   * reflect, 0 for none. It must be stored atomically with the state.
   */
  readonly appliedIndex: number;
  /**
   * Read once, at the start: the files are lost, and the log cannot rebuild them. The replica then
   * votes and stores entries, but applies none until it has restored a snapshot of the leader.
   */
  readonly isLost?: boolean;
  /** Makes everything applied so far durable. The log is then truncated. */
  flush(done: () => void): void;
}

/** What a state machine with files of its own needs to check them. */
export interface ReplicaInfo {
  /** A positive random number that identifies this node's directory. */
  readonly directory: number;
  /** False if the replica existed before this call of `createStateMachine`. */
  readonly isNew: boolean;
  /** The lowest `OwnStorage.appliedIndex` from which the log can bring the state up to date. */
  readonly neededIndex: number;
  /** The log begins with a snapshot, which is restored unless `appliedIndex` covers it. */
  readonly hasSnapshot: boolean;
  /** The log shows no other replica of the group. */
  readonly isAlone: boolean;
}

/** Carries frames between nodes. It decides who may connect: the library trusts every frame. */
export interface Transport {
  /**
   * Called once. The transport then passes each incoming frame to `receive`, and may reuse the
   * frame's memory when `receive` returns. The frame itself names its sender.
   */
  start(receive: (frame: Uint8Array) => void): void;
  /**
   * Sends `frame` to node `to` without blocking. The transport may keep `frame` without copying it.
   * It may lose, delay or reorder frames, but must not duplicate them.
   */
  send(to: bigint, frame: Uint8Array): void;
  /** The node is silent or no longer needed. The next `send` should use a new connection. */
  disconnect?(to: bigint): void;
  close(): void;
}

/** Timing and limits. All nodes should use the same timing. */
export interface Tuning {
  /** The interval of heartbeats. Default 100. */
  readonly tickMs: number;
  /** Ticks without a leader before an election, at least 3. Default 10. */
  readonly electionTicks: number;
  /** Ticks without activity before a group sleeps; Infinity for never. Default 10. */
  readonly sleepTicks: number;
  /** How long a proposal, read or leader transfer may take. Default 10,000. */
  readonly requestTimeoutMs: number;
  /**
   * The size of all groups' logs above which the longest is truncated. Default 32 MiB. The logs are
   * also held in memory, where an entry counts with its size plus 256 bytes. A group is truncated
   * at a quarter of this at the latest, and each truncation writes its snapshot. The log files take
   * about twice the size of the logs, plus two segments.
   */
  readonly logBytes: number;
  /** The size of a log file. Default 16 MiB. */
  readonly segmentBytes: number;
  /** Memory for this node's unanswered requests; more fail with `overloaded`. Default 64 MiB. */
  readonly pendingBytesMax: number;
}

export interface MultiRaftOptions<Machine extends StateMachine> extends Partial<Tuning> {
  /** This node, from 1 to 2^64 - 1. A node that has lost its directory needs a new id. */
  readonly id: bigint;
  /** The directory of the log and the snapshots. It is created if necessary, and locked. */
  readonly dir: string;
  readonly platform: {
    readonly clock: Clock;
    readonly disk: Disk;
    readonly random: Random;
    readonly logger?: Logger;
  };
  readonly transport: Transport;
  /** The scheduler of the process, if it has one. */
  readonly scheduler?: Scheduler;
  /** Called for each local replica: at the start, by `createGroup`, and when one moves here. */
  readonly createStateMachine: (group: number, info: ReplicaInfo) => Machine;
  /**
   * Deletes the files of a state machine with `storage`. Called when the removal of the local
   * replica is durable, and again at every start.
   */
  readonly deleteStorage?: (group: number) => void;
  /** The group's leader or replicas have changed, or the local replica was added or removed. */
  readonly onChange?: (group: number) => void;
  /**
   * The group's leader lacks entries that are committed here, because a majority was rolled back.
   * The local replica refuses its entries and snapshots. Called every few election timeouts.
   */
  readonly onFork?: (group: number) => void;
  /** Receives what another node passed to `send`. `message` may be kept. */
  readonly onMessage?: (from: bigint, message: Uint8Array) => void;
  /**
   * The node has stopped: its disk has failed, or it has lost state. By default, this throws.
   * Nodes that share a group remember each other's directories, and so notice an empty or wrong
   * one. An older copy is noticed if it lacks a replica that a move gave it, or if a leader
   * remembers what it had acknowledged.
   */
  readonly onFailure?: (error: Error) => void;
  /**
   * If true, a missing file or directory stops only the log, so that the state machines can still
   * be read. The receiver of `onFailure` must then close the node.
   */
  readonly survivesMissingFiles?: boolean;
}

/** The nodes that should be a group's voters. */
export interface Target {
  readonly nodes: readonly bigint[];
  /**
   * The group ignores a target with a lower epoch than its own. So a request that is delayed, or
   * comes from a node with old knowledge, cannot undo a later move. A plain list has epoch 0.
   */
  readonly epoch: number;
}

/** A group as the local replica knows it. All lists of nodes are in ascending order. */
export interface GroupStatus {
  /** The leader's node; null if none is known, or if the leader is among `lost`. */
  readonly leader: bigint | null;
  readonly term: number;
  readonly commit: number;
  readonly applied: number;
  /** During joint consensus, both the old and the new voters. */
  readonly voters: readonly bigint[];
  readonly learners: readonly bigint[];
  /** The nodes whose replicas wait for a snapshot. See `OwnStorage.isLost`. */
  readonly lost: readonly bigint[];
  /** The nodes of the last `setReplicas` or of `createGroup`. */
  readonly target: readonly bigint[];
  /** The epoch of `target`. */
  readonly epoch: number;
  /** True until the replicas are exactly `target`, and all are voters. */
  readonly isMoving: boolean;
  readonly isAsleep: boolean;
}

const MESSAGES = {
  "no-replica": "this node has no replica of the group; ask a node that has one",
  timeout: "the request timed out; check that a majority of the group's nodes can be reached",
  interrupted: "a snapshot replaced the log that would have told the result; read the state",
  overloaded: "too many requests are unanswered; retry later",
  superseded: "a later setReplicas has replaced this one",
  invalid: "invalid argument",
  stopped: "the node has stopped",
} as const;

/** The kinds of `MultiRaftError`. */
export type ErrorCode = keyof typeof MESSAGES;

/** Why a request failed. */
export class MultiRaftError extends Error {
  override readonly name = "MultiRaftError";
  readonly code: ErrorCode;
  /** If false, the request has had no effect and never will, so it is safe to repeat. */
  readonly mayHaveApplied: boolean;

  constructor(code: ErrorCode, mayHaveApplied = false, message: string = MESSAGES[code]) {
    super(message);
    this.code = code;
    this.mayHaveApplied = mayHaveApplied;
  }
}

/** Receives the outcome of a request, once. `result` is set if `error` is null. */
export type Done<Result = void> = (error: MultiRaftError | null, result?: Result) => void;
