import { ByteWriter } from "../../base/byte-writer.ts";
import { HISTORY_FIELD } from "../../consensus/transport/identity.ts";
import {
  decodeLeaseCheckpointRequest,
  decodeLeaseKeepAliveRequest,
  encodeLeaseKeepAliveResponseToBytes,
  type LeaseCheckpoint,
} from "../../proto/gen/etcdserverpb.ts";
import { decodeLeaseInternalRequest } from "../../proto/gen/leasepb.ts";
import { ProtoError } from "../../proto/wire.ts";
import type { NoLease, PeerLeases } from "../../service/lease/peer-leases.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";
import { wholeBody } from "../../wire/http1/whole-body.ts";
import { errorReply, methodNotAllowed } from "../../wire/http1/reply.ts";

/** etcd's limit for a request. */
const REQUEST_BYTES_MAX = 64 * 1024;
const PROTOBUF: readonly HeadField[] = [["Content-Type", "application/protobuf"]];

/**
 * Serves `/leases` and `/leases/internal`: keep-alives and TTL requests forwarded to the leader.
 */
export function serveLeases(exchange: Exchange, leases: PeerLeases): ReturnType<Serve> {
  return servePost(exchange, (body) => {
    if (exchange.request.target === "/leases") renew(exchange, leases, body);
    else timeToLive(exchange, leases, body);
  });
}

/** Takes the former leader's report of idle leases. */
export type IdleLeasesSink = (term: number, leases: readonly LeaseCheckpoint[]) => void;

/** Serves `IDLE_LEASES_PATH`. */
export function serveIdleLeases(
  exchange: Exchange,
  clusterId: bigint,
  sink: IdleLeasesSink,
): ReturnType<Serve> {
  const { request, reply } = exchange;
  return servePost(exchange, (body) => {
    const isOwn = request.headers.get("x-etcd-cluster-id") === clusterId.toString(16);
    if (!isOwn) return reply(errorReply(412, "cluster ID mismatch"));
    const { checkpoints } = decodeLeaseCheckpointRequest(body, 0, body.length);
    sink(Number(/\?term=(\d+)$/u.exec(request.target)?.[1]), checkpoints);
    reply({ status: 204, headers: [], body: "" });
  });
}

function servePost(exchange: Exchange, handle: (body: Uint8Array) => void): ReturnType<Serve> {
  return wholeBody(REQUEST_BYTES_MAX, (body) => {
    if (exchange.request.method !== "POST") {
      exchange.reply(methodNotAllowed("POST"));
      return;
    }
    if (body === null) {
      exchange.reply(errorReply(413, "request body too large"));
      return;
    }
    try {
      handle(body);
    } catch (error) {
      if (!(error instanceof ProtoError)) throw error;
      exchange.reply(errorReply(400, "error unmarshalling request"));
    }
  });
}

function renew(exchange: Exchange, leases: PeerLeases, body: Uint8Array): void {
  const { id } = decodeLeaseKeepAliveRequest(body, 0, body.length);
  const done = (ttl: number | NoLease): void => {
    if (typeof ttl === "string") refuse(exchange, ttl, 400);
    else {
      const answer = encodeLeaseKeepAliveResponseToBytes({ header: undefined, id, ttl });
      exchange.reply({ status: 200, headers: PROTOBUF, body: answer });
    }
  };
  // Only Skein members present their history.
  if (exchange.request.headers.get(HISTORY_FIELD) === undefined) leases.renewForEtcd(id, done);
  else leases.renew(id, done);
}

function timeToLive(exchange: Exchange, leases: PeerLeases, body: Uint8Array): void {
  const { leaseTimeToLiveRequest } = decodeLeaseInternalRequest(body, 0, body.length);
  const { id = 0n, keys = false } = leaseTimeToLiveRequest ?? {};
  leases.timeToLive(id, keys, (answer) => {
    if (typeof answer === "string") {
      refuse(exchange, answer, 500);
      return;
    }
    const out = new ByteWriter();
    out.byte(0x0a);
    out.varint(answer.length);
    out.raw(answer, 0, answer.length);
    exchange.reply({ status: 200, headers: PROTOBUF, body: out.bytes.slice(0, out.length) });
  });
}

function refuse(exchange: Exchange, why: NoLease, status: number): void {
  if (why === "not found") exchange.reply(errorReply(404, "lease not found"));
  else exchange.reply(errorReply(status, "not a primary lessor"));
}
