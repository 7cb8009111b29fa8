import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket, Network } from "../../platform/network.ts";
import { type Message, MessageType } from "../../raft/message.ts";
import { encodeHead, type HeadField } from "../../wire/http1/head.ts";
import { Http1Reader } from "../../wire/http1/message-reader.ts";
import { type Identity, identityFields } from "./identity.ts";
import { encodeMessage, isNumberedBatch } from "./message-codec.ts";
import { dialPeer, hostField } from "./peer-address.ts";
import type { PeerUrls } from "./peer-urls.ts";
import { PeerAnswer } from "./removal.ts";

/** Numbered batches of proposals are posted to this path, so that etcd would answer with 404. */
export const BATCH_PATH = "/raft/proposals";

/** The maximum number of queued messages, as in etcd. Further ones are dropped. */
const QUEUE_MAX = 64;
/** A POST without a response after this time has failed. */
const RESPONSE_TIMEOUT_MS = 5000;

export interface PipelineOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly identity: Identity;
  /** --raft-write-timeout. Default: 5 s. */
  readonly writeTimeoutMs?: number | undefined;
  readonly urls: PeerUrls;
  /** Reports the size of each message written. */
  readonly onBytes: (count: number) => void;
  /** Reports whether the peer accepted a message. */
  readonly onResult: (isTaken: boolean, reason: string) => void;
  /** A member says that this member was removed from the cluster. See `PeerAnswer.from`. */
  readonly onRemoved: (from: bigint | null) => void;
}

function isAcknowledgement({ type, reject }: Message): boolean {
  return type === MessageType.appResp && !reject;
}

/**
 * Sends messages as POST requests, one at a time, to a peer without a stream. A new member receives
 * its first messages this way.
 */
export class Pipeline {
  readonly #options: PipelineOptions;
  readonly #queue: Message[] = [];
  #socket: ByteSocket | null = null;
  /** The URL that the socket is connected to. */
  #url = "";
  /** A message is in flight. */
  #isBusy = false;
  #isStopped = false;

  constructor(options: PipelineOptions) {
    this.#options = options;
  }

  /** True while a message with proposals is queued or in flight. */
  get hasProposals(): boolean {
    return this.#queue.some(({ type }) => type === MessageType.prop);
  }

  /** Queues a message. Returns false if the queue is full. One MsgProp always finds room. */
  post(message: Message): boolean {
    if (this.#replacesWaiting(message)) return true;
    const hasOwnRoom = message.type === MessageType.prop && !this.hasProposals;
    if (this.#queue.length >= QUEUE_MAX && !hasOwnRoom) return false;
    this.#queue.push(message);
    this.#next();
    return true;
  }

  /**
   * Puts an acknowledgement in the place of a waiting one that it covers. A busy leader's appends
   * arrive faster than POSTs can answer them, so those answers would crowd out reads and proposals.
   */
  #replacesWaiting(message: Message): boolean {
    if (!isAcknowledgement(message)) return false;
    const at = this.#queue.findLastIndex(isAcknowledgement);
    // The first message is in flight.
    if (at < 1) return false;
    const { term, index } = this.#queue[at]!;
    if (term !== message.term || index > message.index) return false;
    this.#queue[at] = message;
    return true;
  }

  /** Takes back the waiting messages, except the one that is being sent: it may have arrived. */
  takeWaiting(): Message[] {
    return this.#queue.splice(this.#isBusy ? 1 : 0);
  }

  stop(): void {
    this.#isStopped = true;
    this.#queue.length = 0;
    this.#socket?.destroy();
  }

  #next(): void {
    if (this.#isBusy || this.#isStopped || this.#queue.length === 0) return;
    this.#isBusy = true;
    const { urls } = this.#options;
    if (this.#socket !== null) {
      this.#write(this.#socket);
      return;
    }
    this.#url = urls.current;
    dialPeer(
      this.#options,
      this.#url,
      (socket) => this.#connected(socket),
      (error) => this.#finish(false, error.message),
    );
  }

  #connected(socket: ByteSocket): void {
    if (this.#isStopped) {
      socket.destroy();
      return;
    }
    let status = "";
    let answer: PeerAnswer | null = null;
    let hasFailed = false;
    const fail = (reason: string): void => {
      if (this.#socket !== socket) return;
      hasFailed = true;
      this.#socket = null;
      socket.destroy();
      if (this.#isBusy) this.#finish(false, reason);
    };
    const reader = new Http1Reader(
      {
        onHead: ({ line, fields }) => {
          status = line[1];
          answer = new PeerAnswer(Number(status), fields);
        },
        onBody: (bytes, start, end) => void answer!.addBody(bytes, start, end),
        onEnd: () => {
          const { identity, onRemoved } = this.#options;
          if (answer!.saysRemoved(identity.clusterId)) onRemoved(answer!.from);
          this.#answered(status, fail);
        },
        onMalformed: fail,
      },
      true,
    );
    socket.attach({
      onData: (chunk) => reader.push(chunk),
      onDrain: () => {},
      onEnd: () => fail("the connection ended"),
      onClose: (error) => {
        if (!hasFailed) fail(error ?? "the connection ended");
      },
    });
    this.#socket = socket;
    this.#write(socket);
  }

  #write(socket: ByteSocket): void {
    const { clock, identity } = this.#options;
    const message = this.#queue[0]!;
    const body = encodeMessage(message);
    const path = isNumberedBatch(message) ? BATCH_PATH : "/raft";
    const fields: HeadField[] = [
      hostField(this.#url),
      ...identityFields(identity),
      ["Content-Type", "application/protobuf"],
      ["Content-Length", String(body.length)],
    ];
    socket.write(encodeHead(`POST ${path} HTTP/1.1`, fields));
    socket.write(body);
    this.#options.onBytes(body.length);
    clock.startTimer(this.#options.writeTimeoutMs ?? RESPONSE_TIMEOUT_MS, () => {
      if (this.#isBusy && this.#queue[0] === message && this.#socket === socket) socket.destroy();
    });
  }

  #answered(status: string, fail: (reason: string) => void): void {
    if (status === "204") this.#finish(true, "");
    else fail(`answered ${status}`);
  }

  #finish(isTaken: boolean, reason: string): void {
    this.#queue.shift();
    this.#isBusy = false;
    if (this.#isStopped) return;
    if (!isTaken) this.#options.urls.failed(this.#url);
    this.#options.onResult(isTaken, reason);
    this.#next();
  }
}
