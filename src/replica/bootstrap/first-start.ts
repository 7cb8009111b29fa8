import { memberId } from "../../state/membership/identity.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../config.ts";
import { StartError } from "../start-error.ts";
import { tryUrls } from "./try-urls.ts";
import { readMemberList } from "./member-list.ts";

/** etcd's timeout. It is short because etcd members that bootstrap together do not respond yet. */
const RESPONSE_TIMEOUT_MS = 1000;

/**
 * Checks with the peers that a member without a WAL has not run before. Such a member would have
 * forgotten its votes and acknowledgements, on which the peers rely. `done` gets null if the member
 * may bootstrap.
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
  const request = {
    urls,
    method: "GET",
    path: "/members",
    timeoutMs: RESPONSE_TIMEOUT_MS,
  } as const;
  const read = ({ body }: { body: Uint8Array }): ReturnType<typeof readMemberList> =>
    readMemberList(new TextDecoder().decode(body));
  tryUrls(platform, request, read, (members) => {
    const id = memberId(platform.crypto, own.peerUrls, initialClusterToken);
    const known = members?.find((member) => member.id === id);
    // A member that has run before has published its client URLs.
    done(known === undefined || known.clientUrls.length === 0 ? null : alreadyBootstrapped(id));
  });
}

function alreadyBootstrapped(id: bigint): StartError {
  return new StartError(
    `member ${id.toString(16)} has already been bootstrapped`,
    "Give it the data directory that it had. If that is lost, remove the member from the " +
      "cluster, add it again, and start it with --initial-cluster-state existing.",
  );
}
