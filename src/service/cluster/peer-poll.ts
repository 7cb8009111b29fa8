import { type PeerResponse, sendRequest } from "../../consensus/transport/http-client.ts";
import type { ClusterMember } from "../../state/membership/membership.ts";

/** Short enough to name an unreachable member within skeinctl's default timeout of 5 s. */
const POLL_TIMEOUT_MS = 2000;
/** A response holds a few names and numbers. */
const RESPONSE_BYTES_MAX = 64 * 1024;

/** One GET request to every peer URL of `members`, except those of the member `ownId`. */
export interface PeerPoll {
  readonly path: string;
  /** The body of each request. Default: none. */
  readonly body?: Uint8Array;
  readonly members: readonly ClusterMember[];
  readonly ownId: bigint;
  /** The time limit of each request. Default: 2 s. */
  readonly timeoutMs?: number;
  /** Called for each URL, with the member's index. Null means that there was no valid response. */
  readonly onResponse: (at: number, response: PeerResponse | null) => void;
  /** Called after the last response; synchronously if there is no other member. */
  readonly done: () => void;
}

/** Sends the requests of `poll`, all at once. */
export function pollPeers(platform: Parameters<typeof sendRequest>[0], poll: PeerPoll): void {
  const { path, members, ownId, timeoutMs = POLL_TIMEOUT_MS, onResponse, done } = poll;
  const targets = members.flatMap(({ id, peerUrls }, at) =>
    id === ownId ? [] : peerUrls.map((url) => ({ url, at })),
  );
  let pending = targets.length;
  if (pending === 0) done();
  const { body = new Uint8Array(0) } = poll;
  const limits = { timeoutMs, responseBytesMax: RESPONSE_BYTES_MAX };
  for (const { url, at } of targets) {
    sendRequest(platform, { url, method: "GET", path, body, ...limits }, (response) => {
      onResponse(at, response);
      pending -= 1;
      if (pending === 0) done();
    });
  }
}
