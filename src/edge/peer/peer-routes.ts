import { utcText } from "../../base/text.ts";
import type { Membership } from "../../state/membership/membership.ts";
import { IDLE_LEASES_PATH, type PeerLeases } from "../../service/lease/peer-leases.ts";
import { encodeMember } from "../../storage/schema/members.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import type { Exchange, Serve } from "../../wire/http1/server.ts";
import type { MemberChanges } from "../../service/cluster/member-changes.ts";
import type { KvHashes } from "../../service/maintenance/kv-hashes.ts";
import type { PendingReads } from "../../service/reads.ts";
import {
  HASH_PATH,
  type RepairHelper,
  SNAPSHOT_REQUEST_PATH,
} from "../../service/maintenance/hash-messages.ts";
import { serveHash } from "./hash-route.ts";
import { type IdleLeasesSink, serveIdleLeases, serveLeases } from "./lease-routes.ts";
import { PROMOTE_PATH, servePromote } from "./promote-route.ts";
import { serveSnapshotRequest } from "./snapshot-route.ts";
import { RaftRoutes, type RaftRoutesOptions } from "../../consensus/transport/raft-routes.ts";
import type { PeerConnection } from "../../consensus/transport/snapshot-receiver.ts";
import type { Versions } from "../http/health-source.ts";
import {
  capabilityRefusal,
  ENCRYPTED_FIELD,
  LAYOUT_FIELD,
  LAYOUT_REFUSAL,
  ONE_LEARNER_FIELD,
} from "../../consensus/transport/identity.ts";
import { encodeMemberReportToBytes } from "../../proto/gen/skeinpb.ts";
import { encodeStatusResponseToBytes } from "../../proto/gen/etcdserverpb.ts";
import {
  type MemberStatuses,
  STATUS_PATH,
  VERSION_HEADER,
} from "../../service/cluster/member-statuses.ts";
import { PADDED_PROBE_TARGET, PADDING_BYTES } from "../../service/cluster/round-trip.ts";
import { TRANSFEREE_PATH, type TransfereeCheck } from "../../service/cluster/transferee-check.ts";
import { FEATURES_PATH, ownReport } from "../../service/settings/member-reports.ts";
import { errorReply, methodNotAllowed } from "../../wire/http1/reply.ts";

export interface PeerRoutesOptions extends RaftRoutesOptions {
  readonly clusterId: bigint;
  readonly memberId: bigint;
  readonly membership: Membership;
  readonly leases: PeerLeases;
  readonly onIdleLeases: IdleLeasesSink;
  readonly changes: MemberChanges;
  readonly hashes: KvHashes;
  readonly statuses: Pick<MemberStatuses, "own" | "skeinVersion">;
  readonly transfereeCheck: Pick<TransfereeCheck, "answer">;
  readonly reads: Pick<PendingReads<"cluster">, "scope" | "add">;
  /** See `Replica.keepsEtcdOut`. */
  readonly keepsEtcdOut: () => boolean;
  /** See `sealed-port.ts`. */
  readonly isSealed: () => boolean;
  /** True if this member encrypts its files. */
  readonly isEncrypted: boolean;
  readonly versions: () => Versions;
  /** Null if self-repair is off. */
  readonly repairHelper: RepairHelper | null;
}

type Route = (exchange: Exchange) => void;

/** Everything that is served on the peer port. */
export class PeerRoutes {
  readonly #options: PeerRoutesOptions;
  readonly #raft: RaftRoutes;
  readonly #routes: ReadonlyMap<string, Route>;

  constructor(options: PeerRoutesOptions) {
    this.#options = options;
    this.#raft = new RaftRoutes(options);
    this.#routes = new Map<string, Route>([
      ["/raft/probing", (exchange) => this.#probing(exchange)],
      ["/members", (exchange) => this.#members(exchange)],
      ["/version", (exchange) => this.#version(exchange)],
      ["/downgrade/enabled", (exchange) => this.#downgrade(exchange)],
      [FEATURES_PATH, (exchange) => this.#features(exchange)],
      [STATUS_PATH, (exchange) => this.#status(exchange)],
      [TRANSFEREE_PATH, (exchange) => this.#transferee(exchange)],
    ]);
  }

  /** Handles one request. */
  serve(exchange: Exchange, connection: PeerConnection): ReturnType<Serve> {
    const path = exchange.request.target.replace(/\?.*$/u, "");
    const refusal = capabilityRefusal(this.#options.membership.features, exchange.request.headers);
    // Monitoring may read the version. All other routes are for members.
    if (refusal !== null && path !== "/version") {
      return { onBody: () => {}, onEnd: () => exchange.reply(errorReply(412, refusal)) };
    }
    const route = this.#routes.get(path);
    if (path === "/leases" || path === "/leases/internal") {
      return serveLeases(exchange, this.#options.leases);
    }
    const { clusterId, hashes, reads, repairHelper: helper } = this.#options;
    if (path === IDLE_LEASES_PATH)
      return serveIdleLeases(exchange, clusterId, this.#options.onIdleLeases);
    if (path === HASH_PATH) {
      const comparing = helper && { helper, reads };
      const isSealed = this.#options.isSealed();
      return serveHash(exchange, { clusterId, hashes, comparing, isSealed });
    }
    if (path === SNAPSHOT_REQUEST_PATH && helper !== null) {
      return { onBody: () => {}, onEnd: () => serveSnapshotRequest(exchange, helper, reads) };
    }
    if (path.startsWith(PROMOTE_PATH)) {
      const { changes } = this.#options;
      return { onBody: () => {}, onEnd: () => servePromote(exchange, changes) };
    }
    if (route === undefined) return this.#raft.serve(exchange, connection);
    return { onBody: () => {}, onEnd: () => route(exchange) };
  }

  #probing({ request, reply }: Exchange): void {
    const padding = request.target === PADDED_PROBE_TARGET ? " ".repeat(PADDING_BYTES) : "";
    const now = utcText(this.#options.clock.wallMs());
    reply({
      status: 200,
      headers: [["Content-Type", "application/json"]],
      body: `{"OK":true,"Now":"${now}"}${padding}\n`,
    });
  }

  #members(exchange: Exchange): void {
    const { membership } = this.#options;
    const body = `[${membership.list().map(encodeMember).join(",")}]\n`;
    const { layout } = membership.rules;
    const fields: HeadField[] = this.#options.isEncrypted ? [[ENCRYPTED_FIELD, "true"]] : [];
    if (layout === "") {
      if (membership.allowsOneLearner) fields.push([ONE_LEARNER_FIELD, "true"]);
      this.#answerGet(exchange, "application/json", body, fields);
    } else if (exchange.request.headers.has("x-skein-capabilities")) {
      this.#answerGet(exchange, "application/json", body, [...fields, [LAYOUT_FIELD, layout]]);
    } else exchange.reply(errorReply(412, LAYOUT_REFUSAL));
  }

  #features(exchange: Exchange): void {
    const { memberId, membership } = this.#options;
    const report = ownReport(memberId, membership, this.#options.keepsEtcdOut());
    this.#answerGet(exchange, "application/protobuf", encodeMemberReportToBytes(report));
  }

  #status(exchange: Exchange): void {
    const { statuses } = this.#options;
    const body = encodeStatusResponseToBytes(statuses.own());
    const version: HeadField = [VERSION_HEADER, statuses.skeinVersion];
    this.#answerGet(exchange, "application/protobuf", body, [version]);
  }

  #transferee(exchange: Exchange): void {
    this.#options.transfereeCheck.answer(exchange.request.target, (body, fields) =>
      this.#answerGet(exchange, "text/plain", body, fields),
    );
  }

  /** A joining etcd trusts the first answer that it gets, so the read is linearizable. */
  #downgrade(exchange: Exchange): void {
    const { reads, membership } = this.#options;
    if (exchange.request.method !== "GET") {
      exchange.reply(methodNotAllowed("GET"));
      return;
    }
    reads.add(
      () => this.#answerGet(exchange, "text/plain", String(membership.downgradeTarget !== null)),
      () => exchange.reply(errorReply(500, "failed linearized read: context deadline exceeded")),
    );
  }

  #answerGet(
    { request, reply }: Exchange,
    type: string,
    body: string | Uint8Array,
    fields: readonly HeadField[] = [],
  ): void {
    if (request.method !== "GET") {
      reply(methodNotAllowed("GET"));
      return;
    }
    const cluster: HeadField = ["X-Etcd-Cluster-ID", this.#options.clusterId.toString(16)];
    reply({ status: 200, headers: [cluster, ["Content-Type", type], ...fields], body });
  }

  #version({ request, reply }: Exchange): void {
    if (request.method !== "GET") {
      reply(methodNotAllowed("GET"));
      return;
    }
    const { server, cluster, storage } = this.#options.versions();
    const text = `{"etcdserver":"${server}","etcdcluster":"${cluster}","storage":"${storage}"}`;
    reply({ status: 200, headers: [["Content-Type", "application/json"]], body: text });
  }
}
