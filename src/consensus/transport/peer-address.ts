import type { Clock } from "../../platform/clock.ts";
import type { Address, ByteSocket, Network } from "../../platform/network.ts";

const PORT_MAX = 65_535;

/**
 * The address of `http(s)://host:port` or `unix(s)://name:port`; null if the URL cannot be dialled.
 * Surrounding spaces are ignored.
 */
export function peerAddress(url: string): Address | null {
  const text = url.trim();
  const security = /^(?:https|unixs):/u.test(text) ? { tls: {} } : {};
  const file = /^unixs?:\/\/([^/?#\s]+)$/u.exec(text);
  if (file !== null) return { kind: "unix", path: file[1]!, ...security };
  const match = /^https?:\/\/(\[[^\]]+\]|[^:/]+):(\d+)$/u.exec(text);
  const port = Number(match?.[2]);
  if (match === null || port > PORT_MAX) return null;
  return { kind: "tcp", host: match[1]!.replace(/^\[|\]$/gu, ""), port, ...security };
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
  return ["Host", url.trim().replace(/^\w+:\/\//u, "")];
}
