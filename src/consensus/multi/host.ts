// The replicas of one node: opens, creates and removes them, routes packets to them and ticks them.

import { isMissingPath } from "../../platform/disk.ts";
import { assert } from "../../base/assert.ts";
import type { TimerHandle } from "../../platform/clock.ts";
import type { Logger } from "../../platform/logger.ts";
import { DISK_HUNG_MS, isStalled } from "../../platform/disk.ts";
import { Scheduler } from "../../platform/sched/scheduler.ts";
import { Message, MessageType } from "../../raft/message.ts";
import { EntryType, NONE } from "../../raft/types.ts";
import { type Context, Tags } from "./context.ts";
import { damaged, Directory, StateLostError } from "./files.ts";
import { type Base, FIRST_INDEX, FIRST_TERM, GroupLog } from "./log/group-log.ts";
import { Incarnations, UNKNOWN } from "./incarnations.ts";
import { NodeLinks } from "./links.ts";
import {
  FIRST_ADDED_ID,
  firstMembership,
  hasRemoved,
  type Membership,
  replicaOn,
} from "./membership.ts";
import { Kind, type Notice, type Packet, reversed, type Route } from "./packets.ts";
import { GroupReplica, type ReplicaEvents } from "./replica.ts";
import { SharedLog } from "./log/shared-log.ts";
import { SnapshotFiles } from "./log/snapshot-files.ts";
import { GroupSnapshotReceiver, GroupSnapshotSender } from "./snapshot-transfers.ts";
import { Truncation } from "./truncation.ts";
import type { MultiRaftOptions, StateMachine, Tuning } from "./types.ts";

const SILENT: Logger = { enabled: () => false, log: () => {}, with: () => SILENT };

/** Everything behind `MultiRaft`, which checks the arguments. */
export class Host implements ReplicaEvents {
  readonly context: Context;
  readonly replicas = new Map<number, GroupReplica>();
  isStopped = false;
  readonly #options: MultiRaftOptions<StateMachine>;
  readonly #sender: GroupSnapshotSender;
  readonly #receiver: GroupSnapshotReceiver;
  readonly #truncation: Truncation;
  /** The nodes that share a group with this one; null if that must be computed again. */
  #peers: Set<bigint> | null = null;
  #timer: TimerHandle = 0;
  #incarnation = UNKNOWN;
  /** Called when the node has stopped and its files are closed; null after that. */
  #stopWaiters: (() => void)[] | null = [];
  /** The callbacks of `whenDurable` that are pending. */
  readonly #durableWaiters = new Set<(isDurable: boolean) => void>();

  /** @throws DiskError, FormatError */
  constructor(options: MultiRaftOptions<StateMachine>, tuning: Tuning) {
    this.#options = options;
    const dir = new Directory(options.platform.disk, options.dir, (error) => this.#fail(error));
    try {
      this.context = this.#contextOf(dir, tuning);
      this.#sender = new GroupSnapshotSender(this.context);
      this.#receiver = new GroupSnapshotReceiver(this.context, (...args) => this.#install(...args));
      this.#truncation = new Truncation(this.context, this.replicas);
      for (const state of this.context.log.states()) {
        if (state instanceof GroupLog) this.#reopen(state);
        else options.deleteStorage?.(state.group);
      }
    } catch (error) {
      for (const replica of this.replicas.values()) replica.close("stopped");
      dir.abandon();
      throw error;
    }
    options.transport.start((frame) => this.context.links.receive(frame));
    this.#timer = this.context.clock.startTimer(tuning.tickMs, this.#tick);
  }

  /** See `ReplicaInfo.directory`. */
  get directory(): number {
    return this.#incarnation;
  }

  /** Does nothing if this node is not among `nodes`, or has or had a replica of the group. */
  create(group: number, nodes: readonly bigint[]): void {
    const { id, log, tuning } = this.context;
    if (!nodes.includes(id) || log.get(group) !== undefined) return;
    const membership = firstMembership(nodes);
    const base = { index: FIRST_INDEX, term: FIRST_TERM, membership, file: 0, flushedIndex: 0 };
    const replica = this.#add(group, replicaOn(membership, id), base);
    if (nodes[0] === id) replica.eagerTicks = tuning.electionTicks;
    replica.campaignIfEager();
  }

  /** Calls `done` later: when the group's records are durable, or when the node stops. */
  whenDurable(group: number, done: (isDurable: boolean) => void): void {
    const { clock, log } = this.context;
    const end = (isDurable: boolean): void => {
      if (this.#durableWaiters.delete(end)) clock.defer(() => done(isDurable));
    };
    this.#durableWaiters.add(end);
    log.whenDurable(group, () => end(true));
  }

  onChange({ group }: GroupReplica): void {
    this.#peers = null;
    this.#options.onChange?.(group);
  }

  onFork({ group }: GroupReplica): void {
    if (this.#options.onFork !== undefined) this.#options.onFork(group);
    else
      this.context.logger.log("error", "refusing a leader that lacks committed entries", { group });
  }

  onRemoved(replica: GroupReplica, membership: Membership): void {
    const { log, snapshots, logger, usage, clock } = this.context;
    const { group } = replica;
    this.replicas.delete(group);
    usage.replicas = this.replicas.size;
    replica.newest = membership;
    log.put({ group, replicaId: replica.id, membership });
    log.whenDurable(group, () => {
      snapshots.delete(replica.log.base.file);
      if (!this.replicas.has(group)) this.#options.deleteStorage?.(group);
    });
    logger.log("info", "removed a replica", { group });
    replica.close("no-replica");
    clock.defer(() => {
      if (!this.isStopped) this.onChange(replica);
    });
  }

  onSnapshotNeeded(replica: GroupReplica, to: bigint): void {
    this.#sender.add(replica, to);
  }

  onStateLost(proof: string): void {
    const { id, dir } = this.context;
    const remedy =
      "Give it the directory that it had. If that is lost, start a node with a new id, and move " +
      "this node's replicas to it.";
    this.#fail(
      new StateLostError(`node ${id} lacks its earlier state in ${dir.path}: ${proof}. ${remedy}`),
    );
  }

  stop(done: () => void): void {
    const { clock, scheduler, links, log, dir } = this.context;
    if (this.#stopWaiters === null) clock.defer(done);
    else this.#stopWaiters.push(done);
    if (this.isStopped) return;
    this.isStopped = true;
    clock.cancelTimer(this.#timer);
    links.close();
    for (const replica of this.replicas.values()) replica.close("stopped");
    this.replicas.clear();
    for (const end of this.#durableWaiters) end(false);
    scheduler.stop();
    this.#receiver.close();
    log.close();
    dir.close(() => {
      const waiters = this.#stopWaiters!;
      this.#stopWaiters = null;
      for (const waiter of waiters) waiter();
    });
  }

  #contextOf(dir: Directory, tuning: Tuning): Context {
    const { id, platform, transport } = this.#options;
    const { clock, random, logger = SILENT } = platform;
    const log = new SharedLog(dir, clock, tuning.segmentBytes);
    const files = log.states().map((state) => (state instanceof GroupLog ? state.base.file : 0));
    const incarnations = new Incarnations(dir, id, random);
    this.#incarnation = incarnations.of(id);
    const links = new NodeLinks({
      id,
      clock,
      random,
      logger,
      transport,
      electionTicks: tuning.electionTicks,
      incarnations,
      admits: (node, theirs, ours) => this.#admits(incarnations, node, theirs, ours),
      onPacket: (node, packet) => this.#receive(node, packet),
      onChange: (node, isUp) => {
        if (node === id) return;
        for (const replica of this.replicas.values()) replica.linkChanged(node, isUp);
      },
    });
    return {
      id,
      tuning,
      clock,
      random,
      logger,
      dir,
      log,
      links,
      scheduler: this.#options.scheduler?.scope() ?? new Scheduler(clock),
      snapshots: new SnapshotFiles(dir, new Set(files)),
      tags: new Tags(random),
      usage: { pendingBytes: 0, replicas: 0 },
    };
  }

  #reopen(log: GroupLog): void {
    const { id, dir } = this.context;
    const { base, group } = log;
    const owner = base.membership.nodes.get(log.replicaId);
    if (owner !== id) throw new Error(`${dir.path} belongs to node ${owner}, not to node ${id}`);
    const machine = this.#newMachine(log, false);
    const stored = machine.storage?.appliedIndex ?? 0;
    const isTooOld = stored < base.flushedIndex && machine.storage?.isLost !== true;
    if (isTooOld || stored > log.lastIndex()) {
      machine.close?.();
      const range = `the log covers ${base.index} to ${log.lastIndex()}`;
      throw damaged(dir.path, `the state of group ${group} is at index ${stored}, but ${range}`);
    }
    const replica = this.#open(log, machine, stored);
    replica.applier.load(base);
    while (replica.applier.restoreBlock());
    replica.campaignIfEager();
  }

  #add(group: number, replicaId: bigint, base: Base): GroupReplica {
    const lastId = this.context.log.get(group)?.replicaId ?? NONE;
    assert(replicaId > lastId, "host: the id of a replica is used again");
    const hardState = { term: base.term, vote: NONE, commit: base.index };
    const log = new GroupLog(group, replicaId, base, hardState);
    const replica = this.#open(log, this.#newMachine(log, true), 0);
    this.context.log.put(log);
    replica.loadWhenDurable();
    return replica;
  }

  #newMachine({ group, base, live }: GroupLog, isNew: boolean): StateMachine {
    return this.#options.createStateMachine(group, {
      directory: this.#incarnation,
      isNew,
      neededIndex: base.flushedIndex,
      hasSnapshot: base.file !== 0,
      isAlone:
        base.membership.nodes.size === 1 && live.every(({ type }) => type === EntryType.normal),
    });
  }

  #open(log: GroupLog, machine: StateMachine, storedIndex: number): GroupReplica {
    const replica = new GroupReplica({
      context: this.context,
      events: this,
      log,
      machine,
      storedIndex,
    });
    this.replicas.set(log.group, replica);
    this.context.usage.replicas = this.replicas.size;
    this.#peers = null;
    replica.schedule();
    return replica;
  }

  #currentPeers(): ReadonlySet<bigint> {
    if (this.#peers === null) {
      const replicas = [...this.replicas.values()];
      this.#peers = new Set(replicas.flatMap(({ membership }) => [...membership.nodes.values()]));
      this.#peers.delete(this.context.id);
    }
    return this.#peers;
  }

  /** Ignores a node that has another directory than before. Our frames then make it stop. */
  #admits(known: Incarnations, node: bigint, theirs: number, ours: number): boolean {
    if (known.of(node) !== UNKNOWN && known.of(node) !== theirs) return false;
    if (ours !== UNKNOWN && ours !== known.of(this.context.id)) {
      this.onStateLost(`node ${node} knows it with another directory`);
    } else if (known.of(node) !== theirs && this.#currentPeers().has(node)) {
      this.context.dir.runOrStop(() => known.remember(node, theirs));
    }
    return !this.isStopped;
  }

  readonly #tick = (): void => {
    const { clock, tuning, links, dir } = this.context;
    this.#timer = clock.startTimer(tuning.tickMs, this.#tick);
    // A leader with a hung disk applies nothing, but its heartbeats would prevent an election.
    links.isIsolated = dir.disk.operationAgeMs() >= DISK_HUNG_MS;
    links.tick(this.#currentPeers());
    for (const replica of this.replicas.values()) replica.tick();
    this.#sender.tick();
    this.#receiver.tick();
    if (!isStalled(dir.disk)) this.#truncation.run();
  };

  #receive(node: bigint, packet: Packet): void {
    const { group, from, to, body } = packet;
    if (body.kind === Kind.application) return this.#options.onMessage?.(node, body.data);
    if (body.kind === Kind.blockAck) return this.#sender.acknowledged(node, body);
    const older = this.replicas.get(group);
    // A node gets a new replica only after its old one was removed.
    if (older !== undefined && older.id < to) this.onRemoved(older, older.newest);
    const replica = this.replicas.get(group);
    const isStale = replica !== undefined && hasRemoved(replica.newest, from);
    if (body.kind === Kind.probe || (isStale && body.kind !== Kind.notice)) {
      const notice = replica?.notice() ?? this.#noticeOfTombstone(group);
      if (notice !== null) this.context.links.send(node, reversed(packet), notice);
      if (isStale) return;
    }
    if (body.kind === Kind.block) this.#receiver.receive(node, packet, body);
    else if (replica?.id === to) replica.receive(node, packet);
    else if (this.#isNew(packet)) this.#receiveWithoutReplica(node, packet);
  }

  /** Handles a packet for a replica of which this directory has no record. */
  #receiveWithoutReplica(node: bigint, packet: Packet): void {
    const { group, to, body } = packet;
    if (body.kind === Kind.invite) return this.#answerInvitation(node, packet, body.message);
    if (body.kind !== Kind.raft && body.kind !== Kind.sleep) return;
    // An added replica gets only invitations until it has acknowledged an entry. A replica of a new
    // group may still await `create`, unless a heartbeat commits what it has acknowledged.
    const { type, commit } = body.message;
    if (to >= FIRST_ADDED_ID || (type === MessageType.heartbeat && commit > 0)) {
      this.onStateLost(`it has had replica ${to} of group ${group}`);
    }
  }

  #noticeOfTombstone(group: number): Notice | null {
    const state = this.context.log.get(group);
    if (state === undefined || state instanceof GroupLog) return null;
    return { kind: Kind.notice, membership: state.membership, commit: 0, commitTerm: 0 };
  }

  #isNew({ group, to }: Route): boolean {
    return !this.replicas.has(group) && to > (this.context.log.get(group)?.replicaId ?? NONE);
  }

  /** Answers as a replica with an empty log would, so that the leader sends a snapshot. */
  #answerInvitation(node: bigint, route: Route, { type, from, term, index }: Message): void {
    if (type !== MessageType.app && type !== MessageType.heartbeat) return;
    const isAppend = type === MessageType.app;
    const message = new Message(isAppend ? MessageType.appResp : MessageType.heartbeatResp, from);
    message.term = term;
    message.index = index;
    message.reject = isAppend;
    this.context.links.send(node, reversed(route), { kind: Kind.raft, message });
  }

  #install(node: bigint, route: Route, term: number, base: Base): boolean {
    const { group, from, to } = route;
    const replica = this.replicas.get(group);
    if (replica?.id === to) {
      return replica.install(node, from, term, base) || this.#replaceLostState(replica, base);
    }
    // Only a learner may begin without state. A voter without state has forgotten its votes.
    if (!this.#isNew(route) || !base.membership.conf.learners.includes(to)) return false;
    if (this.context.dir.runOrStop(() => this.#add(group, to, base)) === undefined) return false;
    this.context.logger.log("info", "added a replica", { group, index: base.index });
    return true;
  }

  /**
   * Raft ignores a snapshot whose last entry is in the log, but a lost state needs it. The replica
   * opens again, as after a restart, with that snapshot as its base and with all later entries.
   */
  #replaceLostState(replica: GroupReplica, base: Base): boolean {
    const { log, applier, id } = replica;
    if (!applier.isLost) return false;
    // This passes the core's newest entries and hard state to the log.
    replica.step(0);
    const isCommitted = base.index <= log.hardState.commit && log.term(base.index) === base.term;
    if (replica.isClosed || !isCommitted || !base.membership.nodes.has(id)) return false;
    replica.rebase(base, "advance");
    log.trim(base.index);
    replica.close("interrupted");
    const reopened = this.#open(log, this.#newMachine(log, false), 0);
    reopened.loadWhenDurable();
    reopened.probe();
    return true;
  }

  #fail(error: Error): void {
    if (this.#options.survivesMissingFiles !== true || !isMissingPath(error)) this.stop(() => {});
    if (this.#options.onFailure === undefined) throw error;
    this.#options.onFailure(error);
  }
}
