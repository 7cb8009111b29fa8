// Carries the frames of all groups over the peer port: one endless POST to each other member.

import { SocketTransport } from "../../consensus/multi/socket-transport.ts";
import { dialPeer, hostField } from "../../consensus/transport/peer-address.ts";
import { callerOf, FORKED } from "../../consensus/transport/raft-routes.ts";
import type { PeerConnection } from "../../consensus/transport/snapshot-receiver.ts";
import type { Clock } from "../../platform/clock.ts";
import type { ByteSocket, Network, SocketHandler } from "../../platform/network.ts";
import type { ForkGuard } from "../../replica/peers/fork-guard.ts";
import { encodeHead } from "../../wire/http1/head.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";
import { errorReply } from "../../wire/http1/reply.ts";

const PATH = "/skein/shards";
/** The declared length of the body: a petabyte. At its end the sender connects again. */
const BODY_BYTES = 10 ** 15 - 1;

export interface PeerStreamsOptions {
  readonly clock: Clock;
  readonly network: Network;
  readonly clusterId: bigint;
  /** The peer URLs of a member; none while it is unknown. */
  readonly urlsOf: (member: bigint) => readonly string[];
  /** The guard of the control group, whose history stands for that of the groups. */
  readonly forks: () => ForkGuard;
}

/** TLS and client certificates are those of the peer port. */
export class PeerStreams {
  readonly transport: SocketTransport;
  readonly #options: PeerStreamsOptions;
  #dials = 0;

  constructor(options: PeerStreamsOptions) {
    this.#options = options;
    this.transport = new SocketTransport({
      clock: options.clock,
      dial: (to, connected, failed) => this.#dial(to, connected, failed),
    });
  }

  /** Takes a request of the peer port. Returns null if it is for another route. */
  serve(exchange: Exchange, connection: PeerConnection): ReturnType<Serve> | null {
    const { target, headers } = exchange.request;
    if (target !== PATH) return null;
    const from = callerOf(exchange.request) ?? 0n;
    let handler: SocketHandler | null = null;
    let isOver = false;
    // Any response makes the sender close the connection.
    const refuse = (status: number, reason: string): void => {
      if (!isOver) exchange.reply(errorReply(status, reason));
      isOver = true;
      handler?.onClose(null);
    };
    if (headers.get("x-etcd-cluster-id") !== this.#options.clusterId.toString(16)) {
      refuse(412, "cluster ID mismatch");
    } else {
      const attach = (own: SocketHandler): void => void (handler = own);
      connection.onClose = () => handler?.onClose(null);
      this.transport.accept({ ...NO_SOCKET, attach, destroy: () => refuse(400, "stream closed") });
    }
    return {
      onBody: (bytes, start, end) => {
        if (isOver) return;
        if (this.#options.forks().mayStream(from)) handler!.onData(bytes.subarray(start, end));
        else refuse(409, FORKED);
      },
      onEnd: () => refuse(400, "stream ended"),
    };
  }

  #dial(to: bigint, connected: (socket: ByteSocket) => void, failed: (error: Error) => void): void {
    const { urlsOf, forks } = this.#options;
    const urls = urlsOf(to);
    this.#dials += 1;
    const url = urls[this.#dials % urls.length] ?? "";
    const onSocket = (socket: ByteSocket): void => {
      const fields = [
        hostField(url),
        ...forks().historyFields(),
        ["Content-Length", String(BODY_BYTES)],
      ] as const;
      connected({
        ...NO_SOCKET,
        attach: (handler) => {
          socket.attach({ ...handler, onData: () => socket.destroy() });
          socket.write(encodeHead(`POST ${PATH} HTTP/1.1`, fields));
        },
        write: (bytes) => {
          if (forks().mayStream(to)) return socket.write(bytes);
          socket.destroy();
          return false;
        },
        queuedBytes: () => socket.queuedBytes(),
        destroy: () => socket.destroy(),
      });
    };
    dialPeer(this.#options, url, onSocket, failed);
  }
}

/** Each stream goes one way, so either end uses only a part of a socket. */
const NO_SOCKET: ByteSocket = {
  remoteAddress: "",
  attach: () => {},
  write: () => true,
  queuedBytes: () => 0,
  pause: () => {},
  resume: () => {},
  end: () => {},
  destroy: () => {},
};
