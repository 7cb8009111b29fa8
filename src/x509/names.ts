// Subject alternative names (SANs): how they match a host, and how a CA constrains them
// (RFC 5280 §4.2.1.6 and §4.2.1.10). Where Go departs from the RFC, this file follows Go.

import { parseGoUrl, splitHostPort } from "../base/go-url.ts";
import { canonicalIp } from "../base/ip.ts";
import { check, type Der, Tag } from "./der.ts";

/** The four kinds of names that Go knows. */
export interface Names {
  readonly dns: readonly string[];
  readonly emails: readonly string[];
  /** The hosts of URIs, with their ports. */
  readonly uris: readonly string[];
  /** 4 or 16 bytes each. In a constraint, a mask of the same length follows. */
  readonly ips: readonly Buffer[];
}

/**
 * The names that a CA may and may not certify. An empty `permitted` list permits its whole kind.
 */
export interface NameConstraints {
  readonly permitted: Names;
  readonly excluded: Names;
}

/** The tags of those kinds in a GeneralName. */
export const NameTag = {
  email: Tag.field + 1,
  dns: Tag.field + 2,
  uri: Tag.field + 6,
  ip: Tag.field + 7,
} as const;

/** A local part without quotes or escapes, and a domain. */
const MAILBOX = /^([\w!#$%&'*+/=?^`{|}~.-]+)@(.*)$/u;
const HOST_NAME = /^\w[\w-]*(?:\.\w[\w-]*)*\.?$/u;

/** The number of names of all kinds. */
export function countNames({ dns, emails, uris, ips }: Names): number {
  return dns.length + emails.length + uris.length + ips.length;
}

function byKind(entries: readonly Der[]): Names {
  const withTag = (tag: number): Der[] => entries.filter((entry) => entry.tag === tag);
  return {
    dns: withTag(NameTag.dns).map((entry) => entry.asAscii()),
    emails: withTag(NameTag.email).map((entry) => entry.asAscii()),
    uris: withTag(NameTag.uri).map((entry) => entry.asAscii()),
    ips: withTag(NameTag.ip).map((entry) => entry.bytes),
  };
}

/** Reads the GeneralNames of a SAN extension. @throws Error if one is malformed. */
export function readAltNames(entries: readonly Der[]): Names {
  const names = byKind(entries);
  for (const ip of names.ips) check(ip.length === 4 || ip.length === 16, "cannot parse IP address");
  const uris = names.uris.map((uri) => {
    const url = parseGoUrl(uri);
    check("host" in url && isDomain(url.host), "cannot parse URI");
    return url.host;
  });
  return { ...names, uris };
}

/** Reads the GeneralNames of permitted or excluded subtrees. @throws Error if one is malformed. */
export function readSubtrees(entries: readonly Der[]): Names {
  const names = byKind(entries);
  const isSuffix = (text: string): boolean => isDomain(text.replace(/^\.(?=.)/u, ""));
  const isValid =
    names.dns.every(isSuffix) &&
    names.emails.every((text) => (text.includes("@") ? isMailbox(text) : isSuffix(text))) &&
    names.uris.every((text) => isSuffix(text) && canonicalIp(text) === null) &&
    names.ips.every(isNetwork);
  check(isValid, "failed to parse a name constraint");
  return names;
}

/** True for the empty text, and for non-empty labels of visible ASCII characters. */
function isDomain(text: string): boolean {
  return !/[^!-~]|^\.|\.\.|\.$/u.test(text);
}

function isMailbox(text: string): boolean {
  return MAILBOX.exec(text)?.slice(1).every(isDomain) === true;
}

function isNetwork(network: Buffer): boolean {
  if (network.length !== 8 && network.length !== 32) return false;
  return /^f*[8ce]?0*$/u.test(network.toString("hex", network.length / 2));
}

/** The canonical text of an IP address of 4 or 16 bytes. */
export function ipText(ip: Buffer): string {
  if (ip.length === 4) return ip.join(".");
  return canonicalIp(ip.toString("hex").replace(/.{4}(?!$)/gu, "$&:"))!;
}

/** Why `names` do not cover a host name or IP address, or null. A common name never counts. */
export function hostError(names: Names, host: string): string | null {
  const ip = canonicalIp(host.replace(/^\[(.*)\]$/u, "$1"));
  const listed = ip === null ? names.dns : names.ips.map(ipText);
  if (ip === null ? coversHostName(listed, host) : listed.includes(ip)) return null;
  if (listed.length > 0) return `x509: certificate is valid for ${listed.join(", ")}, not ${host}`;
  const type = ip === null ? "DNS SANs" : "IP SANs";
  return `x509: cannot validate certificate for ${host} because it doesn't contain any ${type}`;
}

function coversHostName(dnsNames: readonly string[], host: string): boolean {
  if (/^\.?$|\P{ASCII}/u.test(host)) return false;
  const exact = host.toLowerCase();
  const relative = exact.replace(/\.$/u, "");
  const wildcard = relative.replace(/^[^.]+(?=\.)/u, "*");
  const matching = HOST_NAME.test(exact) ? [exact, relative, wildcard] : [exact];
  return dnsNames.some((name) => matching.includes(name.toLowerCase()));
}

/** The first of `names` that the constraints forbid or cannot judge, or undefined. */
export function forbiddenName(names: Names, constraints: NameConstraints): string | undefined {
  const { permitted, excluded } = constraints;
  const isAllowedDomain = (name: string, kind: "dns" | "uris"): boolean =>
    isDomain(name) &&
    permits(permitted[kind], (suffix) => hasSuffix(name, suffix)) &&
    !excluded[kind].some((suffix) => overlaps(name, suffix));
  const isAllowedUri = (authority: string): boolean => {
    const host = authority.includes(":") ? splitHostPort(authority)?.[0] : authority;
    if (host === undefined || /^$|^\[/u.test(authority) || canonicalIp(host) !== null) return false;
    return isAllowedDomain(host, "uris");
  };
  const isAllowedEmail = (email: string): boolean =>
    isMailbox(email) &&
    permits(permitted.emails, (constraint) => matchesEmail(email, constraint, hasSuffix)) &&
    !excluded.emails.some((constraint) => matchesEmail(email, constraint, overlaps));
  const isAllowedIp = (ip: Buffer): boolean =>
    (permitted.ips.length === 0 || isInPermitted(ip, permitted.ips)) &&
    !excluded.ips.some((network) => isInNetwork(ip, network));
  return (
    names.dns.find((name) => !isAllowedDomain(name, "dns")) ??
    names.uris.find((authority) => !isAllowedUri(authority)) ??
    names.emails.find((email) => !isAllowedEmail(email)) ??
    names.ips.filter((ip) => !isAllowedIp(ip)).map(ipText)[0]
  );
}

function permits(constraints: readonly string[], matches: (each: string) => boolean): boolean {
  return constraints.length === 0 || constraints.some(matches);
}

/** `a.b` covers itself and its subdomains, `.a.b` only its subdomains, and "" every name. */
function hasSuffix(name: string, suffix: string): boolean {
  const lower = name.toLowerCase();
  const end = suffix.toLowerCase();
  return end === "" || lower === end || lower.endsWith(end.startsWith(".") ? end : `.${end}`);
}

/** Like `hasSuffix`, but also true for a wildcard that can stand for the name `suffix`. */
function overlaps(name: string, suffix: string): boolean {
  const parent = (text: string): string => text.toLowerCase().replace(/^[^.]*/u, "");
  return hasSuffix(name, suffix) || (/^\*.*\./u.test(name) && parent(name) === parent(suffix));
}

function matchesEmail(email: string, constraint: string, matchesDomain: typeof hasSuffix): boolean {
  const [, local, domain = ""] = MAILBOX.exec(email)!;
  const exact = MAILBOX.exec(constraint);
  if (exact === null) return matchesDomain(domain, constraint);
  return local === exact[1] && domain.toLowerCase() === exact[2]!.toLowerCase();
}

/**
 * Go searches the networks in the order of their addresses. So a network with host bits, such as
 * 10.0.0.9/8, permits lower addresses only if it is the first.
 */
function isInPermitted(ip: Buffer, networks: readonly Buffer[]): boolean {
  return networks
    .filter((network) => network.length === 2 * ip.length)
    .sort((a, b) => a.compare(b))
    .filter((network, at) => at === 0 || ip.compare(network, 0, ip.length) >= 0)
    .some((network) => isInNetwork(ip, network));
}

function isInNetwork(ip: Buffer, network: Buffer): boolean {
  return (
    network.length === 2 * ip.length &&
    ip.every((byte, at) => ((byte ^ network[at]!) & network[ip.length + at]!) === 0) &&
    // No IPv6 network contains an IPv4-mapped address.
    ipText(ip).includes(":") === ipText(network.subarray(0, ip.length)).includes(":")
  );
}
