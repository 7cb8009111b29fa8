// Splits a URL as Go's `net/url` does. JavaScript's `URL` follows another standard: it repairs
// input that Go refuses, and rewrites hosts and ports that Go keeps.

import { canonicalIp } from "./ip.ts";

/** A parsed URL. */
export interface GoUrl {
  /** In lower case; empty for a relative URL. */
  readonly scheme: string;
  /** Without escapes, but with the port and the brackets of an IPv6 address. */
  readonly host: string;
  /** Without escapes. */
  readonly path: string;
  /** What Go prints for the URL. */
  readonly text: string;
}

const PARTS = /^(?:([a-zA-Z][a-zA-Z\d+.-]*):)?(?:\/\/([^/?#]*))?([^?#]*)(\?[^#]*)?(?:#(.*))?$/su;

// The characters that Go prints without an escape, for each part of a URL.
const PLAIN_IN_USER = /[\w.~$&+,;=-]/u;
const PLAIN_IN_HOST = /[\w.~$&+,;=:!'()*[\]<>"-]/u;
const PLAIN_IN_PATH = /[\w.~$&+,;=:/@-]/u;
const PLAIN_IN_FRAGMENT = /[\w.~$&+,;=:/@?!()*-]/u;
/** Go prints a path or fragment as it was written if it has only these characters. */
const WELL_ESCAPED = /^[\w.~$&+,;=:/@?!'()*[\]%-]*$/u;

/** Parses a URL. An error has Go's text, without the prefix that repeats the URL. */
export function parseGoUrl(written: string): GoUrl | { readonly error: string } {
  if (/^[^#]*[^ -~\P{ASCII}]/u.test(written)) {
    return { error: "net/url: invalid control character in URL" };
  }
  if (written.startsWith(":")) return { error: "missing protocol scheme" };
  const [, prefix = "", authority, rest = "", query = "", fragment = ""] = PARTS.exec(written)!;
  const scheme = prefix.toLowerCase();
  if (scheme === "" && /^[^/]*:/u.test(rest)) {
    return { error: "first path segment in URL cannot contain colon" };
  }
  const [opaque, path] = scheme === "" || rest.startsWith("/") ? ["", rest] : [rest, ""];
  const [, user, host = ""] = /^(?:(.*)@)?(.*)$/su.exec(authority ?? "")!;
  const error =
    hostError(host, scheme) ?? userError(user ?? "") ?? escapeError(path) ?? escapeError(fragment);
  if (error !== null) return { error };
  const text = [
    scheme && `${scheme}:`,
    opaque,
    authority === undefined || authority + path === "" ? "" : "//",
    user === undefined ? "" : `${escapeUser(user)}@`,
    escape(host, PLAIN_IN_HOST),
    WELL_ESCAPED.test(path) ? path : escape(path, PLAIN_IN_PATH),
    query,
    fragment && "#",
    WELL_ESCAPED.test(fragment) ? fragment : escape(fragment, PLAIN_IN_FRAGMENT),
  ].join("");
  return { scheme, host: unescape(host), path: unescape(path), text };
}

/** Splits `host:port` or `[host]:port`, like Go's `SplitHostPort`. Null for any other form. */
export function splitHostPort(text: string): [host: string, port: string] | null {
  const parts = /^(?:\[([^[\]]*)\]|([^:[\]]*)):([^:[\]]*)$/u.exec(text);
  return parts === null ? null : [parts[1] ?? parts[2]!, parts[3]!];
}

function hostError(host: string, scheme: string): string | null {
  if (host.lastIndexOf("[") > 0) return "invalid IP-literal";
  if (!host.startsWith("[")) {
    const colon = /^https?$/u.test(scheme) ? host.indexOf(":") : host.lastIndexOf(":");
    return portError(colon < 0 ? "" : host.slice(colon)) ?? characterError(host, /\P{ASCII}|%/u);
  }
  const end = host.lastIndexOf("]");
  if (end < 0) return "missing ']' in host";
  const [, ip = "", zone] = /^(.*?)(?:%25(.*))?$/su.exec(host.slice(1, end))!;
  const isIpv6 = ip.includes(":") && canonicalIp(ip) !== null && zone !== "";
  return (
    portError(host.slice(end + 1)) ??
    characterError(zone ?? "", new RegExp(`[ %]|${PLAIN_IN_HOST.source}`, "u")) ??
    (isIpv6 ? null : "invalid IP-literal")
  );
}

function portError(port: string): string | null {
  return /^(?::\d*)?$/u.test(port) ? null : `invalid port ${JSON.stringify(port)} after host`;
}

/** Checks a host name or zone, in which only the bytes in `escapable` may be escaped. */
function characterError(text: string, escapable: RegExp): string | null {
  for (const [unit] of text.matchAll(/%.{0,2}|\p{ASCII}/gsu)) {
    if (unit.startsWith("%")) {
      const isValid = escapeError(unit) === null && escapable.test(escapedByte(unit));
      if (!isValid) return `invalid URL escape ${JSON.stringify(unit)}`;
    } else if (!PLAIN_IN_HOST.test(unit)) {
      return `invalid character ${JSON.stringify(unit)} in host name`;
    }
  }
  return null;
}

function userError(user: string): string | null {
  return /^[\w.~$&+,;=:@!'()*%-]*$/u.test(user) ? escapeError(user) : "net/url: invalid userinfo";
}

function escapeError(text: string): string | null {
  const bad = /%(?![\da-fA-F]{2}).{0,2}/su.exec(text);
  return bad === null ? null : `invalid URL escape ${JSON.stringify(bad[0])}`;
}

function escapedByte(unit: string): string {
  return String.fromCharCode(parseInt(unit.slice(1), 16));
}

function escapeUser(user: string): string {
  const nameAndPassword = user.split(/:(.*)/u, 2);
  return nameAndPassword.map((part) => escape(part, PLAIN_IN_USER)).join(":");
}

/** Rewrites `text`, which may have escapes, so that exactly the bytes outside `plain` have one. */
function escape(text: string, plain: RegExp): string {
  return text.toWellFormed().replace(/%..|./gsu, (unit) => {
    if (/\P{ASCII}/u.test(unit)) return encodeURIComponent(unit);
    const byte = unit.length === 1 ? unit : escapedByte(unit);
    if (plain.test(byte)) return byte;
    return `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`;
  });
}

/** Escapes that are not UTF-8 become U+FFFD. */
function unescape(text: string): string {
  return text.replace(/(?:%..)+/gu, (run) => {
    const bytes = Uint8Array.from(run.slice(1).split("%"), (hex) => parseInt(hex, 16));
    return new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);
  });
}
