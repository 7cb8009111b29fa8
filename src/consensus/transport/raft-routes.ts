import {
  CAPABILITIES_FIELD,
  FAILOVER_FIELD,
  failoverFields,
  HISTORY_FIELD,
  type Identity,
  isCompatible,
  readLeaderPriority,
} from "./identity.ts";
import { decodeMessage } from "./message-codec.ts";
import type { Traffic } from "./peer-metrics.ts";
import { BATCH_PATH } from "./pipeline.ts";
import { REMOVED_TEXTS } from "./removal.ts";
import { StreamKind } from "./stream-dialer.ts";
import type { Transport } from "./transport.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Disk } from "../../platform/disk.ts";
import type { Logger } from "../../platform/logger.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { Message } from "../../raft/message.ts";
import type { ChunkedBody } from "../../wire/http1/chunked-body.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";
import { wholeBody } from "../../wire/http1/whole-body.ts";
import {
  BODY_BYTES_FIELD,
  type PeerConnection,
  type ReceivedSnapshot,
  SnapshotReceiver,
} from "./snapshot-receiver.ts";
import type { HttpReply, HttpRequest } from "../../platform/http.ts";
import { errorReply, methodNotAllowed } from "../../wire/http1/reply.ts";

/** The limit for a posted message: several times the largest client request. */
const POST_BYTES_MAX = 64 * 1024 * 1024;
const STREAM_PATH = "/raft/stream/";
const SNAPSHOT_PATH = "/raft/snapshot";
/** The answer to a member with another history. */
export const FORKED = "history mismatch";

export interface RaftRoutesOptions {
  readonly transport: Transport;
  /** Whether member `id` was removed from the cluster. */
  readonly isRemoved: (id: bigint) => boolean;
  /** Why a posted message must not reach Raft, or null. */
  readonly refusalOf?: (message: Message) => string | null;
  readonly clock: Clock;
  readonly disk: Disk;
  readonly logger: Logger;
  /** `<data>/member/snap`. */
  readonly snapDir: string;
  /** Checks a received database. Calls `done` once, with the problem or null. */
  readonly verifySnapshot: (
    snapshot: ReceivedSnapshot,
    done: (problem: string | null) => void,
  ) => void;
  /** A Raft snapshot has been received, synced to a temporary file, and verified. */
  readonly onSnapshot: (snapshot: ReceivedSnapshot) => void;
}

type BodyHandler = ReturnType<Serve>;
const IGNORE_BODY: BodyHandler = { onBody: () => {}, onEnd: () => {} };

/** The receiving half of the transport: `/raft`, `/raft/stream/…` and `/raft/snapshot`. */
export class RaftRoutes {
  readonly #transport: Transport;
  readonly #identity: Identity;
  readonly #isRemoved: (id: bigint) => boolean;
  readonly #options: RaftRoutesOptions;
  /** Counts incoming Raft snapshots, to give each a unique file name. */
  #snapshots = 0;
  /** Why the last Raft snapshot was refused; empty if it was accepted. */
  #refusal = "";

  constructor(options: RaftRoutesOptions) {
    this.#options = options;
    this.#transport = options.transport;
    this.#identity = options.transport.identity;
    this.#isRemoved = options.isRemoved;
  }

  /** Serves a request whose path begins with `/raft`. */
  serve(exchange: Exchange, connection: PeerConnection): BodyHandler {
    const { method, target: path } = exchange.request;
    const isStream = path.startsWith(STREAM_PATH);
    const allowed = isStream ? "GET" : "POST";
    if (!isStream && path !== "/raft" && path !== BATCH_PATH && path !== SNAPSHOT_PATH) {
      exchange.reply(errorReply(404, "404 page not found"));
    } else if (method !== allowed) {
      exchange.reply(methodNotAllowed(allowed));
    } else if (this.#checkCaller(exchange)) {
      if (path === SNAPSHOT_PATH) return this.#snapshot(exchange, connection);
      if (!isStream) return this.#post(exchange);
      this.#stream(exchange, path.slice(STREAM_PATH.length), connection);
    }
    return IGNORE_BODY;
  }

  /** Refuses callers of another cluster or an incompatible version. */
  #checkCaller({ request, reply }: Exchange): boolean {
    const { headers } = request;
    const { clusterId } = this.#identity;
    const server = headers.get("x-server-version");
    const refuse = (text: string): boolean => {
      const refusal = errorReply(412, text);
      reply({ ...refusal, headers: [clusterField(this.#identity), ...refusal.headers] });
      return false;
    };
    if (!isCompatible(this.#identity, server, headers.get("x-min-cluster-version"))) {
      return refuse("incompatible version");
    }
    const isOurs = headers.get("x-etcd-cluster-id") === clusterId.toString(16);
    return isOurs || refuse("cluster ID mismatch");
  }

  /** Accepts callers that this member does not know yet: the others may already have added them. */
  #learnRemote(request: HttpRequest, from: bigint | null): void {
    const urls = request.headers.get("x-peerurls") ?? "";
    if (from === null || urls === "" || this.#isRemoved(from)) return;
    this.#transport.addRemote(from, urls.split(","));
  }

  /** Registers the sender of a POST. Returns its metrics if it is a member. */
  #beginPost(request: HttpRequest): Traffic | undefined {
    const from = callerOf(request);
    this.#learnRemote(request, from);
    return from === null ? undefined : this.#transport.trafficFrom(from);
  }

  #post(exchange: Exchange): BodyHandler {
    const traffic = this.#beginPost(exchange.request);
    return wholeBody(POST_BYTES_MAX, (body) => {
      const message = body === null ? null : messageOf(body);
      traffic?.bytes.add(body?.length ?? 0);
      if (message === null) traffic?.failures.add(1);
      if (body === null) this.#refuse(exchange, 400, "error reading raft message");
      else this.#take(exchange, message);
    });
  }

  #snapshot(exchange: Exchange, connection: PeerConnection): BodyHandler {
    const traffic = this.#beginPost(exchange.request);
    const { clock, disk, snapDir: dir, onSnapshot } = this.#options;
    const beganMs = clock.monotonicMs();
    let lastSyncMs = 0;
    const onSynced = (syncMs: number): void => void (lastSyncMs = syncMs);
    traffic?.snapshotBegan();
    const respond = (result: ReceivedSnapshot | string): void => {
      this.#noteRefusal(typeof result === "string" ? result : "");
      const isAccepted = typeof result !== "string" && this.#accepts(exchange, result.message);
      const nowMs = clock.monotonicMs();
      traffic?.snapshotEnded(isAccepted, nowMs - beganMs);
      if (typeof result === "string") {
        this.#refuse(exchange, 400, `failed to decode raft message (${result})`);
      } else if (isAccepted) {
        exchange.reply({ status: 204, headers: [clusterField(this.#identity)], body: "" });
        onSnapshot({ ...result, history: historyOf(exchange.request) });
      } else {
        // If that fails, the next start removes it.
        disk.submit([{ op: "unlink", path: result.path }], () => {});
      }
    };
    // The response waits for the check, or the leader would send another snapshot meanwhile.
    const onDone = (result: ReceivedSnapshot | string): void => {
      if (typeof result === "string") return respond(result);
      traffic?.snapshotSaved?.(clock.monotonicMs() - beganMs, lastSyncMs);
      this.#options.verifySnapshot(result, (problem) => {
        if (problem !== null) disk.submit([{ op: "unlink", path: result.path }], () => {});
        respond(problem ?? result);
      });
    };
    this.#snapshots += 1;
    const serial = this.#snapshots;
    const { headers } = exchange.request;
    const bodyBytes = Number(headers.get("content-length") ?? headers.get(BODY_BYTES_FIELD) ?? 0);
    const flow = { connection, bodyBytes, onSynced, onDone };
    const receiver = new SnapshotReceiver({
      disk,
      dir,
      serial,
      bodyBytes: flow.bodyBytes,
      connection: flow.connection,
      onSynced: flow.onSynced,
      onDone: flow.onDone,
    });
    connection.onClose = () => receiver.abort();
    return {
      onBody: (bytes, start, end) => {
        traffic?.bytes.add(end - start);
        receiver.onBody(bytes, start, end);
      },
      onTrailer: (line) => receiver.onTrailer(line),
      onEnd: () => receiver.onEnd(),
    };
  }

  /**
   * Logs why a Raft snapshot was refused. Repeats are omitted, because the leader retries several
   * times per second.
   */
  #noteRefusal(reason: string): void {
    if (reason !== "" && reason !== this.#refusal) {
      const text = "failed to receive a Raft snapshot; the leader will retry";
      this.#options.logger.log("warn", text, { error: reason });
    }
    this.#refusal = reason;
  }

  #take(exchange: Exchange, message: Message | null): void {
    if (message === null) {
      this.#refuse(exchange, 400, "error unmarshalling raft message");
    } else if (this.#accepts(exchange, message)) {
      // A member may forward a proposal from a member that has since been removed.
      if (!this.#isRemoved(message.from)) {
        const refusal = this.#options.refusalOf?.(message) ?? null;
        if (refusal !== null) return this.#refuse(exchange, 409, refusal);
        this.#transport.receive(message, supportsFailover(exchange));
      }
      exchange.reply({ status: 204, headers: [clusterField(this.#identity)], body: "" });
    }
  }

  /** Refuses messages for another member, and requests of removed members, which then stop. */
  #accepts(exchange: Exchange, message: Message): boolean {
    const caller = callerOf(exchange.request);
    if (this.#isRemoved(caller ?? message.from)) {
      const json = JSON.stringify({ message: REMOVED_TEXTS[403] });
      exchange.reply({
        status: 403,
        headers: [
          clusterField(this.#identity),
          fromField(this.#identity),
          ["Content-Type", "application/json"],
        ],
        body: json,
      });
      return false;
    }
    // Not 403, which an etcd sender would take as its own removal.
    if (message.to !== this.#identity.memberId) {
      this.#refuse(exchange, 412, "cannot process message to mismatch member");
      return false;
    }
    if (!this.#transport.handshake(caller ?? message.from, historyOf(exchange.request))) {
      this.#refuse(exchange, 412, FORKED);
      return false;
    }
    return true;
  }

  #stream(exchange: Exchange, rest: string, connection: PeerConnection): void {
    const [kind = "", id = ""] = rest.split("/");
    const from = hexId(id);
    const to = exchange.request.headers.get("x-raft-to") ?? "";
    const isKnown = kind === StreamKind.append || kind === StreamKind.message;
    const open = (): ChunkedBody => this.#open(exchange, from!, connection);
    if (!isKnown || from === null) {
      this.#refuse(exchange, 404, isKnown ? "invalid from" : "invalid path");
    } else if (this.#isRemoved(from)) {
      exchange.reply(removedReply(this.#identity));
    } else if (to !== this.#identity.memberId.toString(16)) {
      const wantedId = hexId(to);
      if (wantedId !== null) this.#transport.noteMisdirected(from, wantedId);
      this.#refuse(exchange, 412, "to field mismatch");
    } else if (!this.#transport.handshake(from, historyOf(exchange.request))) {
      this.#refuse(exchange, 412, FORKED);
    } else if (!this.#transport.attach(from, kind, open, supportsFailover(exchange))) {
      this.#learnRemote(exchange.request, callerOf(exchange.request));
      this.#refuse(exchange, 404, "error sender not found");
    }
  }

  #open(exchange: Exchange, from: bigint, connection: PeerConnection): ChunkedBody {
    const { serverVersion } = this.#identity;
    const body = exchange.stream([
      ["X-Server-Version", serverVersion],
      clusterField(this.#identity),
      CAPABILITIES_FIELD,
      ...failoverFields(this.#identity),
    ]);
    connection.onClose = () => this.#transport.detach(from, body);
    this.#transport.setLeaderPriority(from, readLeaderPriority(exchange.request.headers));
    this.#transport.setServerVersion(from, exchange.request.headers.get("x-server-version"));
    return body;
  }

  #refuse(exchange: Exchange, status: number, text: string): void {
    exchange.reply(refusalReply(this.#identity, status, text));
  }
}

/** The part of its identity that a member puts into a refusal. */
export type Responder = Pick<Identity, "memberId" | "clusterId" | "serverVersion">;

/** The answer to a removed member that dials a stream. */
export function removedReply(own: Responder): HttpReply {
  return refusalReply(own, 410, REMOVED_TEXTS[410], [fromField(own)]);
}

/** etcd checks the version before the status, and ignores an answer without one. */
function refusalReply(
  own: Responder,
  status: number,
  text: string,
  fields: HeadField[] = [],
): HttpReply {
  const { headers, body } = errorReply(status, text);
  const version: HeadField = ["X-Server-Version", own.serverVersion];
  return { status, headers: [version, clusterField(own), ...fields, ...headers], body };
}

function clusterField({ clusterId }: Responder): HeadField {
  return ["X-Etcd-Cluster-ID", clusterId.toString(16)];
}

/** Names this member to a removed caller, which may have expected another one at this URL. */
function fromField({ memberId }: Responder): HeadField {
  return ["X-Server-From", memberId.toString(16)];
}

function messageOf(body: Uint8Array): ReturnType<typeof decodeMessage> {
  try {
    return decodeMessage(body, 0, body.length);
  } catch (error) {
    if (error instanceof ProtoError) return null;
    throw error;
  }
}

/** The member that a request claims to come from, or null. */
export function callerOf({ headers }: HttpRequest): bigint | null {
  return hexId(headers.get("x-server-from") ?? "");
}

/** The member that a request for a stream is addressed to, or null. */
export function dialledIdOf({ headers }: HttpRequest): bigint | null {
  return hexId(headers.get("x-raft-to") ?? "");
}

function supportsFailover({ request }: Exchange): boolean {
  return request.headers.has(FAILOVER_FIELD);
}

function historyOf({ headers }: HttpRequest): string {
  return headers.get(HISTORY_FIELD) ?? "";
}

function hexId(text: string): bigint | null {
  return /^[0-9a-f]{1,16}$/u.test(text) ? BigInt(`0x${text}`) : null;
}
