import type { PeerResponse } from "../../consensus/transport/http-client.ts";
import { LAYOUT_FIELD } from "../../consensus/transport/identity.ts";
import { clusterId, memberId } from "../../state/membership/identity.ts";
import type { Platform } from "../../platform/platform.ts";
import type { MemberConfig } from "../config.ts";
import { DamageError, OtherLayoutError, type StartError } from "../start-error.ts";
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
  { name, initialCluster, initialClusterToken, shardLayout }: MemberConfig,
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
  const idOf = (peerUrls: readonly string[]): bigint =>
    memberId(platform.crypto, peerUrls, initialClusterToken);
  const ids = initialCluster.map(({ peerUrls }) => idOf(peerUrls));
  const read = ({ fields, body }: PeerResponse) => {
    const members = readMemberList(new TextDecoder().decode(body));
    const isOurs = fields.get("x-etcd-cluster-id") === clusterId(platform.crypto, ids).toString(16);
    return members && { members, isOurs, layout: fields.get(LAYOUT_FIELD) ?? "" };
  };
  tryUrls(platform, request, read, (reported) => {
    // A member that has rejoined since the bootstrap has another id, at the same URLs.
    const known = reported?.members.find(
      ({ id, peerUrls }) =>
        id === idOf(own.peerUrls) || (reported.isOurs && peerUrls.join() === own.peerUrls.join()),
    );
    // A member that has run before has published its client URLs.
    const hasRun = known !== undefined && known.clientUrls.length > 0;
    if (!hasRun) done(null);
    // A repair needs the layout, which was lost with the directory.
    else if (reported!.layout !== shardLayout) done(new OtherLayoutError(reported!.layout));
    else done(alreadyBootstrapped(known.id));
  });
}

function alreadyBootstrapped(id: bigint): StartError {
  return new DamageError(
    "log",
    `member ${id.toString(16)} has already been bootstrapped`,
    "Give it the data directory that it had. If that is lost, remove the member from the " +
      "cluster, add it again, and start it with --initial-cluster-state existing.",
  );
}
