// One member's platform in virtual time, with peers whose answers a test sets.

import assert from "node:assert/strict";
import { MetricsRegistry } from "../../../base/metrics/registry.ts";
import { sendRequest } from "../../../consensus/transport/http-client.ts";
import { decodeMessage } from "../../../consensus/transport/message-codec.ts";
import { PeerPort } from "../../../edge/peer/peer-port.ts";
import type { HttpReply, HttpRequest } from "../../../platform/http.ts";
import type { Logger } from "../../../platform/logger.ts";
import { nodeCrypto } from "../../../platform/node/crypto.ts";
import { withResources } from "../../../platform/sched/resources.ts";
import { decodeV1 } from "../../../raft/conf-change-codec.ts";
import {
  HASH_PATH,
  REPORTER_FIELD,
  reporterText,
} from "../../../service/maintenance/hash-messages.ts";
import { VirtualClock } from "../../../sim/world/clock.ts";
import { VirtualDisk } from "../../../sim/world/disk.ts";
import { VirtualSwitch } from "../../../sim/world/network.ts";
import { SeededRandom } from "../../../sim/world/random.ts";
import { VirtualResolver } from "../../../sim/world/resolver.ts";
import { applyChange, refusalOfChange } from "../../../state/membership/changes.ts";
import { type ClusterMember, Membership } from "../../../state/membership/membership.ts";
import { encodeMember } from "../../../storage/schema/members.ts";
import { errorReply } from "../../../wire/http1/reply.ts";
import { wholeBody } from "../../../wire/http1/whole-body.ts";
import { httpUrl, type MemberConfig, memberConfig } from "../../config.ts";
import { makeDurableDirectory } from "../../storage/directories.ts";
import { Marks } from "../../../storage/marks.ts";
import { refusalOfOutsider } from "../outsiders.ts";
import { Routine, type Steps } from "../routine.ts";

/** The cluster's history. */
export const HISTORY = "1-1-3-1,2-4-20-7";
/** A history that has forked from the cluster's. */
export const FORK = "1-1-3-1,2-4-9-8";
const PEER_PORT = 2380;
const RUN_MS = 60_000;
const DIAL_MS = 100;
const BODY_BYTES_MAX = 4096;
const HEALTHY = {
  hash: 1,
  isCopy: false,
  isEtcd: false,
  isDown: false,
  history: HISTORY,
  clusterId: 0xc1n,
  raftStatus: 204,
  raftText: "",
};

/** How a peer differs from a healthy Skein member. */
export type PeerState = Partial<typeof HEALTHY & { id: bigint; members: readonly ClusterMember[] }>;

/** Member number `n`: by default a voter with that id, which has run. */
export function member(n: number, fields: Partial<ClusterMember> = {}): ClusterMember {
  const name = `m${n}`;
  const peerUrls = [`http://m${n}:${PEER_PORT}`];
  return { id: BigInt(n), name, peerUrls, clientUrls: ["http://c"], isLearner: false, ...fields };
}

/** The world of member 1. By default its cluster has the voters 1, 2 and 3. */
export class RepairRig {
  readonly clock = new VirtualClock();
  readonly disk = new VirtualDisk({ clock: this.clock, seed: 1 });
  readonly marks = new Marks(this.disk, "data");
  readonly membership = new Membership();
  /** Each log line, as level, message and JSON fields. */
  readonly logged: string[] = [];
  /** By member number. */
  peers: Record<number, PeerState> = {};
  readonly config: MemberConfig;
  readonly #network = new VirtualSwitch({ clock: this.clock, seed: 1 });
  readonly #logger: Logger = {
    enabled: () => true,
    log: (level, text, fields) =>
      void this.logged.push(`${level} ${text} ${JSON.stringify(fields)}`),
    with: () => this.#logger,
  };
  readonly platform = withResources(
    {
      clock: this.clock,
      disk: this.disk,
      network: this.#network.host("m1"),
      resolver: new VirtualResolver(this.clock),
      random: new SeededRandom(1),
      crypto: nodeCrypto,
      logger: this.#logger,
      metrics: new MetricsRegistry(),
    },
    2 ** 30,
  );
  readonly routine = new Routine(this.platform);
  readonly peerPort = this.#listen(1);

  constructor(config: Partial<MemberConfig> = {}, members = [member(1), member(2), member(3)]) {
    this.config = memberConfig({
      name: "m1",
      dataDir: "data",
      initialCluster: members,
      initialAdvertisePeerUrls: [httpUrl("m1", PEER_PORT)],
      ...config,
    });
    for (const dir of ["data", "data/member", "data/member/snap"])
      makeDurableDirectory(this.disk, dir);
    for (const each of members) this.membership.add(each);
    for (const n of [2, 3, 4, 5]) this.serve(n, this.#listen(n));
  }

  /** Runs `steps` to their end, and returns or throws what they do. */
  run<T>(steps: Steps<T>): T {
    let result: T | undefined;
    const keepResult = function* (): Steps<void> {
      result = yield* steps;
    };
    const error = this.wait<Error | null>((done) => this.routine.run(keepResult(), done));
    if (error !== null) throw error;
    return result!;
  }

  /** Runs the clock until `begin` calls back. */
  wait<T>(begin: (done: (result: T) => void) => void): T {
    const results: T[] = [];
    begin((result) => void results.push(result));
    assert.ok(
      this.clock.runUntil(() => results.length > 0, RUN_MS),
      "it still waits",
    );
    return results[0]!;
  }

  /** From now on, member 2 dials the member that the cluster lists at member 1's URL. */
  keepDialling(): void {
    const [url] = member(1).peerUrls as [string];
    const id = this.membership.list().find(({ peerUrls }) => peerUrls.includes(url))?.id ?? 0n;
    const fields = [
      ["X-Server-From", "2"],
      ["X-PeerURLs", member(2).peerUrls.join()],
      ["X-Raft-To", id.toString(16)],
    ] as const;
    const request = { url, method: "GET", path: "/raft", fields, timeoutMs: DIAL_MS } as const;
    sendRequest(this.platform, request, () => {});
    this.clock.startTimer(DIAL_MS, () => this.keepDialling());
  }

  /** Answers the requests to `port` as member `n`. */
  serve(n: number, port: PeerPort): void {
    port.attach(({ request, reply }) =>
      wholeBody(BODY_BYTES_MAX, (body) => reply(this.#answer(n, request, body!))),
    );
  }

  #listen(n: number): PeerPort {
    const port = new PeerPort(this.platform);
    const { address } = httpUrl(`m${n}`, PEER_PORT);
    this.#network.host(`m${n}`).listen(
      address,
      (socket) => port.accept(socket),
      () => {},
    );
    return port;
  }

  #answer(n: number, { target, method, headers }: HttpRequest, body: Uint8Array): HttpReply {
    const { membership } = this;
    const peer = { ...HEALTHY, id: BigInt(n), members: membership.list(), ...this.peers[n] };
    const cluster = peer.clusterId.toString(16);
    const isForeign = (headers.get("x-etcd-cluster-id") ?? cluster) !== cluster;
    switch (peer.isDown || isForeign ? "" : `${method} ${target}`) {
      case "GET /members": {
        const list = `[${peer.members.map(encodeMember).join()}]`;
        return { status: 200, headers: [["X-Etcd-Cluster-ID", cluster]], body: list };
      }
      case `GET ${HASH_PATH}`: {
        const reporter = reporterText({ ...peer, isLeader: n === 2, databaseBytes: 0 });
        const answer = JSON.stringify({ header: { revision: 9 }, hash: peer.hash });
        const isPlain = peer.isEtcd || !headers.has("x-skein-compare");
        return { status: 200, headers: isPlain ? [] : [[REPORTER_FIELD, reporter]], body: answer };
      }
      case "POST /raft": {
        const message = decodeMessage(body, 0, body.length)!;
        const refusal = refusalOfOutsider(membership, message);
        if (refusal !== null && peer.raftStatus === 204) return errorReply(409, refusal);
        const change = decodeV1(message.entries[0]!.data);
        const isTaken = peer.raftStatus === 204 && refusalOfChange(membership, change, 9) === null;
        if (isTaken) applyChange(membership, change);
        if (isTaken) membership.successors.add(message.from);
        return {
          status: peer.raftStatus,
          headers: [["X-Etcd-Cluster-ID", cluster]],
          body: peer.raftText,
        };
      }
      default:
        return { status: 503, headers: [], body: "" };
    }
  }
}
