// One group on this node: the Ready loop around a RawNode, and sleeping.
//
// A sleeping replica is one that is not ticked. That is only a pause of its clock, so safety never
// depends on it. It wakes on any request or packet, and whenever a link to one of its peers fails,
// returns or loses a frame. A leader also wakes when it applies a change of the membership.

import { assert } from "../../base/assert.ts";
import type { StepOutcome, Task } from "../../platform/sched/scheduler.ts";
import { Message, MessageType } from "../../raft/message.ts";
import type { Ready } from "../../raft/output/ready.ts";
import type { RawNode } from "../../raft/raw-node.ts";
import { type Entry, NONE, StateType } from "../../raft/types.ts";
import { needsDurability } from "../group/durable-log.ts";
import { newRawNode } from "../raft-variants.ts";
import { GroupApplier } from "./applier.ts";
import { type Context, serialOf } from "./context.ts";
import { ForkedLeader } from "./forked-leader.ts";
import { type Base, FIRST_TERM, type GroupLog, snapshotAt } from "./log/group-log.ts";
import { continueMove, isQuiet, replicatedIndex } from "./leader.ts";
import { LostStates } from "./lost-states.ts";
import { ascending, hasRemoved, isMoving, type Membership } from "./membership.ts";
import { type Body, Kind, type Notice, type Packet } from "./packets.ts";
import { IN_FLIGHT_BYTES_MAX, MESSAGE_BYTES, GroupRequests } from "./requests.ts";
import type { ErrorCode, GroupStatus, StateMachine } from "./types.ts";

/** Appends in flight to one follower. Each holds the proposals of one event-loop iteration. */
const IN_FLIGHT_MESSAGES_MAX = 64;
/** Above this multiple of `logBytes`, groups with more than their share accept no entries. */
const LOG_FULL_FACTOR = 2;

/** What a replica asks of its node. */
export interface ReplicaEvents {
  onChange(replica: GroupReplica): void;
  onFork(replica: GroupReplica): void;
  onRemoved(replica: GroupReplica, membership: Membership): void;
  onSnapshotNeeded(replica: GroupReplica, to: bigint): void;
  /** This node has less state than a peer remembers of it, and must stop. */
  onStateLost(proof: string): void;
}

export interface ReplicaOptions {
  readonly context: Context;
  readonly events: ReplicaEvents;
  readonly log: GroupLog;
  readonly machine: StateMachine;
  /** See `OwnStorage.appliedIndex`. */
  readonly storedIndex: number;
}

/** A replica. It does its work as a task of the scheduler. */
export class GroupReplica implements Task {
  readonly group: number;
  readonly id: bigint;
  readonly log: GroupLog;
  readonly machine: StateMachine;
  readonly node: RawNode;
  readonly requests: GroupRequests;
  readonly applier: GroupApplier;
  readonly lost: LostStates;
  /** The newest membership known, which may come from a peer and not be applied yet. */
  newest: Membership;
  /** Campaigns without waiting for a timeout, while the group has never had an election. */
  eagerTicks = 0;
  isClosed = false;
  readonly #context: Context;
  readonly #events: ReplicaEvents;
  readonly #forkedLeader = new ForkedLeader(() => this.#events.onFork(this));
  /** The node of each replica: members, and senders that a later membership has added. */
  #nodes: Map<bigint, bigint>;
  /** The snapshot that the core has just accepted. */
  #incoming: Base | null = null;
  #isAsleep = false;
  #hasChanged = true;
  /** At the leader: ticks since the last request. Elsewhere: since the leader's last message. */
  #idleTicks = 0;
  #recentCommit = Infinity;

  constructor({ context, events, log, machine, storedIndex }: ReplicaOptions) {
    this.#context = context;
    this.#events = events;
    this.group = log.group;
    this.id = log.replicaId;
    this.log = log;
    this.machine = machine;
    this.lost = new LostStates(this, context.tuning.electionTicks);
    this.newest = log.base.membership;
    this.#nodes = new Map(this.newest.nodes);
    // The commit index is written only along with other changes, so it may be behind.
    log.hardState = { ...log.hardState, commit: Math.max(log.hardState.commit, storedIndex) };
    const node = (this.node = newRawNode("multiRaft", {
      id: this.id,
      storage: log,
      random: (bound) => context.random.uint32() % bound,
      electionTicks: context.tuning.electionTicks,
      bytesPerMessageMax: MESSAGE_BYTES,
      uncommittedBytesMax: IN_FLIGHT_BYTES_MAX,
      inflightMessagesMax: IN_FLIGHT_MESSAGES_MAX,
      inflightBytesMax: IN_FLIGHT_BYTES_MAX,
    }));
    const requests = (this.requests = new GroupRequests(context));
    const onMembership = (before: Membership): void => this.#membershipChanged(before);
    const { base } = log;
    this.applier = new GroupApplier({
      context,
      node,
      machine,
      requests,
      base,
      storedIndex,
      onMembership,
    });
    log.current = () => this.applier.position();
  }

  get isLeader(): boolean {
    return this.node.core.state === StateType.leader;
  }

  get membership(): Membership {
    return this.applier.membership;
  }

  nodeOf(id: bigint): bigint | undefined {
    return this.#nodes.get(id);
  }

  readonly isUp = (id: bigint): boolean => this.#context.links.isUp(this.nodeOf(id) ?? NONE);

  status(): GroupStatus {
    const { lead, term, log } = this.node.core;
    const { conf, nodes, target, epoch } = this.membership;
    const nodesOf = (ids: Iterable<bigint>): bigint[] =>
      ascending(Array.from(ids, (id) => nodes.get(id)!));
    return {
      leader: this.lost.has(lead) ? null : (this.nodeOf(lead) ?? null),
      term,
      commit: log.committed,
      applied: this.applier.applied,
      voters: nodesOf(new Set([...conf.voters, ...conf.votersOutgoing])),
      learners: nodesOf(conf.learners),
      lost: nodesOf([...nodes.keys()].filter((id) => this.lost.has(id))),
      target,
      epoch,
      isMoving: isMoving(this.membership),
      isAsleep: this.#isAsleep,
    };
  }

  notice(): Notice {
    const { log } = this.node.core;
    const { committed: commit } = log;
    return { kind: Kind.notice, membership: this.newest, commit, commitTerm: log.term(commit) };
  }

  schedule(): void {
    if (!this.isClosed) this.#context.scheduler.add(this, "apply");
  }

  step(deadlineMs: number): StepOutcome {
    const { node, applier, requests } = this;
    this.#sendRequests();
    if (node.hasReady()) this.#handle(node.ready());
    applier.run(deadlineMs);
    if (!this.isClosed) requests.settle(applier.applied);
    if (this.#hasChanged && !this.isClosed) {
      this.#hasChanged = false;
      this.#events.onChange(this);
    }
    if (this.isClosed) return "done";
    // Applying may have taken proposals back, or made room for more.
    this.#sendRequests();
    return node.hasReady() || applier.hasWork ? "again" : "done";
  }

  tick(): void {
    this.lost.tick();
    if (this.#isAsleep && this.requests.isEmpty) return;
    this.requests.tick();
    this.schedule();
    if (this.#isAsleep) return;
    this.#idleTicks += 1;
    if (this.isLeader) this.#tickLeader();
    else this.#tickFollower();
  }

  /** Drops the part of the log's tail that no follower needs. */
  trimLog(): void {
    this.log.trim(this.isLeader ? replicatedIndex(this.node, this.isUp) : Infinity);
  }

  send(to: bigint, body: Body, node = this.nodeOf(to)): void {
    if (node === undefined) return;
    this.#context.links.send(node, { group: this.group, from: this.id, to }, body);
  }

  /** The link to `node` has failed or lost a frame, or it is back. */
  linkChanged(node: bigint, isUp: boolean): void {
    if (![...this.#nodes.values()].includes(node)) return;
    this.#wake();
    const { core } = this.node;
    if (isUp || this.nodeOf(core.lead) !== node) return;
    // The leader has been silent for an election timeout, which a sleeper has not counted.
    while (core.electionElapsed < this.#context.tuning.electionTicks - 1) this.node.tick();
  }

  transferTo(transferee: bigint): void {
    const { lead } = this.node.core;
    if (!this.isLeader) return this.send(lead, { kind: Kind.transfer, transferee });
    // A transfer stops proposals for up to an election timeout, so it must be likely to succeed.
    if (!this.lost.isUsable(transferee)) return;
    this.#wake();
    const { tracker, log } = this.node.core;
    const match = tracker.progress(transferee)?.match ?? 0;
    if (match >= Math.min(this.#recentCommit, log.committed)) this.node.transferLeader(transferee);
  }

  receive(node: bigint, { from, body }: Packet): void {
    if (!this.#nodes.has(from)) this.#nodes.set(from, node);
    this.schedule();
    switch (body.kind) {
      case Kind.raft:
      case Kind.invite:
        return this.#receiveMessage(body.message);
      case Kind.sleep: {
        this.#receiveMessage(body.message);
        const { lead, term } = this.node.core;
        this.#isAsleep = lead === from && term === body.message.term;
        return;
      }
      case Kind.refusal:
        return this.requests.refused(body.term, body.ids);
      case Kind.probe:
        return this.#wake();
      case Kind.lost:
        this.lost.add(from);
        if (this.isLeader) this.#events.onSnapshotNeeded(this, from);
        return;
      case Kind.notice:
        return this.#receiveNotice(body);
      case Kind.transfer:
        if (this.isLeader) this.transferTo(body.transferee);
        return;
      default:
    }
  }

  /** Offers the core a snapshot that is on the disk. Returns false if it is not needed. */
  install(node: bigint, from: bigint, term: number, base: Base): boolean {
    if (term === this.#forkedLeader.term) return false;
    const message = new Message(MessageType.snap, this.id);
    message.from = from;
    message.term = term;
    message.snapshot = snapshotAt(base);
    this.receive(node, {
      group: this.group,
      from,
      to: this.id,
      body: { kind: Kind.raft, message },
    });
    if (this.node.core.log.unstable.snapshot !== message.snapshot) return false;
    // At once, because no queued entry may be applied on top of the snapshot's configuration.
    this.#incoming = base;
    this.#handle(this.node.ready());
    return true;
  }

  /** Makes `base` the beginning of the durable log, and deletes the snapshot before it. */
  rebase(base: Base, change: "advance" | "reset"): void {
    const { log, snapshots } = this.#context;
    const { file } = this.log.base;
    assert(file === 0 || file !== base.file, "replica: the snapshot to delete is still needed");
    this.log[change](base);
    log.put(this.log);
    log.whenDurable(this.group, () => snapshots.delete(file));
  }

  /** Restores the base snapshot once the log names it: own storage must not be ahead of the log. */
  loadWhenDurable(): void {
    const { base } = this.log;
    this.#context.log.whenDurable(this.group, () => {
      this.applier.load(base);
      this.schedule();
    });
  }

  close(code: ErrorCode): void {
    this.isClosed = true;
    this.#context.scheduler.drop(this);
    this.requests.close(code);
    this.applier.close();
    this.log.trim(Infinity);
  }

  /** Asks the other replicas what they know. This also wakes them. */
  probe(): void {
    for (const [id, node] of this.newest.nodes) {
      if (id !== this.id) this.send(id, { kind: Kind.probe }, node);
    }
  }

  #wake(): void {
    const { lead } = this.node.core;
    if (this.isLeader) this.#idleTicks = 0;
    // Without the leader's heartbeats this follower would start an election.
    else if (this.#isAsleep) this.send(lead, { kind: Kind.probe });
    this.#isAsleep = false;
  }

  #tickLeader(): void {
    const { node, membership } = this;
    const { term, log, tracker } = node.core;
    if (isMoving(membership)) {
      continueMove(node, membership, this.lost.isUsable, this.#recentCommit);
    } else if (this.#idleTicks >= this.#context.tuning.sleepTicks && isQuiet(node, this.isUp)) {
      this.#isAsleep = true;
      for (const { id, match } of tracker.peers) {
        if (id === this.id || match !== log.committed) continue;
        const message = new Message(MessageType.heartbeat, id);
        message.term = term;
        message.commit = match;
        this.send(id, { kind: Kind.sleep, message });
      }
      return;
    }
    this.#recentCommit = log.committed;
    node.tick();
  }

  #tickFollower(): void {
    const { node } = this;
    node.tick();
    if (this.#idleTicks % this.#context.tuning.electionTicks === 0) {
      // A learner never campaigns, and would name a dead leader for ever.
      if (node.core.isLearner) node.forgetLeader();
      this.probe();
    }
    this.campaignIfEager();
  }

  /** A sole voter need not wait for a timeout, and neither does the first node of a new group. */
  campaignIfEager(): void {
    const { term, state, tracker } = this.node.core;
    const isFirst = this.eagerTicks-- > 0 && term === FIRST_TERM;
    const isAlone = state === StateType.follower && tracker.decidesAlone(this.id);
    if (isFirst || isAlone) this.node.campaign();
  }

  #receiveMessage(message: Message): void {
    const { node } = this;
    const { type, term, from } = message;
    if (type === MessageType.prop) return this.#receiveProposals(message);
    if (type === MessageType.app && this.#forkedLeader.hasSent(node, message)) return;
    if (!this.#accepts(message)) return;
    node.step(message);
    const isResponse = type === MessageType.heartbeatResp || type === MessageType.appResp;
    if (isResponse && this.isLeader) return;
    if (from === node.core.lead && term === node.core.term && type !== MessageType.preVote) {
      this.#isAsleep = false;
      this.#idleTicks = 0;
    } else {
      this.#wake();
    }
  }

  #accepts({ type, entries, commit }: Message): boolean {
    switch (type) {
      case MessageType.app:
        return entries.length === 0 || !this.#isLogFull();
      case MessageType.heartbeat:
        // A heartbeat commits only entries that this replica has acknowledged.
        if (commit <= this.node.core.log.lastIndex()) return true;
        this.#events.onStateLost(`it has acknowledged entry ${commit} of group ${this.group}`);
        return false;
      case MessageType.readIndex:
        // Forwarding it again would change its sender. The sender repeats it.
        return this.isLeader;
      default:
        return true;
    }
  }

  #receiveProposals({ from, term, entries: all }: Message): void {
    const entries = all.filter((entry) => this.applier.accepts(entry));
    if (entries.length === 0) return;
    if (this.isLeader && term === this.node.core.term && this.#append(entries)) return;
    this.send(from, { kind: Kind.refusal, term, ids: entries.map(({ data }) => serialOf(data)) });
  }

  #receiveNotice({ membership, commit, commitTerm }: Notice): void {
    if (hasRemoved(membership, this.id)) return this.#events.onRemoved(this, membership);
    if (membership.version > this.newest.version) this.newest = membership;
    // A configuration counts once it is applied. Without this, a replica that knows of its demotion
    // could hold the longest log, while the others need its vote because they do not know.
    this.node.reportCommitted(commit, commitTerm);
  }

  /** A group that has nothing to truncate is never full: it could not make progress. */
  #isLogFull(): boolean {
    const { log, tuning, usage } = this.#context;
    return (
      log.liveBytes > LOG_FULL_FACTOR * tuning.logBytes &&
      this.log.bytes > tuning.logBytes / usage.replicas &&
      this.node.core.log.committed > this.log.base.index
    );
  }

  #append(entries: readonly Entry[]): boolean {
    this.#wake();
    return !this.#isLogFull() && this.node.proposeAll(entries) === null;
  }

  #sendRequests(): void {
    const { lead, term } = this.node.core;
    if (lead === NONE || this.requests.isEmpty) return;
    this.requests.sendProposals(term, (entries) => {
      if (this.isLeader) return this.#append(entries);
      const message = new Message(MessageType.prop, lead);
      message.term = term;
      message.entries = entries;
      this.send(lead, { kind: Kind.raft, message });
      return true;
    });
    const round = this.requests.takeRound();
    if (round === null) return;
    if (this.isLeader) this.#wake();
    this.node.readIndex(round);
  }

  #handle(ready: Ready): void {
    if (ready.softState !== null) {
      this.#hasChanged = true;
      this.#recentCommit = Infinity;
      if (this.isLeader) this.#idleTicks = 0;
      this.requests.leaderChanged();
    }
    for (const { context, index } of ready.readStates) this.requests.confirmed(context, index);
    this.#persist(ready);
    for (const message of ready.messages) {
      if (message.type === MessageType.storageAppend) this.#whenDurable(message.responses);
      else if (message.type === MessageType.storageApply) this.applier.push(message.entries);
      else if (message.type === MessageType.snap) this.#events.onSnapshotNeeded(this, message.to);
      // A candidate that could lead before its term is durable could lead that term twice.
      else if (message.type === MessageType.vote) this.#whenDurable([message]);
      else {
        assert(!needsDurability(message), "replica: a promise leaves before it is durable");
        this.#deliver(message);
      }
    }
  }

  #persist({ hardState, snapshot, entries, mustSync }: Ready): void {
    if (hardState !== null) this.log.hardState = hardState;
    if (snapshot !== null) {
      const base = this.#incoming!;
      this.applier.expect(base);
      this.rebase(base, "reset");
      this.loadWhenDurable();
    }
    if (mustSync) this.#context.log.append(this.log, entries);
  }

  #whenDurable(messages: readonly Message[]): void {
    if (messages.length === 0) return;
    this.#context.log.whenDurable(this.group, () => {
      if (this.isClosed) return;
      for (const message of messages) this.#deliver(message);
      this.schedule();
    });
  }

  #deliver(message: Message): void {
    if (message.to === this.id) return void this.node.step(message);
    const peer = this.node.core.tracker.progress(message.to);
    // The role does not matter: this replica may have stepped down since it made the message.
    const mayBeNew = peer === undefined || (peer.isLearner && peer.match === 0);
    this.send(message.to, { kind: mayBeNew ? Kind.invite : Kind.raft, message });
  }

  #membershipChanged(before: Membership): void {
    const { membership } = this;
    const { lead } = this.node.core;
    if (membership.version > this.newest.version) this.newest = membership;
    if (hasRemoved(membership, this.id)) return this.#events.onRemoved(this, this.newest);
    if (this.isLeader) {
      // A leader can fall asleep before it has applied a new target, and only its ticks run a move.
      if (this.#isAsleep) this.#wake();
      for (const id of before.nodes.keys()) {
        if (!membership.nodes.has(id)) this.send(id, this.notice());
      }
    }
    const leaderNode = this.nodeOf(lead);
    this.#nodes = new Map(membership.nodes);
    if (leaderNode !== undefined) this.#nodes.set(lead, leaderNode);
    this.#hasChanged = true;
  }
}
