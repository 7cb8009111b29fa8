import { ByteWriter } from "../../base/byte-writer.ts";
import { NONE } from "../../raft/types.ts";
import { Payload } from "./context.ts";
import { written } from "./encoding.ts";
import { Host } from "./host.ts";
import { ascending, isMoving, replicaOn, VOTERS_MAX, writeNodes } from "./membership.ts";
import { Kind } from "./packets.ts";
import type { GroupReplica } from "./replica.ts";
import {
  type Done,
  type ErrorCode,
  type GroupStatus,
  MultiRaftError,
  type MultiRaftOptions,
  PAYLOAD_BYTES_MAX,
  type StateMachine,
  type Target,
  type Tuning,
} from "./types.ts";

const MIB = 1024 * 1024;
/** The default size of a segment of the shared log. */
export const SEGMENT_BYTES = 16 * MIB;
/** With fewer ticks, a single late ping would make a node count as down. */
const ELECTION_TICKS_MIN = 3;

type ResultOf<Machine extends StateMachine> = ReturnType<Machine["apply"]>;

/**
 * One node with replicas of many Raft groups. Its requests return a promise, or call `done` if that
 * is given, never inside the call. They fail with a `MultiRaftError`.
 */
export class MultiRaft<Machine extends StateMachine = StateMachine> {
  readonly id: bigint;
  readonly #host: Host;

  /**
   * Opens the directory, and restores each group's state machine from its snapshot. Later commands
   * are applied afterwards: use `readIndex` to wait for them.
   * @throws Error if an option is invalid, or the directory is in use, damaged or not accessible.
   */
  constructor(options: MultiRaftOptions<Machine>) {
    if (!isNodeId(options.id)) throw invalid("id must be a bigint from 1 to 2^64 - 1");
    this.id = options.id;
    this.#host = new Host(options, tuningOf(options));
  }

  /** The memory of all groups' logs and of this node's unanswered requests, in bytes. */
  get memoryBytes(): number {
    const { log, usage } = this.#host.context;
    return log.liveBytes + usage.pendingBytes;
  }

  /**
   * The random id of this node's directory, as in `ReplicaInfo.directory`. Null if the directory
   * has never had a replica.
   */
  get usedDirectory(): number | null {
    return this.#host.context.log.states().length === 0 ? null : this.#host.directory;
  }

  /** The groups that have a replica on this node. */
  groups(): number[] {
    return [...this.#host.replicas.keys()];
  }

  /** The local state of a group. It may be stale; see `readIndex`. */
  stateMachine(group: number): Machine | undefined {
    return this.#host.replicas.get(group)?.machine as Machine | undefined;
  }

  /** The group as the local replica knows it; undefined if this node has no replica of it. */
  status(group: number): GroupStatus | undefined {
    return this.#host.replicas.get(group)?.status();
  }

  /** The term in which this node leads the group; 0 if it does not. It costs less than `status`. */
  leadingTerm(group: number): number {
    const replica = this.#host.replicas.get(group);
    return replica?.isLeader === true && !replica.applier.isLost ? replica.node.core.term : 0;
  }

  /**
   * Creates this node's replica of a new group, which can be used at once. Call it on each of
   * `nodes`, with the same nodes. The first of them tries to become the leader. It does nothing on
   * other nodes, or if this node has or had a replica, so it may be called at every start.
   */
  createGroup(group: number, nodes: readonly bigint[]): Promise<void>;
  createGroup(group: number, nodes: readonly bigint[], done: Done): void;
  createGroup(group: number, nodes: readonly bigint[], done?: Done): Promise<void> | void {
    return this.#request(done, (end) => {
      if (group !== group >>> 0) return invalid("a group's id must be an integer below 2^32");
      const error = checkNodes(nodes);
      if (error !== undefined) return error;
      this.#host.context.dir.runOrStop(() => this.#host.create(group, nodes));
      if (this.#host.isStopped) return new MultiRaftError("stopped");
      return this.#whenDurable(group, end);
    });
  }

  /**
   * Deletes this node's replica and its data, without asking the group. To remove a group, call it
   * on all its nodes; the group's id cannot be used again. A move needs no such call.
   */
  removeGroup(group: number): Promise<void>;
  removeGroup(group: number, done: Done): void;
  removeGroup(group: number, done?: Done): Promise<void> | void {
    return this.#request(done, (end) => {
      const replica = this.#host.replicas.get(group);
      if (replica !== undefined) {
        // The others may be asleep, and must notice if this was their leader.
        replica.probe();
        this.#host.onRemoved(replica, replica.newest);
      }
      return this.#whenDurable(group, end);
    });
  }

  /**
   * Replicates `command`, and gives the result of the local state machine's `apply`. The command is
   * copied, and applied at most once. Concurrent proposals may be applied in any order.
   */
  propose(group: number, command: Uint8Array): Promise<ResultOf<Machine>>;
  propose(group: number, command: Uint8Array, done: Done<ResultOf<Machine>>): void;
  propose(
    group: number,
    command: Uint8Array,
    done?: Done<ResultOf<Machine>>,
  ): Promise<ResultOf<Machine>> | void {
    return this.#requestOf(group, done, ({ requests }, end) => {
      if (command.length > PAYLOAD_BYTES_MAX) return invalid("a command may have at most 16 MiB");
      return requests.propose(Payload.command, command, end as Done<unknown>);
    });
  }

  /**
   * Waits until the local state machine has every command that was committed before this call.
   * Reading it is then linearizable. Gives the read index.
   */
  readIndex(group: number): Promise<number>;
  readIndex(group: number, done: Done<number>): void;
  readIndex(group: number, done?: Done<number>): Promise<number> | void {
    return this.#requestOf(group, done, ({ requests }, end) => requests.read(end));
  }

  /**
   * Moves, adds and removes replicas until exactly these nodes are the voters. Once the group has
   * committed this target, it pursues it through restarts and elections, and the request waits
   * without a timeout. A later call replaces the target; that also cancels a move.
   */
  setReplicas(group: number, to: readonly bigint[] | Target): Promise<void>;
  setReplicas(group: number, to: readonly bigint[] | Target, done: Done): void;
  setReplicas(group: number, to: readonly bigint[] | Target, done?: Done): Promise<void> | void {
    const { nodes, epoch } = "epoch" in to ? to : { nodes: to, epoch: 0 };
    return this.#requestOf(group, done, (replica, end) => {
      const error = checkNodes(nodes);
      if (error !== undefined) return error;
      if (!Number.isSafeInteger(epoch) || epoch < 0) return invalid("an epoch is a whole number");
      const target = ascending(nodes);
      const check = (): ErrorCode | null | undefined => {
        const { newest, membership, isClosed } = replica;
        if (String(newest.target) !== String(target)) return "superseded";
        // A replica is removed only after the new voters have taken over.
        const hasLeft = isClosed && !newest.nodes.has(replica.id) && !target.includes(this.id);
        return hasLeft || !isMoving(membership) ? null : undefined;
      };
      const out = new ByteWriter();
      writeNodes(out, target);
      out.varint(epoch);
      return replica.requests.propose(Payload.target, written(out), (failure) => {
        if (failure !== null) end(failure);
        else replica.requests.await({ done: end, deadlineMs: Infinity, check });
      });
    });
  }

  /** Makes the voter on node `to` the leader. */
  transferLeader(group: number, to: bigint): Promise<void>;
  transferLeader(group: number, to: bigint, done: Done): void;
  transferLeader(group: number, to: bigint, done?: Done): Promise<void> | void {
    return this.#requestOf(group, done, (replica, end) => {
      const { membership, requests, node } = replica;
      const id = replicaOn(membership, to);
      if (!membership.conf.voters.includes(id)) {
        return invalid(`node ${to} is not a voter of group ${group}; add it with setReplicas`);
      }
      const check = (): null | undefined => (node.core.lead === id ? null : undefined);
      const pursue = (): void => replica.transferTo(id);
      requests.await({ done: end, deadlineMs: requests.deadlineMs, check, pursue });
      return pursue();
    });
  }

  /** Continues to apply commands after `StateMachine.canApply` has returned false. */
  resume(group: number): void {
    const replica = this.#host.replicas.get(group);
    replica?.applier.resume();
    replica?.schedule();
  }

  /**
   * Sends the application's own message to `onMessage` of any node, in the frames that the groups
   * use. It may be lost. @throws MultiRaftError for an invalid node, or more than 16 MiB.
   */
  send(to: bigint, message: Uint8Array): void {
    if (!isNodeId(to)) throw invalid("a node's id must be a bigint from 1 to 2^64 - 1");
    if (message.length > PAYLOAD_BYTES_MAX) throw invalid("a message may have at most 16 MiB");
    const route = { group: 0, from: NONE, to: NONE };
    this.#host.context.links.send(to, route, { kind: Kind.application, data: message });
  }

  /** Stops the node and closes its transport. Unanswered requests fail with `stopped`. */
  close(): Promise<void>;
  close(done: Done): void;
  close(done?: Done): Promise<void> | void {
    if (done === undefined) return new Promise((resolve) => this.#host.stop(resolve));
    this.#host.stop(() => done(null));
  }

  #whenDurable(group: number, end: Done): void {
    this.#host.whenDurable(group, (isDurable) =>
      end(isDurable ? null : new MultiRaftError("stopped", true)),
    );
  }

  /** `start` returns an error if it refuses the request. */
  #request<T>(
    done: Done<T> | undefined,
    start: (end: Done<T>) => MultiRaftError | void,
  ): Promise<T> | void {
    if (done === undefined) {
      return new Promise<T>((resolve, reject) => {
        const end: Done<T> = (error, result) => (error === null ? resolve(result!) : reject(error));
        void this.#request(end, start);
      });
    }
    const error = this.#host.isStopped ? new MultiRaftError("stopped") : start(done);
    if (error !== undefined) this.#host.context.clock.defer(() => done(error));
  }

  #requestOf<T>(
    group: number,
    done: Done<T> | undefined,
    start: (replica: GroupReplica, end: Done<T>) => MultiRaftError | void,
  ): Promise<T> | void {
    return this.#request(done, (end) => {
      const { usage, tuning } = this.#host.context;
      const replica = this.#host.replicas.get(group);
      if (replica === undefined || replica.applier.isLost) return new MultiRaftError("no-replica");
      if (usage.pendingBytes >= tuning.pendingBytesMax) return new MultiRaftError("overloaded");
      replica.schedule();
      return start(replica, end);
    });
  }
}

function invalid(message: string): MultiRaftError {
  return new MultiRaftError("invalid", false, message);
}

function isNodeId(id: bigint): boolean {
  return typeof id === "bigint" && id > NONE && id < 2n ** 64n;
}

function checkNodes(nodes: readonly bigint[]): MultiRaftError | undefined {
  const { size } = new Set(nodes);
  if (size === nodes.length && size > 0 && size <= VOTERS_MAX && nodes.every(isNodeId)) return;
  return invalid(`give 1 to ${VOTERS_MAX} different nodes, as bigints from 1 to 2^64 - 1`);
}

function tuningOf(options: Partial<Tuning>): Tuning {
  const tuning = {
    tickMs: options.tickMs ?? 100,
    electionTicks: options.electionTicks ?? 10,
    sleepTicks: options.sleepTicks ?? 10,
    requestTimeoutMs: options.requestTimeoutMs ?? 10_000,
    logBytes: options.logBytes ?? 32 * MIB,
    segmentBytes: options.segmentBytes ?? SEGMENT_BYTES,
    pendingBytesMax: options.pendingBytesMax ?? 64 * MIB,
  };
  for (const [name, value] of Object.entries(tuning)) {
    if (!(value > 0)) throw invalid(`${name} must be a number above 0`);
  }
  if (!Number.isInteger(tuning.electionTicks) || tuning.electionTicks < ELECTION_TICKS_MIN) {
    throw invalid(`electionTicks must be an integer of at least ${ELECTION_TICKS_MIN}`);
  }
  return tuning;
}
