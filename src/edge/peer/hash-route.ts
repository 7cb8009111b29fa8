import { HASHES_MAX } from "../../service/maintenance/call-queue.ts";
import type { KvHashes } from "../../service/maintenance/kv-hashes.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";
import { wholeBody } from "../../wire/http1/whole-body.ts";
import {
  COMPARE_FIELD,
  compareText,
  encodeHashAnswer,
  GAPS_FIELD,
  readPeerHashRequest,
  type RepairHelper,
  REPORTER_FIELD,
  reporterText,
} from "../../service/maintenance/hash-messages.ts";
import type { PendingReads } from "../../service/reads.ts";
import { errorReply, methodNotAllowed } from "../../wire/http1/reply.ts";
import { gapsText, readGaps } from "../../state/mvcc/store/hash-gaps.ts";
import { SEALED } from "./sealed-port.ts";

/** A request holds one number. */
const REQUEST_BYTES_MAX = 4096;
/**
 * Peers are refused at this many hashes in flight, which clients alone cannot reach. A peer retries
 * after a timeout, and each further scan would slow the others.
 */
const IN_FLIGHT_MAX = 2 * HASHES_MAX;
/** Why a member has no hash. etcd's callers look for the first two texts. */
const REFUSALS = {
  compacted: "mvcc: required revision has been compacted",
  future: "mvcc: required revision is a future revision",
  damaged: "a page of this member's database is damaged",
} as const;
const BUSY = "too many hashes are being computed";

/** What a hash request of self-repair needs. */
export interface Comparing {
  readonly helper: RepairHelper;
  readonly reads: Pick<PendingReads<"cluster">, "scope" | "add">;
}

/** What `serveHash` needs besides the request. */
export interface HashRouteOptions {
  readonly clusterId: bigint;
  readonly hashes: KvHashes;
  /** Null if self-repair is off. */
  readonly comparing: Comparing | null;
  /** See `sealed-port.ts`. The hashes of successive revisions would give away short values. */
  readonly isSealed: boolean;
}

/** Serves `/members/hashkv`, which members use for corruption checks. */
export function serveHash(
  exchange: Exchange,
  { clusterId, hashes, comparing, isSealed }: HashRouteOptions,
): ReturnType<Serve> {
  const { method, headers } = exchange.request;
  const cluster = clusterId.toString(16);
  return wholeBody(REQUEST_BYTES_MAX, (body) => {
    const revision = body === null ? null : readPeerHashRequest(body);
    if (method !== "GET") {
      exchange.reply(methodNotAllowed("GET"));
    } else if ((headers.get("x-etcd-cluster-id") || cluster) !== cluster) {
      exchange.reply(errorReply(412, "cluster ID mismatch"));
    } else if (revision === null) {
      exchange.reply(errorReply(400, "error unmarshalling request"));
    } else if (isSealed && revision >= 0) {
      exchange.reply(errorReply(409, SEALED));
    } else if (hashes.inFlight >= IN_FLIGHT_MAX) {
      exchange.reply(errorReply(503, BUSY));
    } else if (comparing !== null && headers.has(COMPARE_FIELD)) {
      serveComparison(exchange, revision, hashes, comparing);
    } else {
      hashes.at(revision, (result) => {
        if (typeof result === "string") exchange.reply(errorReply(400, REFUSALS[result]));
        else
          exchange.reply({
            status: 200,
            headers: answerFields(cluster),
            body: encodeHashAnswer(hashes.revision, result),
          });
      });
    }
  });
}

/** Answers after a read index, so that only a member that is in touch with a leader counts. */
function serveComparison(
  { request, reply }: Exchange,
  revision: number,
  hashes: KvHashes,
  { helper, reads }: Comparing,
): void {
  const theirs = request.headers.get(COMPARE_FIELD)!;
  const asked = request.headers.get(GAPS_FIELD);
  const gaps = asked === "unreadable" ? asked : readGaps(asked);
  if (gaps === null) return reply(errorReply(400, `malformed ${GAPS_FIELD}`));
  const answer: Parameters<KvHashes["fresh"]>[1] = (own) => {
    if (typeof own === "string") return reply(errorReply(400, REFUSALS[own]));
    const reporter = helper.reporter();
    const fields = answerFields(reporter.clusterId.toString(16));
    if (own.gaps?.length) fields.push([GAPS_FIELD, gapsText(own.gaps)]);
    const body = encodeHashAnswer(hashes.revision, own);
    reply({ status: 200, headers: [...fields, [REPORTER_FIELD, reporterText(reporter)]], body });
    if (revision <= 0 || !theirs.startsWith(`${own.compactRevision}/`)) return;
    if (theirs === compareText(own)) helper.agreed(revision);
    else helper.differed();
  };
  reads.add(
    () => {
      if (hashes.inFlight >= IN_FLIGHT_MAX) reply(errorReply(503, BUSY));
      else hashes.fresh(revision, answer, gaps);
    },
    () => reply(errorReply(503, "this member has no leader")),
  );
}

function answerFields(cluster: string): HeadField[] {
  return [
    ["X-Etcd-Cluster-ID", cluster],
    ["Content-Type", "application/json"],
  ];
}
