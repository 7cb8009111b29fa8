import { parseUrl } from "../../base/address.ts";
import { trimSpace } from "../../base/text.ts";
import type { Clock } from "../../platform/clock.ts";
import type { Address, ByteSocket, Network } from "../../platform/network.ts";

/**
 * The address of `http(s)://host:port` or `unix(s)://path`; null if the URL cannot be dialled.
 * Surrounding spaces are ignored.
 */
export function peerAddress(url: string): Address | null {
  const parsed = parseUrl(url);
  if ("error" in parsed) return null;
  const { scheme, address } = parsed.value;
  if (address.kind === "unix" ? address.path === "" : address.port === 0) return null;
  return scheme === "https" || scheme === "unixs" ? { ...address, tls: {} } : address;
}

/**
 * Connects to a peer URL, and later calls either `connected` or `failed`. Every outgoing peer
 * connection is made here.
 */
export function dialPeer(
  { clock, network }: { readonly clock: Clock; readonly network: Network },
  url: string,
  connected: (socket: ByteSocket) => void,
  failed: (error: Error) => void,
): void {
  const address = peerAddress(url);
  if (address === null) clock.defer(() => failed(new Error(`cannot dial ${url}`)));
  else network.connect(address, connected, failed);
}

/** The `Host` header for a request to a peer URL. */
export function hostField(url: string): readonly ["Host", string] {
  // A socket's path is not a valid host: Go's server would answer 400.
  // Text: the URLs of members are decoded.
  return ["Host", /^\w+:\/\/(?:[^/?#]*@)?([^/?#@]+)/u.exec(trimSpace(url))?.[1] ?? "localhost"];
}

/** Why a peer may have accepted a connection, and then ended it without an HTTP response. */
export function closedEarly(url: string): string {
  const guess =
    peerAddress(url)?.tls === undefined
      ? "it may expect https"
      : "it may have refused this member's certificate";
  return `the peer closed the connection without an answer; ${guess}`;
}
