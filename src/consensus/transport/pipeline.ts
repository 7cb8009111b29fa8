import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket, Network } from "../../platform/network.ts";
import type { Message } from "../../raft/message.ts";
import { encodeHead, type HeadField } from "../../wire/http1/head.ts";
import { MessageReader } from "../../wire/http1/message-reader.ts";
import { type Identity, identityFields } from "./identity.ts";
import { encodeMessage } from "./message-codec.ts";
import { hostField, peerAddress } from "./peer-address.ts";
import type { PeerUrls } from "./peer-urls.ts";

/** Messages that wait; a further one is dropped (etcd: 64). */
const QUEUE_MAX = 64;
/** After this time without an answer a post has failed. */
const ANSWER_MS = 5000;

/**
 * Part of etcd's answer to a message for the member that had this address before. It has the same
 * status as the answer to a removed member, which must not be concluded from it: this member would
 * stop for good.
 */
const MISDIRECTED = "to mismatch member";
/** More of an answer is not read. */
const ANSWER_BYTES_MAX = 1024;

export interface PipelineOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly identity: Identity;
  readonly urls: PeerUrls;
  /** A message of so many bytes was written. */
  readonly onBytes: (count: number) => void;
  /** The peer took a message, or could not be reached. */
  readonly onResult: (isTaken: boolean, reason: string) => void;
  /** The peer says that this member was removed from the cluster. */
  readonly onRemoved: () => void;
}

/**
 * Posts messages one by one to a peer that has no stream attached: how a new member gets its first
 * ones.
 */
export class Pipeline {
  readonly #options: PipelineOptions;
  readonly #queue: Message[] = [];
  #socket: ByteSocket | null = null;
  /** Where it leads. */
  #url = "";
  /** A message is in flight. */
  #isBusy = false;
  #isStopped = false;

  constructor(options: PipelineOptions) {
    this.#options = options;
  }

  /** False when there is no room. */
  post(message: Message): boolean {
    if (this.#queue.length >= QUEUE_MAX) return false;
    this.#queue.push(message);
    this.#next();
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
    const { network, urls } = this.#options;
    if (this.#socket !== null) {
      this.#write(this.#socket);
      return;
    }
    this.#url = urls.current;
    const address = peerAddress(this.#url);
    if (address === null) {
      this.#finish(false, `cannot dial ${this.#url}`);
      return;
    }
    network.connect(
      address,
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
    let body = "";
    let hasFailed = false;
    const fail = (reason: string): void => {
      if (this.#socket !== socket) return;
      hasFailed = true;
      this.#socket = null;
      socket.destroy();
      if (this.#isBusy) this.#finish(false, reason);
    };
    const reader = new MessageReader(
      {
        onHead: ({ line }) => {
          status = line[1];
          body = "";
        },
        onBody: (bytes, start, end) => {
          const last = Math.min(end, start + ANSWER_BYTES_MAX - body.length);
          for (let at = start; at < last; at += 1) body += String.fromCharCode(bytes[at]!);
        },
        onEnd: () => {
          if (status === "403" && !body.includes(MISDIRECTED)) this.#options.onRemoved();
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
    const body = encodeMessage(this.#queue[0]!);
    const fields: HeadField[] = [
      hostField(this.#url),
      ...identityFields(identity),
      ["Content-Type", "application/protobuf"],
      ["Content-Length", String(body.length)],
    ];
    socket.write(encodeHead("POST /raft HTTP/1.1", fields));
    socket.write(body);
    this.#options.onBytes(body.length);
    const message = this.#queue[0];
    clock.startTimer(ANSWER_MS, () => {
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
