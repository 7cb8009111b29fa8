// Parses, normalises and classifies addresses as Go's `net` and `net/url` do. Flags, membership
// changes and peer connections all use this module. Names are resolved by `platform/resolver.ts`.

import { canonicalIp } from "./ip.ts";

/** An IP address or host name with a port, or the path of a unix socket. */
export type SocketAddress =
  | { readonly kind: "tcp"; readonly host: string; readonly port: number }
  | { readonly kind: "unix"; readonly path: string };

/** A URL that a member listens on or advertises. */
export interface MemberUrl {
  /** Plain or TLS, over TCP or a unix socket. */
  readonly scheme: "http" | "https" | "unix" | "unixs";
  readonly address: SocketAddress;
  /** The URL as written, with the scheme in lower case. This text is advertised and logged. */
  readonly text: string;
}

type Parsed<T> = { readonly value: T } | { readonly error: string };

const PORT_MAX = 65_535;
const BAD_HOST_CHARACTER = /[^\P{ASCII}\w.~!$&'()*+,;=<>":-]/u;
const URL_PARTS = /^(?:([a-zA-Z][a-zA-Z\d+.-]*):)?(?:\/\/([^/?#]*))?([^?#]*)/u;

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
 * Invariant: etcd accepts every URL that this function accepts. The reverse does not hold for user
 * information and for escapes in a host name.
 */
export function parseUrl(given: string, portMax = PORT_MAX): Parsed<MemberUrl> {
  const written = given.trim();
  const [, prefix = "", authority = "", path = ""] = URL_PARTS.exec(written)!;
  const cause = syntaxError(written, prefix) ?? authorityError(authority);
  if (cause !== null) return { error: `parse ${JSON.stringify(written)}: ${cause}` };
  const scheme = prefix.toLowerCase();
  const text = scheme + written.slice(scheme.length);
  if (scheme === "unix" || scheme === "unixs") {
    return { value: { scheme, address: { kind: "unix", path: authority + decode(path) }, text } };
  }
  if (scheme !== "http" && scheme !== "https") {
    return { error: `URL scheme must be http, https, unix, or unixs: ${written}` };
  }
  const parts = /^(?:\[(.*)\]|([^:]*)):(\d*)$/u.exec(authority);
  if (parts === null) {
    return { error: `URL address does not have the form "host:port": ${written}` };
  }
  if (path !== "") return { error: `URL must not contain a path: ${written}` };
  const port = Number(parts[3]);
  if (port > portMax) return { error: `port above ${portMax}: ${written}` };
  const host = decode(parts[1] ?? parts[2]!);
  return { value: { scheme, address: { kind: "tcp", host, port }, text } };
}

/** The address of a URL; null if the URL is invalid. */
export function addressOf(url: string): SocketAddress | null {
  const parsed = parseUrl(url);
  return "error" in parsed ? null : parsed.value.address;
}

function syntaxError(text: string, scheme: string): string | null {
  if (/\p{Cc}/u.test(text)) return "net/url: invalid control character in URL";
  if (text.startsWith(":")) return "missing protocol scheme";
  if (scheme === "" && /^[^/?#]*:/u.test(text)) {
    return "first path segment in URL cannot contain colon";
  }
  const escape = /%(?![\da-f]{2}).{0,2}/iu.exec(text);
  return escape === null ? null : `invalid URL escape "${escape[0]}"`;
}

function authorityError(authority: string): string | null {
  let port: string;
  if (authority.startsWith("[")) {
    const end = authority.lastIndexOf("]");
    if (end < 0) return "missing ']' in host";
    const ip = /^([^%]*)(?:%25[\w.~-]+)?$/u.exec(authority.slice(1, end))?.[1] ?? "";
    // Some Go releases refuse an IPv4-mapped address in brackets.
    if (canonicalIp(ip)?.includes(":") !== true) return "invalid IP-literal";
    port = authority.slice(end + 1);
  } else {
    const bad = BAD_HOST_CHARACTER.exec(authority);
    if (bad !== null) return `invalid character ${JSON.stringify(bad[0])} in host name`;
    port = authority.replace(/^[^:]*/u, "");
  }
  return /^(?::\d*)?$/u.test(port) ? null : `invalid port "${port}" after host`;
}

function decode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    // The escapes are not UTF-8.
    return text;
  }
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
