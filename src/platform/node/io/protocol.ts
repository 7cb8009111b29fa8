// What the main thread and an I/O thread tell each other. All of it passes through one ring per
// direction, so it arrives in order. The frequent events are records; the others are JSON messages.

import type { MessagePort } from "node:worker_threads";
import type { RecordFlood } from "../../../x509/handshake/record-meter.ts";
import type { Address, TlsSession, TlsUse } from "../../network.ts";
import type { TlsEndpointOptions } from "../../tls.ts";
import type { FileContents } from "../tls/credentials.ts";
import type { HandshakeFailure } from "../tls/handshaker.ts";
import type { RingRecord } from "./ring.ts";

/** The kinds of records. Except in a message, the record's `id` is that of a connection. */
export const Kind = {
  /** Both ways: a part of a JSON message. `amount` is the number of bytes that follow this part. */
  message: 0,
  /** Both ways: plaintext. */
  data: 1,
  /** Both ways: no more data follows. */
  end: 2,
  /** Both ways: `amount` more bytes of data were passed on, to the handler or to the system. */
  ack: 3,
  /** From an I/O thread: like `ack`, and the system is not taking the rest. */
  stalled: 4,
  /** To an I/O thread: the calls of `ByteSocket`. */
  attach: 5,
  pause: 6,
  resume: 7,
  destroy: 8,
  destroyWhenSent: 9,
} as const;

/** The largest payload of a record, apart from a burst of output: one read from a socket. */
export const PAYLOAD_BYTES_MAX = 64 * 1024;
/** Input is acknowledged in steps of this size, so that small requests need no acknowledgement. */
export const READ_ACK_BYTES = 8 * 1024;
/** The same for output. It is below `UNCOUNTED_BYTES_MAX`, so an idle socket's queue is empty. */
export const WRITE_ACK_BYTES = 32 * 1024;

/** The networks of a member. Each has its own limits, so that clients cannot slow peers down. */
export type NetworkName = "peer" | "client";

/** The side that a connection takes in a handshake. */
export type HandshakeSide = { readonly use: TlsUse } | { readonly serverName: string };

/** A message to an I/O thread. The main thread numbers listeners, dials and endpoints. */
export type Command =
  | { type: "listen"; listener: number; network: NetworkName; address: Address; max: number }
  | { type: "closeListener"; listener: number }
  | { type: "dial"; dial: number; network: NetworkName; address: Address }
  | {
      type: "openTls";
      endpoint: number;
      options: Omit<TlsEndpointOptions, "pendingMax">;
      files: FileContents;
    }
  | { type: "useFiles"; endpoint: number; files: FileContents }
  | { type: "secure"; endpoint: number; id: number; side: HandshakeSide }
  | { type: "ping"; ping: number };

/** A message from an I/O thread, which numbers its connections. `closed` is a connection's last. */
export type Report =
  | { type: "listening"; listener: number; address: Address }
  | { type: "listenFailed"; listener: number; error: string }
  | { type: "accepted"; listener: number; id: number; remoteAddress: string }
  | { type: "dialled"; dial: number; id: number; remoteAddress: string }
  | { type: "dialFailed"; dial: number; error: string }
  | { type: "secured"; id: number; tls: TlsSession | undefined }
  | { type: "rejected"; id: number; failure: HandshakeFailure }
  | { type: "closed"; id: number; error: string | null }
  | { type: "flood"; endpoint: number; remoteAddress: string; flood: RecordFlood }
  | { type: "pong"; ping: number };

/** One thread's part in a network. A network's listeners are all in one thread, its acceptor. */
export interface NetworkShare {
  /** One 32-bit word: the accepted connections that are open, in all threads together. */
  readonly openCount: SharedArrayBuffer;
  /** For moving connections: the acceptor has a port to each other thread, which has one back. */
  readonly ports: MessagePort[];
}

/** The `workerData` of an I/O thread. */
export interface ThreadInput {
  readonly toThread: SharedArrayBuffer;
  readonly toMain: SharedArrayBuffer;
  readonly threadSignal: SharedArrayBuffer;
  readonly mainSignal: SharedArrayBuffer;
  readonly networks: Readonly<Record<NetworkName, NetworkShare>>;
}

/** Sends records in order, and never refuses one. */
export interface RecordSink {
  send(kind: number, id: number, amount?: number, payload?: Uint8Array): void;
}

/** Sends a message of any size. */
export function sendMessage(sink: RecordSink, message: Command | Report): void {
  const bytes = Buffer.from(JSON.stringify(message));
  for (let at = 0; at < bytes.length; at += PAYLOAD_BYTES_MAX) {
    const part = bytes.subarray(at, at + PAYLOAD_BYTES_MAX);
    sink.send(Kind.message, 0, bytes.length - at - part.length, part);
  }
}

/** Returns the function that takes records of the kind `message`, and passes on whole messages. */
export function messageReceiver<Message extends Command | Report>(
  receive: (message: Message) => void,
): (record: RingRecord) => void {
  const parts: Uint8Array[] = [];
  return (record) => {
    parts.push(record.copyTo(Buffer.allocUnsafe(record.length)));
    if (record.amount === 0) receive(JSON.parse(String(Buffer.concat(parts.splice(0)))) as Message);
  };
}
