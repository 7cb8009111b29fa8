import type { ByteSocket, SocketHandler } from "../platform/network.ts";
import type { ClientConnection, ClientTable } from "../platform/sched/client-table.ts";

/** What an HTTP/2 client with prior knowledge sends first (RFC 9113 §3.4). */
const HTTP2_PREFACE = Uint8Array.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", (c) => c.charCodeAt(0));

/**
 * Longest first line of a connection that is not HTTP/2, bytes: twice what etcd's multiplexer
 * reads.
 */
const REQUEST_LINE_MAX_BYTES = 8192;

const LINE_FEED = 10;

/**
 * Starts serving a socket. Returns null if the server is full; the caller then closes the socket.
 */
export type Takeover = (socket: ByteSocket) => SocketHandler | null;

/** Serves connections once their protocol is known. */
export interface SnifferOwner {
  readonly clients: ClientTable;
  readonly http2: Takeover;
  /** Null when only HTTP/2 is served. */
  readonly http1: Takeover | null;
  /** To be called when the protocol is known, or the socket is gone. */
  decided(sniffer: Sniffer): void;
}

/** Detects a connection's protocol from its first bytes, and hands it to the matching server. */
export class Sniffer implements SocketHandler, ClientConnection {
  readonly remoteAddress: string;
  user: string | null = null;
  lastInput: number;
  inputs = 0;
  readonly #owner: SnifferOwner;
  readonly #socket: ByteSocket;
  #target: SocketHandler | null = null;
  /** Bytes of the preface seen so far. */
  #matched = 0;
  /** When it is not HTTP/2: the bytes so far, until the first line is complete. */
  #line: Uint8Array | null = null;
  #gone = false;

  constructor(owner: SnifferOwner, socket: ByteSocket) {
    this.#owner = owner;
    this.#socket = socket;
    this.remoteAddress = socket.remoteAddress;
    this.lastInput = ++owner.clients.inputs;
  }

  onData(chunk: Uint8Array): void {
    this.lastInput = ++this.#owner.clients.inputs;
    this.inputs += 1;
    if (this.#target !== null) this.#target.onData(chunk);
    else if (!this.#gone) this.#sniff(chunk);
  }

  onDrain(): void {
    this.#target?.onDrain();
  }

  onSent(): void {
    this.#target?.onSent?.();
  }

  onEnd(): void {
    if (this.#target !== null) this.#target.onEnd();
    else this.drop();
  }

  onClose(error: string | null): void {
    this.#owner.clients.remove(this);
    if (this.#target !== null) this.#target.onClose(error);
    else this.drop();
  }

  evict(): void {
    this.#owner.clients.remove(this);
    this.#socket.destroy();
  }

  /** Closes a connection whose protocol is not known. */
  drop(): void {
    if (this.#gone || this.#target !== null) return;
    this.#gone = true;
    this.#owner.decided(this);
    this.#socket.destroy();
  }

  #sniff(chunk: Uint8Array): void {
    const before = this.#matched;
    let at = before;
    const end = Math.min(HTTP2_PREFACE.length, before + chunk.length);
    while (at < end && chunk[at - before] === HTTP2_PREFACE[at]) at++;
    if (this.#line === null && (at === end || at === HTTP2_PREFACE.length)) {
      this.#matched = at;
      if (at < HTTP2_PREFACE.length) return;
      const seen = before === 0 ? chunk : concat(HTTP2_PREFACE.subarray(0, before), chunk);
      this.#handOver(this.#owner.http2, seen);
      return;
    }
    this.#other(chunk);
  }

  /** Handles input that is not HTTP/2. As in etcd, only an HTTP/1 request line is accepted. */
  #other(chunk: Uint8Array): void {
    this.#line = concat(this.#line ?? HTTP2_PREFACE.subarray(0, this.#matched), chunk);
    const cut = this.#line.indexOf(LINE_FEED);
    const tooLong = cut < 0 && this.#line.length > REQUEST_LINE_MAX_BYTES;
    if (this.#owner.http1 === null || tooLong) return this.drop();
    if (cut < 0) return;
    let line = "";
    for (let i = 0; i < Math.min(cut, REQUEST_LINE_MAX_BYTES); i++) {
      line += String.fromCharCode(this.#line[i]);
    }
    if (!/^[^ ]+ [^ ]+ HTTP\/1\.[0-9]\r?$/.test(line)) return this.drop();
    this.#handOver(this.#owner.http1, this.#line);
  }

  #handOver(take: Takeover, seen: Uint8Array): void {
    const target = take(this.#socket);
    if (target === null) return this.drop();
    this.#target = target;
    this.#line = null;
    this.#owner.decided(this);
    target.onData(seen);
  }
}

function concat(first: Uint8Array, second: Uint8Array): Uint8Array {
  const both = new Uint8Array(first.length + second.length);
  both.set(first);
  both.set(second, first.length);
  return both;
}
