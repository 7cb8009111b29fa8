import { trimAsciiEnd } from "../../base/text.ts";
import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import type { Platform } from "../../platform/platform.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";
import {
  encodePeerHashRequest,
  HASH_PATH,
  type HashAnswer,
  readHashAnswer,
} from "../../service/maintenance/hash-messages.ts";

/** The local member, as the sender of hash requests. */
export interface Requester {
  readonly platform: Pick<Platform, "clock" | "network" | "logger">;
  readonly memberId: bigint;
  readonly clusterId: bigint;
  readonly membership: Membership;
  /** Time limit for each address of a member, ms. */
  readonly timeoutMs: number;
}

/** The answer of one member. */
export interface PeerHash {
  readonly id: bigint;
  /** Null when the member cannot be reached or has no such hash. */
  readonly answer: HashAnswer | null;
}

/** Requests the hash at `revision` from every peer. */
export function requestHashes(
  requester: Requester,
  revision: number,
  done: (peers: readonly PeerHash[]) => void,
): void {
  const others = requester.membership
    .list()
    .filter(({ id, peerUrls }) => id !== requester.memberId && peerUrls.length > 0);
  const answers = new Map<bigint, HashAnswer | null>();
  if (others.length === 0) done([]);
  for (const member of others) {
    requestHash(requester, member, revision, (answer) => {
      answers.set(member.id, answer);
      if (answers.size < others.length) return;
      done(others.map(({ id }) => ({ id, answer: answers.get(id) ?? null })));
    });
  }
}

function requestHash(
  { platform, memberId, clusterId, timeoutMs }: Requester,
  { id, peerUrls: urls }: ClusterMember,
  revision: number,
  done: (answer: HashAnswer | null) => void,
): void {
  const fields: HeadField[] = [
    ["Content-Type", "application/json"],
    // A forced member refuses its former peers, which would raise CORRUPT for its hash.
    ["X-Server-From", memberId.toString(16)],
    ["X-Etcd-Cluster-ID", clusterId.toString(16)],
  ];
  const body = encodePeerHashRequest(revision);
  let error = "no answer";
  const read = (answer: PeerResponse): HashAnswer | null => {
    if (answer.status === 200) return readHashAnswer(answer.body);
    error = trimAsciiEnd(new TextDecoder().decode(answer.body));
    return null;
  };
  const request = { urls, method: "GET", path: HASH_PATH, fields, body, timeoutMs } as const;
  tryUrls(platform, request, read, (answer) => {
    if (answer === null) {
      const what = { "peer-id": id.toString(16), "requested-revision": revision, error };
      platform.logger.log("warn", "failed to fetch the hash of a member", what);
    }
    done(answer);
  });
}
