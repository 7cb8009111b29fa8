import { memberId } from "../../state/membership/identity.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../config.ts";
import { StartError } from "../start-error.ts";
import { tryUrls } from "./try-urls.ts";
import { readMemberList } from "./member-list.ts";

/** etcd's time for an answer: members that begin together do not answer each other yet. */
const ANSWER_MS = 1000;

/**
 * Before a member without a log begins a cluster, asks the others whether it has run before. `done`
 * gets null when it may start, else why not: without its old log it has forgotten how it voted and
 * what it acknowledged, while the others would still rely on both.
 */
export function checkFirstStart(
  platform: Pick<Platform, "clock" | "network" | "crypto">,
  { name, initialCluster, initialClusterToken }: MemberConfig,
  done: (error: StartError | null) => void,
): void {
  const own = initialCluster.find((each) => each.name === name);
  const others = initialCluster.filter((each) => each !== own);
  const urls = others.flatMap(({ peerUrls }) => peerUrls).sort();
  if (own === undefined || urls.length === 0) {
    done(null);
    return;
  }
  const question = { urls, method: "GET", path: "/members", timeoutMs: ANSWER_MS } as const;
  const read = ({ body }: { body: Uint8Array }): ReturnType<typeof readMemberList> =>
    readMemberList(new TextDecoder().decode(body));
  tryUrls(platform, question, read, (members) => {
    const id = memberId(platform.crypto, own.peerUrls, initialClusterToken);
    const known = members?.find((member) => member.id === id);
    // A member that has run before has told the others its client URLs.
    done(known === undefined || known.clientUrls.length === 0 ? null : begunBefore(id));
  });
}

function begunBefore(id: bigint): StartError {
  return new StartError(
    `member ${id.toString(16)} has already been bootstrapped`,
    "Give it the data directory that it had. If that is lost, remove the member from the " +
      "cluster, add it again, and start it with --initial-cluster-state existing.",
  );
}
