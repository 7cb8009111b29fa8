import type { ClusterMember, Membership } from "../../state/membership/membership.ts";
import type { Answer } from "../../consensus/transport/http-client.ts";
import type { Platform } from "../../platform/platform.ts";
import type { HeadField } from "../../wire/http1/head.ts";
import { tryUrls } from "../bootstrap/try-urls.ts";
import {
  encodeHashQuestion,
  HASH_PATH,
  type HashAnswer,
  readHashAnswer,
} from "../../service/maintenance/hash-messages.ts";

/** What is needed to ask the other members. */
export interface Asker {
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

/** Asks all other members for their hash at `revision`; `done` gets what they said, by id. */
export function requestHashes(
  asker: Asker,
  revision: number,
  done: (peers: readonly PeerHash[]) => void,
): void {
  const others = asker.membership
    .list()
    .filter(({ id, peerUrls }) => id !== asker.memberId && peerUrls.length > 0);
  const answers = new Map<bigint, HashAnswer | null>();
  if (others.length === 0) done([]);
  for (const member of others) {
    askOne(asker, member, revision, (answer) => {
      answers.set(member.id, answer);
      if (answers.size < others.length) return;
      done(others.map(({ id }) => ({ id, answer: answers.get(id) ?? null })));
    });
  }
}

function askOne(
  { platform, clusterId, timeoutMs }: Asker,
  { id, peerUrls: urls }: ClusterMember,
  revision: number,
  done: (answer: HashAnswer | null) => void,
): void {
  const fields: HeadField[] = [
    ["Content-Type", "application/json"],
    ["X-Etcd-Cluster-ID", clusterId.toString(16)],
  ];
  const body = encodeHashQuestion(revision);
  let error = "no answer";
  const read = (answer: Answer): HashAnswer | null => {
    if (answer.status === 200) return readHashAnswer(answer.body);
    error = new TextDecoder().decode(answer.body).trimEnd();
    return null;
  };
  const question = { urls, method: "GET", path: HASH_PATH, fields, body, timeoutMs } as const;
  tryUrls(platform, question, read, (answer) => {
    if (answer === null) {
      const what = { "peer-id": id.toString(16), "requested-revision": revision, error };
      platform.logger.log("warn", "a member did not tell its hash", what);
    }
    done(answer);
  });
}
