// Parses, normalises and classifies addresses as Go's `net` and `net/url` do. Flags, membership
// changes and peer connections all use this module. Names are resolved by `platform/resolver.ts`.

import { parseGoUrl, splitHostPort } from "./go-url.ts";
import { canonicalIp, withoutZone } from "./ip.ts";
import { trimSpace } from "./text.ts";

/** An IP address or host name with a port, or the path of a unix socket. */
export type SocketAddress =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  | { readonly kind: "unix"; readonly path: string };

/** A URL that a member listens on or advertises. */
export interface MemberUrl {
  /** Plain or TLS, over TCP or a unix socket. */
  readonly scheme: "http" | "https" | "unix" | "unixs";
  readonly address: SocketAddress;
  /** The URL as Go prints it. This text is advertised and logged, and determines member ids. */
  readonly text: string;
}

type Parsed<T> = { readonly value: T } | { readonly error: string };

const PORT_MAX = 65_535;

/** True if `host` is a name, as opposed to an IP address or the empty host. */
export function isHostName(host: string): boolean {
  return host !== "" && !host.includes(":") && canonicalIp(host) === null;
}

/** `host:port`, with an IPv6 address in brackets. */
export function joinHostPort(host: string, port: number): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** True if only this machine can reach the address. */
export function isLoopback({ address }: Pick<MemberUrl, "address">): boolean {
  if (address.kind === "unix" || address.host === "localhost") return true;
  const ip = canonicalIp(address.host) ?? "";
  return ip === "::1" || ip.startsWith("127.");
}

/** True for a wildcard address, which stands for all addresses of this machine. */
export function isUnspecified({ address }: Pick<MemberUrl, "address">): boolean {
  if (address.kind === "unix") return false;
  const ip = canonicalIp(address.host);
  return address.host === "" || ip === "0.0.0.0" || ip === "::";
}

/**
 * Parses a URL, with etcd's or Go's error text. etcd checks the port's range only when it dials;
 * pass Infinity as `portMax` for that behaviour.
 *
 * Invariant: no etcd member panics on a URL that this function accepts, or on its `text`.
 */
export function parseUrl(given: string, portMax = PORT_MAX): Parsed<MemberUrl> {
  // Text: callers decode a URL before they parse it.
  const written = trimSpace(given);
  const url = parseGoUrl(written);
  if ("error" in url) return { error: `parse ${JSON.stringify(written)}: ${url.error}` };
  const { scheme, path, text } = url;
  // Members send their URLs to each other in one header, and parse each part of it again.
  if (text.includes(",") || "error" in parseGoUrl(text)) {
    return { error: `URL must not contain a comma, or a zone that is not ASCII: ${written}` };
  }
  if (scheme === "unix" || scheme === "unixs") {
    return {
      value: { scheme, address: { kind: "unix", path: url.opaque + url.host + path }, text },
    };
  }
  if (scheme !== "http" && scheme !== "https") {
    return { error: `URL scheme must be http, https, unix, or unixs: ${written}` };
  }
  const parts = splitHostPort(url.host);
  if (parts === null) {
    return { error: `URL address does not have the form "host:port": ${written}` };
  }
  if (path !== "") return { error: `URL must not contain a path: ${written}` };
  const host = parts[0];
  const port = Number(parts[1]);
  if (port > portMax) return { error: `port above ${portMax}: ${written}` };
  return { value: { scheme, address: { kind: "tcp", host, port }, text } };
}

/** The address of a URL; null if the URL is invalid. */
export function addressOf(url: string): SocketAddress | null {
  const parsed = parseUrl(url);
  return "error" in parsed ? null : parsed.value.address;
}

/**
 * One text for all spellings of a URL's scheme and address. Compare URLs by this, but never store
 * it. Host names are not resolved, and an invalid URL is returned unchanged.
 */
export function comparableUrl(url: string): string {
  const parsed = parseUrl(url);
  if ("error" in parsed) return url;
  const { scheme, address } = parsed.value;
  if (address.kind === "unix") return `${scheme}://${address.path}`;
  const bare = withoutZone(address.host);
  const host = (canonicalIp(bare) ?? bare) + address.host.slice(bare.length);
  return `${scheme}://${joinHostPort(host, address.port)}`;
}

/** How a dual-stack listener reports an IPv4 client. */
const IPV4_MAPPED = "[::ffff:";

/** Removes the port from a connection's remote address. The address of a unix socket has none. */
export function hostOf(address: string): string {
  const colon = address.lastIndexOf(":");
  if (colon < 0) return address;
  if (address.startsWith(IPV4_MAPPED)) return address.slice(IPV4_MAPPED.length, colon - 1);
  return address.slice(0, colon);
}

/** The host of a `Host` header, without its port and the brackets of an IPv6 address. */
export function hostName(host: string): string {
  const bracketed = /^\[([^\]]*)\](?::[0-9]*)?$/.exec(host);
  if (bracketed !== null) return bracketed[1] ?? "";
  const colon = host.indexOf(":");
  return colon < 0 || host.indexOf(":", colon + 1) >= 0 ? host : host.slice(0, colon);
}
