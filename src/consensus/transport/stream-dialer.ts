import type { Clock, TimerHandle } from "../../platform/clock.ts";
import type { ByteSocket, Network, SocketHandler } from "../../platform/network.ts";
import { RETRY_MS } from "../../platform/sched/retry.ts";
import type { Message } from "../../raft/message.ts";
import { encodeHead, type Head } from "../../wire/http1/head.ts";
import { Http1Reader } from "../../wire/http1/message-reader.ts";
import { AppendDecoder } from "./append-stream.ts";
import { capabilityRefusal, FAILOVER_FIELD, type Identity, identityFields } from "./identity.ts";
import { MessageDecoder, type StreamDecoder, StreamError } from "./message-stream.ts";
import { closedEarly, dialPeer, hostField } from "./peer-address.ts";
import type { PeerUrls } from "./peer-urls.ts";
import { PeerAnswer } from "./removal.ts";

/** The two streams on which members receive messages. */
export const StreamKind = { append: "msgapp", message: "message" } as const;
export type StreamKind = (typeof StreamKind)[keyof typeof StreamKind];

/** How often a stream is checked for activity. */
const IDLE_CHECK_MS = 1250;
/** By default a stream is closed after three missed heartbeats. */
const READ_TIMEOUT_MS = 5000;
/** The errors of a dial which say that no process listens, unlike a time-out or a DNS failure. */
const REFUSED = /ECONNREFUSED|ECONNRESET|ENOENT/u;
/** What the refusal of a stream usually means. */
const STATUS_CAUSES: Readonly<Record<string, string>> = {
  400: "; it may expect https",
  403: "; this is not the peer port of a member, or a proxy refuses the request",
  404: "; it does not know this member, or this is not its peer port",
  409: "; it runs on data from before a restore",
  412:
    "; cluster ID mismatch (another --initial-cluster, token or restore), " +
    "another history, or a wrong version",
};

export interface StreamDialerOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly identity: Identity;
  /** --raft-read-timeout. Default: 5 s. */
  readonly readTimeoutMs?: number | undefined;
  /** The enabled features. Peers that do not announce all of them are refused. Default: none. */
  readonly features?: (() => readonly string[]) | undefined;
  readonly peerId: bigint;
  readonly kind: StreamKind;
  readonly urls: PeerUrls;
  /** The pause after this many dials in a row have failed, in ms. */
  readonly pauseMs: (failures: number) => number;
  /**
   * Receives each message. `supportsFailover` is true if the peer has sent FAILOVER_FIELD on this
   * connection.
   */
  readonly onMessage: (message: Message, supportsFailover: boolean) => void;
  /** The stream has ended, and the next connection was refused or closed without an answer. */
  readonly onRefused: () => void;
  /** Reports the number of bytes received. */
  readonly onBytes: (count: number) => void;
  /** A malformed frame has arrived. */
  readonly onUnreadable: () => void;
  /** The stream is up, with the peer's FAILOVER_FIELD as `runId`, or it ended with `reason`. */
  readonly onChange: (isUp: boolean, reason: string, runId?: string) => void;
  /** The server has refused the stream, and names another cluster, in hexadecimal. */
  readonly onOtherCluster: (clusterId: string) => void;
  /** A member says that this member was removed from the cluster. See `PeerAnswer.from`. */
  readonly onRemoved: (from: bigint | null) => void;
}

/**
 * Keeps one stream from a peer open: dials, reads, and dials again when it ends. Messages flow only
 * from the member that was dialled to the one that dialled.
 */
export class StreamDialer {
  readonly #options: StreamDialerOptions;
  #socket: ByteSocket | null = null;
  /** The URL that the socket is connected to. */
  #url = "";
  /** The peer has answered with a stream, so its URL works. */
  #isUp = false;
  /** When the last dial began, in monotonic ms. */
  #dialledMs = 0;
  /** True if the previous connection was a working stream. */
  #isRedial = false;
  /** The dials that have failed since the last stream, or since the peer has shown that it runs. */
  #failures = 0;
  /** True during a pause that `hurry` ends. */
  #mayHurry = false;
  /** True if the peer has sent FAILOVER_FIELD with the current stream. */
  #supportsFailover = false;
  #timer: TimerHandle | null = null;
  /** The number of checks since data last arrived. */
  #idleChecks = 0;
  #isStopped = false;

  constructor(options: StreamDialerOptions) {
    this.#options = options;
    this.#dial();
  }

  /** True while the peer serves the stream. */
  get isUp(): boolean {
    return this.#isUp;
  }

  /** Ends a long pause, or one after a refused connection, when the peer shows that it runs. */
  hurry(): void {
    this.#failures = 0;
    if (!this.#mayHurry || this.#timer === null || this.#isStopped) return;
    this.#options.clock.cancelTimer(this.#timer);
    this.#dial();
  }

  /** Closes the stream and stops redialling. */
  stop(): void {
    this.#isStopped = true;
    if (this.#timer !== null) this.#options.clock.cancelTimer(this.#timer);
    this.#socket?.destroy();
  }

  #dial(): void {
    const { urls, clock } = this.#options;
    this.#url = urls.current;
    this.#timer = null;
    this.#mayHurry = false;
    this.#dialledMs = clock.monotonicMs();
    dialPeer(
      this.#options,
      this.#url,
      (socket) => this.#connected(socket),
      (error) => this.#failed(error.message, REFUSED.test(error.message)),
    );
  }

  #connected(socket: ByteSocket): void {
    if (this.#isStopped) {
      socket.destroy();
      return;
    }
    const { identity, kind, peerId } = this.#options;
    this.#socket = socket;
    this.#idleChecks = 0;
    socket.attach(this.#handlerOf(socket));
    const path = `/raft/stream/${kind}/${identity.memberId.toString(16)}`;
    const fields = [...identityFields(identity), ["X-Raft-To", peerId.toString(16)]] as const;
    socket.write(encodeHead(`GET ${path} HTTP/1.1`, [hostField(this.#url), ...fields]));
    this.#watch(socket);
  }

  #handlerOf(socket: ByteSocket): SocketHandler {
    const { kind, peerId, identity, onBytes, onUnreadable } = this.#options;
    const onMessage = (message: Message): void =>
      this.#options.onMessage(message, this.#supportsFailover);
    const decoder: StreamDecoder =
      kind === StreamKind.append
        ? new AppendDecoder(peerId, identity.memberId)
        : new MessageDecoder();
    let ending: string | undefined;
    const abort = (reason: string): void => {
      ending = reason;
      reader.stop();
      socket.destroy();
    };
    /** An answer with status 410. Its body tells whether this member was removed. */
    let gone: PeerAnswer | null = null;
    const readGone = (answer: PeerAnswer): void => {
      const isRemoved = answer.saysRemoved(identity.clusterId);
      if (isRemoved) this.#options.onRemoved(answer.from);
      if (isRemoved || answer.isFull) abort("answered 410");
    };
    const reader = new Http1Reader(
      {
        onHead: (head) => {
          if (head.line[1] === "410") gone = new PeerAnswer(410, head.fields);
          else this.#answered(head, abort);
        },
        onBody: (bytes, start, end) => {
          if (gone !== null) return readGone(gone.addBody(bytes, start, end));
          onBytes(end - start);
          try {
            decoder.push(bytes, start, end, onMessage);
          } catch (error) {
            if (!(error instanceof StreamError)) throw error;
            onUnreadable();
            abort(error.message);
          }
        },
        onEnd: () => abort(gone === null ? "the stream ended" : "answered 410"),
        onMalformed: abort,
      },
      true,
    );
    return {
      onData: (chunk) => {
        this.#idleChecks = 0;
        reader.push(chunk);
      },
      onDrain: () => {},
      onEnd: () => socket.destroy(),
      onClose: (error) => {
        if (this.#socket !== socket) return;
        if (this.#isUp) this.#failed(error ?? ending ?? "the stream ended");
        else if (ending !== undefined) this.#failed(ending);
        else if (this.#idleChecks > 1) this.#failed("no answer");
        else this.#failed(closedEarly(this.#url), true);
      },
    };
  }

  #answered({ line, fields }: Head, abort: (reason: string) => void): void {
    const status = line[1];
    const refusal = capabilityRefusal(this.#options.features?.() ?? [], fields);
    const clusterId = fields.get("x-etcd-cluster-id") ?? "";
    const isOurs = clusterId === this.#options.identity.clusterId.toString(16);
    if (status === "412" && !isOurs && /^[0-9a-f]{1,16}$/u.test(clusterId)) {
      this.#options.onOtherCluster(clusterId);
    }
    if (status !== "200") abort(`answered ${status}${STATUS_CAUSES[status ?? ""] ?? ""}`);
    else if (fields.get("x-server-version") === undefined) abort("answered by no member");
    else if (refusal !== null) abort(refusal);
    else {
      this.#isUp = true;
      this.#supportsFailover = fields.has(FAILOVER_FIELD);
      this.#options.onChange(true, "", fields.get(FAILOVER_FIELD));
    }
  }

  /** Closes the socket when it has been idle for too long. */
  #watch(socket: ByteSocket): void {
    const { clock, readTimeoutMs = READ_TIMEOUT_MS } = this.#options;
    this.#timer = clock.startTimer(IDLE_CHECK_MS, () => {
      if (this.#socket !== socket) return;
      this.#idleChecks += 1;
      if ((this.#idleChecks - 1) * IDLE_CHECK_MS < readTimeoutMs) this.#watch(socket);
      else socket.destroy();
    });
  }

  #failed(reason: string, isRefused = false): void {
    const { clock, urls, onChange, onRefused } = this.#options;
    const wasUp = this.#isUp;
    this.#isUp = false;
    this.#socket = null;
    if (this.#isStopped) return;
    onChange(false, reason);
    if (isRefused && this.#isRedial) onRefused();
    this.#isRedial = wasUp;
    this.#failures = wasUp ? 0 : this.#failures + 1;
    if (!wasUp) urls.failed(this.#url);
    if (this.#timer !== null) clock.cancelTimer(this.#timer);
    // A stream that has worked for some time is dialled again at once, to learn if its peer lives.
    const servedMs = wasUp ? clock.monotonicMs() - this.#dialledMs : 0;
    const pauseMs = Math.max(0, this.#options.pauseMs(this.#failures) - servedMs);
    this.#mayHurry = isRefused || pauseMs > RETRY_MS.unavailable;
    this.#timer = clock.startTimer(pauseMs, () => this.#dial());
  }
}
