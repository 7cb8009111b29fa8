// Checks the names in a certificate, by the rules of Go and etcd.

import type { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { TlsConfig } from "../../tls.ts";
import { NodeResolver } from "../resolver.ts";

/** The subject's common name; the last if there are several, as in Go; "" if there is none. */
export function commonName(certificate: X509Certificate): string {
  return [certificate.toLegacyObject().subject?.CN ?? ""].flat().at(-1)!;
}

/** The subject alternative names (SANs) of one type. */
export function altNames(certificate: X509Certificate, type: "DNS" | "IP Address"): string[] {
  // Node escapes commas inside a name, so a name cannot imitate a second entry.
  return (certificate.subjectAltName ?? "")
    .split(", ")
    .filter((entry) => entry.startsWith(`${type}:`))
    .map((entry) => entry.slice(type.length + 1));
}

/** Why the certificate is not valid for a host name or IP address, or null. Only SANs count. */
export function hostError(certificate: X509Certificate, host: string): string | null {
  const isAddress = isIP(host) !== 0;
  const names = altNames(certificate, isAddress ? "IP Address" : "DNS");
  const exact = host.toLowerCase().replace(/\.$/u, "");
  const wildcard = exact.replace(/^[^.]+(?=\.)/u, "*");
  const isValid = isAddress
    ? certificate.checkIP(host.replace(/%.*/u, "")) !== undefined
    : names.some((name) => [exact, wildcard].includes(name.toLowerCase()));
  if (isValid) return null;
  if (names.length > 0) return `x509: certificate is valid for ${names.join(", ")}, not ${host}`;
  const type = isAddress ? "IP SANs" : "DNS SANs";
  return `x509: cannot validate certificate for ${host} because it doesn't contain any ${type}`;
}

/** Applies the lists of allowed common names and host names. Returns the error, or null. */
export function allowListError(certificate: X509Certificate, config: TlsConfig): string | null {
  const { allowedCommonNames: names = [], allowedHostnames: hosts = [] } = config;
  const isAllowed =
    (names.length === 0 || names.includes(commonName(certificate))) &&
    (hosts.length === 0 || hosts.some((host) => hostError(certificate, host) === null));
  return isAllowed ? null : "client certificate authentication failed";
}

/**
 * Why a client at `ip` may not use this certificate, or null. The address must be an IP SAN, or
 * match a DNS SAN by a forward or reverse lookup. A certificate without SANs is valid anywhere.
 */
export async function remoteAddressError(
  certificate: X509Certificate,
  ip: string,
): Promise<string | null> {
  const error = hostError(certificate, ip);
  if (error === null || isIP(ip) === 0) return error;
  const names = altNames(certificate, "DNS");
  if (names.length === 0) return altNames(certificate, "IP Address").length === 0 ? null : error;
  const resolver = new NodeResolver();
  const forward = names
    .filter((name) => !name.startsWith("*."))
    .map(async (name) => (await resolver.addressesOf(name).catch((): string[] => [])).includes(ip));
  const isMatch = await isAnyTrue([...forward, matchesReverse(names, resolver.namesOf(ip))]);
  resolver.cancel();
  return isMatch ? null : `tls: "${ip}" does not match any of DNSNames ["${names.join('" "')}"]`;
}

/** Resolves at the first match, so that a name without an answer does not delay the others. */
function isAnyTrue(checks: readonly Promise<boolean>[]): Promise<boolean> {
  const all = Promise.all(checks).then((results) => results.includes(true));
  return Promise.race(checks.map(async (check) => (await check) || all));
}

async function matchesReverse(
  names: readonly string[],
  lookup: Promise<string[]>,
): Promise<boolean> {
  const hosts = await lookup.catch(() => []);
  // Here etcd lets a wildcard stand for any number of labels.
  return hosts.some((host) =>
    names.some((name) => (name.startsWith("*.") ? host.endsWith(name.slice(1)) : host === name)),
  );
}
