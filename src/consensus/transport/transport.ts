import type { Clock } from "../../platform/clock.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Network } from "../../platform/network.ts";
import { isLocalMessage, type Message, MessageType } from "../../raft/message.ts";
import type { Identity } from "./identity.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { Peer } from "./peer.ts";
import type { PeerMetrics, Traffic } from "./peer-metrics.ts";
import type { OutgoingSnapshot } from "./snapshot-post.ts";
import type { StreamKind } from "./stream-dialer.ts";
import type { Writes } from "../../platform/sched/transfer-throttle.ts";

/** Most callers that are remembered though they are no members yet; a cluster has few at a time. */
const REMOTES_MAX = 16;

/** Another member of the cluster. */
export interface PeerMember {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
}

export interface TransportOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly logger: Logger;
  readonly peerMetrics: PeerMetrics;
  readonly identity: Identity;
  /** A message for this member. */
  readonly onMessage: (message: Message) => void;
  /** A message to member `id` was lost. */
  readonly onUnreachable: (id: bigint) => void;
  /** The state that was sent to `id` has arrived, or not. */
  readonly onSnapshotDone: (id: bigint, isDelivered: boolean) => void;
  /** The state as it is now; null when it cannot be had in this moment. */
  readonly openSnapshot: () => OutgoingSnapshot | null;
  /** The writes of this member, to which whole states give way. */
  readonly writes: () => Writes;
  /** Others say that this member was removed from the cluster. */
  readonly onRemoved: () => void;
}

/** Messages to and from the other members, in etcd's peer protocol. */
export class Transport {
  readonly identity: Identity;
  readonly #options: TransportOptions;
  readonly #peers = new Map<bigint, Peer>();
  /** Ids of peers that are not members as far as this one knows. */
  readonly #remotes = new Set<bigint>();
  #isStopped = false;

  constructor(options: TransportOptions) {
    this.#options = options;
    this.identity = options.identity;
  }

  /** Talks to exactly these members from now on, and not to itself. */
  setMembers(members: readonly PeerMember[]): void {
    const ids = new Set(members.map(({ id }) => id));
    for (const [id, peer] of this.#peers) {
      if (ids.has(id) || this.#remotes.has(id)) continue;
      peer.stop();
      this.#peers.delete(id);
    }
    for (const { id, peerUrls } of members) {
      if (id === this.identity.memberId || peerUrls.length === 0) continue;
      this.#remotes.delete(id);
      this.#setPeer(id, peerUrls);
      this.#peers.get(id)!.monitor(this.#options.peerMetrics(this.identity.memberId, id));
    }
  }

  /**
   * Remembers a caller that is no member yet, and where it listens, so that messages can be sent to
   * it.
   */
  addRemote(id: bigint, peerUrls: readonly string[]): void {
    if (this.#peers.has(id) || this.#remotes.size >= REMOTES_MAX) return;
    if (peerUrls.length === 0 || id === this.identity.memberId) return;
    this.#remotes.add(id);
    this.#setPeer(id, peerUrls);
  }

  /** Sends what it can; the rest is dropped, and reported as unreachable. */
  send(messages: readonly Message[]): void {
    for (const message of messages) this.#peers.get(message.to)?.send(message);
    for (const peer of this.#peers.values()) peer.flush();
  }

  /**
   * This member leads no more. Stops sending whole states: their receivers follow the next leader,
   * and would refuse them.
   */
  stopSnapshots(): void {
    for (const peer of this.#peers.values()) peer.stopSnapshot();
  }

  /** Takes in a message that another member posted or streamed. */
  receive(message: Message): void {
    if (this.#isStopped || !isSound(message)) return;
    if (message.to === this.identity.memberId) this.#options.onMessage(message);
  }

  /** Counts what `id` posts; undefined unless it is a member. */
  trafficFrom(id: bigint): Traffic | undefined {
    return this.#peers.get(id)?.series?.received;
  }

  /** Peer `id` dialled one of its streams. False when it is not known. */
  attach(id: bigint, kind: StreamKind, open: () => ChunkedBody): boolean {
    const peer = this.#peers.get(id);
    if (peer === undefined || this.#remotes.has(id)) return false;
    peer.attach(kind, open());
    return true;
  }

  /** The connection of a stream is gone. */
  detach(id: bigint, stream: ChunkedBody): void {
    this.#peers.get(id)?.detach(stream);
  }

  /** False when a message to member `id` would most likely be lost. */
  canReach(id: bigint): boolean {
    return this.#peers.get(id)?.canReach ?? false;
  }

  /** See `Peer.queuedBytes`; 0 for an unknown `id`. */
  queuedBytes(id: bigint): number {
    return this.#peers.get(id)?.queuedBytes ?? 0;
  }

  /** Since when member `id` is reached without a failure, monotonic ms; null: it is not. */
  activeSinceMs(id: bigint): number | null {
    return this.#peers.get(id)?.activeSinceMs ?? null;
  }

  stop(): void {
    this.#isStopped = true;
    for (const peer of this.#peers.values()) peer.stop();
    this.#peers.clear();
  }

  #setPeer(id: bigint, urls: readonly string[]): void {
    const present = this.#peers.get(id);
    if (present !== undefined) {
      present.urls.replace(urls);
      return;
    }
    const { logger, onUnreachable, onRemoved, onSnapshotDone } = this.#options;
    const events = {
      onMessage: (message: Message) => this.receive(message),
      onUnreachable,
      onRemoved,
      onSnapshotDone,
      onActive: (peerId: bigint, isActive: boolean, reason: string) => {
        const fields = { "peer-id": peerId.toString(16), ...(reason === "" ? {} : { reason }) };
        if (isActive) logger.log("info", "peer became active", fields);
        else logger.log("warn", "peer became inactive", fields);
      },
    };
    this.#peers.set(id, new Peer({ ...this.#options, id, urls, events }));
  }
}

/**
 * The Raft core trusts messages of members, and would stop at one that no member sends. So such
 * messages are filtered out here.
 */
function isSound({ type, term, index, entries }: Message): boolean {
  if (type > MessageType.forgetLeader || isLocalMessage(type)) return false;
  switch (type) {
    case MessageType.forgetLeader:
    // Snapshots come with a database, through `SnapshotReceiver`.
    case MessageType.snap:
      return false;
    // Forwarded proposals and reads have no term.
    case MessageType.prop:
    case MessageType.readIndex:
      return term === 0 && entries.length > 0;
    case MessageType.app:
      return term !== 0 && entries.every((entry, at) => entry.index === index + 1 + at);
    default:
      return term !== 0;
  }
}
