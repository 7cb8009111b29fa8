import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { Logger } from "../../platform/logger.ts";
import type { Network } from "../../platform/network.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import { AppendEncoder } from "./append-stream.ts";
import type { Identity } from "./identity.ts";
import { isNumberedBatch } from "./message-codec.ts";
import { MessageEncoder, type StreamEncoder } from "./message-stream.ts";
import type { PeerSeries } from "./peer-metrics.ts";
import { PeerUrls } from "./peer-urls.ts";
import { Pipeline } from "./pipeline.ts";
import type { IdleConnections } from "./idle-connections.ts";
import { Prober } from "./prober.ts";
import { SnapshotPost, type OutgoingSnapshot } from "./snapshot-post.ts";
import { StreamDialer, StreamKind } from "./stream-dialer.ts";
import { StreamLog } from "./stream-log.ts";
import type { Writes } from "../../platform/sched/transfer-throttle.ts";
import { backoffMs, RETRY_MS } from "../../platform/sched/retry.ts";
import type { Scheduler } from "../../platform/sched/scheduler.ts";
import { humanBytes } from "../../base/units.ts";

/** The interval of stream heartbeats: a third of the receiver's idle timeout. */
const HEARTBEAT_MS = 5000 / 3;
/** A learner is tried as often as a voter until so many attempts have failed, as in a restart. */
const QUICK_ATTEMPTS = 10;

/**
 * What has happened to the streams between this member and a peer:
 * - `refused`: both streams from the peer have ended, and it has refused a new one.
 * - `resumed`: a stream from the peer is up again, and the peer has been running all the time.
 * - `restarted`: a stream from the peer is up, and the peer is new or has restarted.
 * - `attached`: the peer has dialled a new stream for this member's messages.
 */
export type StreamChange = "refused" | "resumed" | "restarted" | "attached";

/** What a peer reports. */
export interface PeerEvents {
  /** See `TransportGroup.onMessage`. */
  onMessage(message: Message, supportsFailover: boolean): void;
  /** The streams to or from peer `id` have changed. */
  onStreams(id: bigint, change: StreamChange): void;
  /** A message to `id` was lost. */
  onUnreachable(id: bigint): void;
  /** This member was removed from the cluster. */
  onRemoved(teller: bigint): void;
  /** The transfer of a Raft snapshot to `id` has ended. */
  onSnapshotDone(id: bigint, isDelivered: boolean): void;
  /** Peer `id` has become reachable or unreachable. */
  onActive(id: bigint, isActive: boolean, reason: string): void;
}

export interface PeerOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly logger: Logger;
  readonly identity: Identity;
  /** --raft-read-timeout. Default: 5 s. */
  readonly readTimeoutMs?: number | undefined;
  /** --raft-write-timeout. Default: 5 s. */
  readonly writeTimeoutMs?: number | undefined;
  /** The enabled features. Peers that do not announce all of them are refused. Default: none. */
  readonly features?: (() => readonly string[]) | undefined;
  readonly id: bigint;
  readonly urls: readonly string[];
  readonly scheduler: Scheduler;
  /** Whether a stream with so many queued bytes takes a message. Raft resends dropped ones. */
  readonly hasRoom: (peer: Peer, queuedBytes: number) => boolean;
  readonly events: PeerEvents;
  /** Opens a Raft snapshot of the applied state; null while an entry is half applied. */
  readonly openSnapshot: () => OutgoingSnapshot | null;
  /** The progress of local writes, by which snapshot transfers are throttled. */
  readonly writes: () => Writes;
}

/** A stream that the peer dialled. */
interface Attached {
  readonly body: ChunkedBody;
  readonly encoder: StreamEncoder;
  /** True if the peer has sent FAILOVER_FIELD on this connection. */
  readonly supportsFailover: boolean;
}

/**
 * The connections to one peer: two streams in each direction, and a pipeline of POST requests as a
 * fallback.
 */
export class Peer {
  readonly id: bigint;
  readonly urls: PeerUrls;
  readonly log: StreamLog;
  readonly #options: PeerOptions;
  readonly #dialers: readonly StreamDialer[];
  readonly #pipeline: Pipeline;
  #append: Attached | null = null;
  #message: Attached | null = null;
  #snapshot: SnapshotPost | null = null;
  #prober: Prober | null = null;
  /** Null while the peer is not known as a member. */
  series: PeerSeries | null = null;
  #timer: TimerHandle;
  /** When the peer became reachable, in monotonic ms; null while it is unreachable. */
  activeSinceMs: number | null = null;
  /** Why the last stream from the peer has failed; empty while streams can be opened. */
  failure = "no answer";
  /** See `Transport.leaderPriorityOf`. */
  leaderPriority: number | null | undefined;
  /** The release of etcd that the peer has announced, such as `3.5.17`. */
  serverVersion: string | undefined;
  /** True while the local membership lists the peer as a learner. */
  isLearner = false;
  /** False when the last post failed. */
  #takesPosts = true;
  /** The posts that have failed in a row, and when a learner gets the next one, in monotonic ms. */
  #failedPosts = 0;
  #nextPostMs = 0;
  /** The run id that the peer has sent with its latest message stream. */
  #runId: string | undefined;

  constructor(options: PeerOptions) {
    const { id, clock, events } = options;
    this.id = id;
    this.urls = new PeerUrls(options.urls);
    this.log = new StreamLog(options.logger, clock, options.identity, id);
    this.#options = options;
    const { urls } = this;
    const onRemoved = (from: bigint | null): void => events.onRemoved(from ?? this.id);
    const onChange = (kind: StreamKind, isUp: boolean, reason: string, runId?: string): void => {
      this.failure = reason;
      if (isUp) this.log.established("reader", kind);
      else this.log.lost("reader", kind, { error: reason });
      this.#noteActive(isUp, reason);
      if (isUp && kind === StreamKind.message) this.#noteRun(runId);
    };
    this.#dialers = [StreamKind.append, StreamKind.message].map(
      (kind) =>
        new StreamDialer({
          clock,
          network: options.network,
          identity: options.identity,
          readTimeoutMs: options.readTimeoutMs,
          features: options.features,
          peerId: id,
          kind,
          urls,
          pauseMs: (failures) => this.#pauseMs(failures),
          onMessage: (message, supportsFailover) => events.onMessage(message, supportsFailover),
          onRefused: () => {
            if (!this.#dialers.some(({ isUp }) => isUp)) events.onStreams(id, "refused");
          },
          onChange: (isUp, reason, runId) => onChange(kind, isUp, reason, runId),
          onOtherCluster: (clusterId) => this.log.otherCluster(clusterId),
          onRemoved,
          onBytes: (count) => this.series?.received.bytes.add(count),
          onUnreadable: () => this.series?.received.failures.add(1),
        }),
    );
    this.#pipeline = new Pipeline({
      clock,
      network: options.network,
      identity: options.identity,
      writeTimeoutMs: options.writeTimeoutMs,
      urls,
      onRemoved,
      onBytes: (count) => this.series?.sent.bytes.add(count),
      onResult: (isTaken, reason) => this.#posted(isTaken, reason),
    });
    this.#timer = clock.startTimer(HEARTBEAT_MS, this.#beat);
  }

  /**
   * The pause after `failures` attempts to connect. A cluster may have dozens of learners, and
   * dialling all of them in each tick would keep every member busy while they are down. A learner
   * that returns dials the voters, which ends the pause.
   */
  #pauseMs(failures: number): number {
    const isQuick = !this.isLearner || failures < QUICK_ATTEMPTS;
    return isQuick ? RETRY_MS.unavailable : backoffMs("connection", failures - QUICK_ATTEMPTS);
  }

  #posted(isTaken: boolean, reason: string): void {
    this.#takesPosts = isTaken;
    this.#failedPosts = isTaken ? 0 : this.#failedPosts + 1;
    this.#nextPostMs = this.#options.clock.monotonicMs() + this.#pauseMs(this.#failedPosts);
    // A peer with an open stream is reachable, even if an earlier POST failed.
    const hasStream = this.#message !== null || this.#append !== null;
    if (isTaken || !hasStream) this.#noteActive(isTaken, reason);
    if (!isTaken) this.#lost();
  }

  get #mayPost(): boolean {
    if (!this.isLearner || this.#failedPosts < QUICK_ATTEMPTS) return true;
    return this.#options.clock.monotonicMs() >= this.#nextPostMs;
  }

  /** False when the peer has closed its stream and no post has succeeded since. */
  get canReach(): boolean {
    return this.#message !== null || this.#takesPosts;
  }

  /** Bytes in the send queue of the message stream. */
  get queuedBytes(): number {
    return this.#message?.body.queuedBytes() ?? 0;
  }

  /**
   * The queued bytes that a new proposal would wait behind. Without a stream, it is Infinity while
   * a POST with proposals is pending, because only one such POST is sent at a time.
   */
  get bytesBeforeProposal(): number {
    const mustWait = this.#message === null && this.#pipeline.hasProposals;
    return mustWait ? Number.POSITIVE_INFINITY : this.queuedBytes;
  }

  /** Bytes in the send queue of the append stream. */
  get queuedAppendBytes(): number {
    return this.#append?.body.queuedBytes() ?? 0;
  }

  /** The pool in which the probes keep a connection open; undefined before `monitor`. */
  get pool(): IdleConnections | undefined {
    return this.#prober?.pool;
  }

  /** Starts metrics and probing, once the peer is known to be a member. Idempotent. */
  monitor(series: PeerSeries): void {
    const { roundTrips, active } = series;
    this.series = series;
    active.set(this.activeSinceMs === null ? 0 : 1);
    this.#prober ??= new Prober({
      clock: this.#options.clock,
      network: this.#options.network,
      logger: this.#options.logger,
      id: this.#options.id,
      urls: this.urls,
      roundTrips,
    });
  }

  stop(): void {
    this.#prober?.stop();
    this.series?.active.set(0);
    this.series = null;
    this.#options.clock.cancelTimer(this.#timer);
    for (const dialer of this.#dialers) dialer.stop();
    this.#pipeline.stop();
    this.#snapshot?.stop();
    this.#append?.body.end();
    this.#message?.body.end();
  }

  /** True while a Raft snapshot is on its way to the peer. */
  get isSendingSnapshot(): boolean {
    return this.#snapshot !== null;
  }

  /** Aborts the snapshot transfer in flight, if any. */
  stopSnapshot(): void {
    this.#snapshot?.stop();
  }

  /** Adopts a stream that the peer has dialled, replacing an older one of the same kind. */
  attach(kind: StreamKind, body: ChunkedBody, supportsFailover: boolean): void {
    const isAppend = kind === StreamKind.append;
    const before = isAppend ? this.#append : this.#message;
    const encoder = isAppend ? new AppendEncoder() : new MessageEncoder();
    const attached = { body, encoder, supportsFailover };
    if (isAppend) this.#append = attached;
    else this.#message = attached;
    before?.body.end();
    this.log.established("writer", kind);
    for (const dialer of this.#dialers) dialer.hurry();
    this.#failedPosts = 0;
    this.#noteActive(true, "");
    // Move queued messages to the stream: a lost POST would block them until it times out.
    for (const message of this.#pipeline.takeWaiting()) this.send(message);
    this.flush();
    if (!isAppend) this.#options.events.onStreams(this.id, "attached");
  }

  /** The stream's connection is gone. */
  detach(body: ChunkedBody): void {
    const kind = this.#append?.body === body ? StreamKind.append : StreamKind.message;
    if (kind === StreamKind.append) this.#append = null;
    else if (this.#message?.body === body) {
      this.#message = null;
      this.#takesPosts = false;
    } else return;
    this.log.lost("writer", kind);
    this.#noteActive(false, "a stream was closed");
    this.#options.events.onUnreachable(this.id);
  }

  /** Queues a message for `flush`, or drops it if the queue is full. */
  send(message: Message): void {
    if (message.type === MessageType.snap) {
      this.#sendSnapshot(message);
      return;
    }
    const stream = message.type === MessageType.app ? this.#append : this.#message;
    if (stream !== null) {
      const isUnderstood = stream.supportsFailover || !isNumberedBatch(message);
      if (isUnderstood && this.#options.hasRoom(this, stream.body.queuedBytes())) {
        const bytes = stream.encoder.encode(message, stream.body);
        this.series?.sent.bytes.add(bytes);
        return;
      }
    } else if (this.#mayPost && this.#pipeline.post(message)) return;
    this.#lost();
  }

  #lost(): void {
    this.series?.sent.failures.add(1);
    this.#options.events.onUnreachable(this.id);
  }

  /** Sends a Raft snapshot, one at a time. The Raft core retries after a reported failure. */
  #sendSnapshot(message: Message): void {
    const { clock, events, openSnapshot } = this.#options;
    const { id, urls } = this;
    const database = this.#snapshot === null ? openSnapshot() : null;
    if (database === null) {
      // Deferred, so that the Raft group is not re-entered.
      clock.defer(() => events.onSnapshotDone(id, false));
      return;
    }
    const url = urls.current;
    const sent = this.series?.sent;
    const beganMs = clock.monotonicMs();
    sent?.snapshotBegan();
    const { logger } = this.#options;
    const fields = {
      "snapshot-index": database.snapshot.metadata.index,
      "remote-peer-id": id.toString(16),
      bytes: database.totalBytes,
      size: humanBytes(database.totalBytes),
    };
    logger.log("info", "sending database snapshot", fields);
    const onDone = (isDelivered: boolean): void => {
      this.#snapshot = null;
      sent?.snapshotEnded(isDelivered, clock.monotonicMs() - beganMs);
      if (isDelivered) sent?.bytes.add(database.totalBytes);
      else urls.failed(url);
      if (isDelivered) logger.log("info", "sent database snapshot", fields);
      else logger.log("warn", "failed to send database snapshot", fields);
      events.onSnapshotDone(id, isDelivered);
    };
    this.#snapshot = new SnapshotPost({
      clock,
      network: this.#options.network,
      scheduler: this.#options.scheduler,
      identity: this.#options.identity,
      writes: this.#options.writes,
      urls,
      message,
      database,
      onDone,
    });
  }

  /** Writes the queued frames, with one write per stream unless they are large. */
  flush(): void {
    this.#message?.body.flush();
    this.#append?.body.flush();
  }

  readonly #beat = (): void => {
    for (const stream of [this.#message, this.#append]) {
      if (stream === null) continue;
      const { body, encoder } = stream;
      body.write(encoder.heartbeat);
      this.series?.sent.bytes.add(encoder.heartbeat.length);
    }
    this.flush();
    this.#timer = this.#options.clock.startTimer(HEARTBEAT_MS, this.#beat);
  };

  #noteRun(runId: string | undefined): void {
    const isSameRun = runId !== undefined && runId === this.#runId;
    this.#runId = runId;
    this.#options.events.onStreams(this.id, isSameRun ? "resumed" : "restarted");
  }

  #noteActive(isActive: boolean, reason: string): void {
    if (isActive === (this.activeSinceMs !== null)) return;
    this.activeSinceMs = isActive ? this.#options.clock.monotonicMs() : null;
    this.series?.active.set(isActive ? 1 : 0);
    if (!isActive) this.series?.disconnects.add(1);
    this.#options.events.onActive(this.id, isActive, reason);
  }
}
