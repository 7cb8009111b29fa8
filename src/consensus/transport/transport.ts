import { assert } from "../../base/assert.ts";
import type { ProcessPlatform } from "../../platform/sched/resources.ts";
import { isLocalMessage, type Message, MessageType } from "../../raft/message.ts";
import type { Identity } from "./identity.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { Peer, type StreamChange } from "./peer.ts";
import { type PeerMetrics, registerPeerMetrics, type Traffic } from "./peer-metrics.ts";
import type { OutgoingSnapshot } from "./snapshot-post.ts";
import type { StreamKind } from "./stream-dialer.ts";
import type { Writes } from "../../platform/sched/transfer-throttle.ts";
import type { MemoryAccount } from "../../platform/sched/memory-budget.ts";

/** The limit for remotes: senders that are not known as members yet. A cluster has few. */
const REMOTES_MAX = 16;
/** The queues of all learners together may hold as much as those of this many voters. */
const LEARNER_QUEUES = 2;

/** Another member of the cluster. */
export interface PeerMember {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
  readonly isLearner?: boolean;
}

/** The parts of the process that the transport uses. */
export type TransportPlatform = Pick<
  ProcessPlatform,
  "clock" | "network" | "logger" | "metrics" | "scheduler" | "memory"
>;

/** The Raft group whose messages the transport carries. */
export interface TransportGroup {
  readonly identity: Identity;
  /** --raft-read-timeout. Default: 5 s. */
  readonly readTimeoutMs?: number;
  /** --raft-write-timeout. Default: 5 s. */
  readonly writeTimeoutMs?: number;
  /** The enabled features. Peers that do not announce all of them are refused. Default: none. */
  readonly features?: () => readonly string[];
  /** Records the HISTORY_FIELD of peer `id`, and returns whether to serve it. Default: always. */
  readonly handshake?: (id: bigint, history: string) => boolean;
  /** A message for this member. `supportsFailover`: its connection has a FAILOVER_FIELD. */
  readonly onMessage: (message: Message, supportsFailover: boolean) => void;
  /** The streams to or from member `id` have changed. */
  readonly onStreams?: (id: bigint, change: StreamChange) => void;
  /** A message to member `id` was lost. */
  readonly onUnreachable: (id: bigint) => void;
  /** The transfer of a Raft snapshot to `id` has ended. */
  readonly onSnapshotDone: (id: bigint, isDelivered: boolean) => void;
  /** Opens a Raft snapshot of the applied state; null while an entry is half applied. */
  readonly openSnapshot: () => OutgoingSnapshot | null;
  /** The progress of local writes, by which snapshot transfers are throttled. */
  readonly writes: () => Writes;
  /** Peer `teller` reports that this member was removed from the cluster. */
  readonly onRemoved: (teller: bigint) => void;
}

/**
 * Exchanges Raft messages with the other members, in etcd's peer protocol. The process owns it, and
 * each replica in succession uses it from `start` to `stop`.
 */
export class Transport {
  readonly #platform: TransportPlatform;
  readonly #memory: MemoryAccount;
  readonly #metrics: PeerMetrics;
  readonly #peers = new Map<bigint, Peer>();
  /** The ids of peers that are not in the local membership. */
  readonly #remotes = new Set<bigint>();
  #learners: readonly Peer[] = [];
  /** The limit of a stream's send queue. */
  readonly #queuedBytesMax: number;
  #group: TransportGroup | null = null;

  constructor(platform: TransportPlatform) {
    this.#platform = platform;
    this.#memory = platform.memory.account("peerQueues");
    this.#queuedBytesMax = platform.memory.peerQueueBytesMax;
    this.#metrics = registerPeerMetrics(platform.metrics);
  }

  /** Carries the messages of `group` until `stop`. Nothing is dialled before `setMembers`. */
  start(group: TransportGroup): void {
    assert(this.#group === null, "transport: started twice");
    this.#group = group;
  }

  /** The identity of the local member. Valid only between `start` and `stop`. */
  get identity(): Identity {
    return this.#group!.identity;
  }

  /** Connects to these members, except the local one, and disconnects from former members. */
  setMembers(members: readonly PeerMember[]): void {
    const ids = new Set(members.map(({ id }) => id));
    for (const [id, peer] of this.#peers) {
      if (ids.has(id) || this.#remotes.has(id)) continue;
      peer.stop();
      this.#peers.delete(id);
    }
    for (const { id, peerUrls, isLearner = false } of members) {
      if (id === this.identity.memberId || peerUrls.length === 0) continue;
      this.#remotes.delete(id);
      this.#setPeer(id, peerUrls);
      const peer = this.#peers.get(id)!;
      peer.isLearner = isLearner;
      peer.monitor(this.#metrics(this.identity.memberId, id));
    }
    this.#learners = [...this.#peers.values()].filter(({ isLearner }) => isLearner);
  }

  /** Adds a sender that is not in the local membership yet, so that replies can reach it. */
  addRemote(id: bigint, peerUrls: readonly string[]): void {
    if (this.#peers.has(id) || this.#remotes.size >= REMOTES_MAX) return;
    if (peerUrls.length === 0 || id === this.identity.memberId) return;
    this.#remotes.add(id);
    this.#setPeer(id, peerUrls);
  }

  /** Sends messages. If a queue is full, drops the message and reports the peer as unreachable. */
  send(messages: readonly Message[]): void {
    for (const message of messages) this.#peers.get(message.to)?.send(message);
    // Voters first, because a commit waits for them, and each write to a socket takes time.
    for (const peer of this.#peers.values()) if (!peer.isLearner) peer.flush();
    for (const peer of this.#learners) peer.flush();
  }

  /**
   * Learners share one limit, so that many frozen ones cannot fill this member's memory. A learner
   * that stays within its equal part of that limit never loses a message to the others.
   */
  readonly #hasRoom = (peer: Peer, queuedBytes: number): boolean => {
    if (queuedBytes > this.#queuedBytesMax) return false;
    const sharedBytesMax = LEARNER_QUEUES * this.#queuedBytesMax;
    if (!peer.isLearner || queuedBytes * this.#learners.length <= sharedBytesMax) return true;
    return queuedBytesOf(this.#learners) <= sharedBytesMax;
  };

  /** Aborts snapshot transfers after a loss of leadership: the followers would refuse them. */
  stopSnapshots(): void {
    for (const peer of this.#peers.values()) peer.stopSnapshot();
  }

  /** Passes a peer's message to the Raft group, unless it is malformed or misdirected. */
  receive(message: Message, supportsFailover = false): void {
    if (this.#group === null || !isWellFormed(message)) return;
    if (message.to === this.identity.memberId) this.#group.onMessage(message, supportsFailover);
  }

  /** See `TransportGroup.handshake`. */
  handshake(id: bigint, history: string): boolean {
    return this.#group?.handshake?.(id, history) ?? true;
  }

  /** The receive metrics of `id`; undefined unless it is a member. */
  trafficFrom(id: bigint): Traffic | undefined {
    return this.#peers.get(id)?.series?.received;
  }

  /** Peer `id` dialled one of its streams. False when it is not known. */
  attach(id: bigint, kind: StreamKind, open: () => ChunkedBody, supportsFailover = false): boolean {
    const peer = this.#peers.get(id);
    if (peer === undefined || this.#remotes.has(id)) return false;
    peer.attach(kind, open(), supportsFailover);
    return true;
  }

  /** The pool in which the probes keep a connection to member `id` open. */
  poolOf(id: bigint): Peer["pool"] {
    return this.#peers.get(id)?.pool;
  }

  /** Logs that `id` has asked this member for a stream of `wantedId`, if `id` is a member. */
  noteMisdirected(id: bigint, wantedId: bigint): void {
    if (!this.#remotes.has(id)) this.#peers.get(id)?.log.misdirected(wantedId.toString(16));
  }

  /** Records the priority that peer `id` announced with a stream; null if it announced none. */
  setLeaderPriority(id: bigint, priority: number | null): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) peer.leaderPriority = priority;
  }

  /** Records the release that peer `id` announced with a stream. */
  setServerVersion(id: bigint, text = ""): void {
    const peer = this.#peers.get(id);
    if (peer !== undefined) peer.serverVersion = /^\d{1,3}\.\d{1,3}\.\d{1,3}/u.exec(text)?.[0];
  }

  /** The release of peer `id`, if it ran etcd when it last dialled a stream. */
  etcdVersionOf(id: bigint): string | undefined {
    const peer = this.#peers.get(id);
    return peer?.leaderPriority === null ? peer.serverVersion : undefined;
  }

  /** The --leader-priority of peer `id`. Null for etcd; undefined until it has dialled a stream. */
  leaderPriorityOf(id: bigint): number | null | undefined {
    return this.#peers.get(id)?.leaderPriority;
  }

  /** The connection of a stream is gone. */
  detach(id: bigint, stream: ChunkedBody): void {
    this.#peers.get(id)?.detach(stream);
  }

  /** True if a peer ran etcd when it last dialled a stream. Only Skein announces a priority. */
  hasEtcdPeer(): boolean {
    return [...this.#peers.values()].some(({ leaderPriority }) => leaderPriority === null);
  }

  /** False when a message to member `id` would most likely be lost. */
  canReach(id: bigint): boolean {
    return this.#peers.get(id)?.canReach ?? false;
  }

  /**
   * The queued bytes ahead of a new proposal to member `id`, or 0 if that member is unknown. See
   * `Peer.bytesBeforeProposal`.
   */
  queuedBytes(id: bigint): number {
    return this.#peers.get(id)?.bytesBeforeProposal ?? 0;
  }

  /** When member `id` became reachable, in monotonic ms; null while it is unreachable. */
  activeSinceMs(id: bigint): number | null {
    return this.#peers.get(id)?.activeSinceMs ?? null;
  }

  /** True while a Raft snapshot is on its way to member `id`. */
  isSendingSnapshot(id: bigint): boolean {
    return this.#peers.get(id)?.isSendingSnapshot === true;
  }

  /** See `Peer.failure`; empty for an unknown `id`. */
  failureOf(id: bigint): string {
    return this.#peers.get(id)?.failure ?? "";
  }

  /** Call once per tick: reports the size of the send queues to the memory budget. */
  tick(): void {
    this.#memory.set(queuedBytesOf(this.#peers.values()));
  }

  /** Disconnects from all peers. `start` may be called again. */
  stop(): void {
    this.#group = null;
    this.#remotes.clear();
    for (const peer of this.#peers.values()) peer.stop();
    this.#peers.clear();
    this.#learners = [];
    this.#memory.set(0);
  }

  #setPeer(id: bigint, urls: readonly string[]): void {
    const present = this.#peers.get(id);
    if (present !== undefined) {
      present.urls.replace(urls);
      return;
    }
    const { logger } = this.#platform;
    const group = this.#group!;
    const { onUnreachable, onRemoved, onSnapshotDone } = group;
    const events = {
      onMessage: (message: Message, supportsFailover: boolean) =>
        this.receive(message, supportsFailover),
      onStreams: (peerId: bigint, change: StreamChange) => group.onStreams?.(peerId, change),
      onUnreachable,
      onRemoved,
      onSnapshotDone,
      onActive: (peerId: bigint, isActive: boolean, reason: string) => {
        const fields = { "peer-id": peerId.toString(16), ...(reason === "" ? {} : { reason }) };
        if (isActive) logger.log("info", "peer became active", fields);
        else logger.log("warn", "peer became inactive", fields);
      },
    };
    this.#peers.set(
      id,
      new Peer({
        clock: this.#platform.clock,
        network: this.#platform.network,
        logger,
        scheduler: this.#platform.scheduler,
        identity: group.identity,
        readTimeoutMs: group.readTimeoutMs,
        writeTimeoutMs: group.writeTimeoutMs,
        features: group.features,
        openSnapshot: group.openSnapshot,
        writes: group.writes,
        id,
        urls,
        events,
        hasRoom: this.#hasRoom,
      }),
    );
  }
}

function queuedBytesOf(peers: Iterable<Peer>): number {
  let bytes = 0;
  for (const peer of peers) bytes += peer.queuedBytes + peer.queuedAppendBytes;
  return bytes;
}

/**
 * Filters out messages that no correct member sends. They would fail assertions in the Raft core.
 */
function isWellFormed({ type, term, index, entries }: Message): boolean {
  if (type > MessageType.forgetLeader || isLocalMessage(type)) return false;
  switch (type) {
    case MessageType.forgetLeader:
    // Snapshots come with a database, through `SnapshotReceiver`.
    case MessageType.snap:
      return false;
    // Only a numbered batch has a term. It may be empty when it is sent again.
    case MessageType.prop:
      return term === 0 ? entries.length > 0 : index > 0;
    case MessageType.readIndex:
      return term === 0 && entries.length > 0;
    case MessageType.app:
      return term !== 0 && entries.every((entry, at) => entry.index === index + 1 + at);
    default:
      return term !== 0;
  }
}
