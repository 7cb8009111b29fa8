// Checks the names in a certificate, by the rules of Go and etcd.

import { isIP } from "node:net";
import { withoutZone } from "../../../base/ip.ts";
import type { Certificate } from "../../../x509/certificate.ts";
import { hostError } from "../../../x509/names.ts";
import type { TlsConfig } from "../../tls.ts";
import { NodeResolver } from "../resolver.ts";

/** Applies the lists of allowed common names and host names. Returns the error, or null. */
export function allowListError(certificate: Certificate, config: TlsConfig): string | null {
  const { allowedCommonNames: names = [], allowedHostnames: hosts = [] } = config;
  const isAllowed =
    (names.length === 0 || names.includes(certificate.commonName)) &&
    (hosts.length === 0 || hosts.some((host) => hostError(certificate.altNames, host) === null));
  return isAllowed ? null : "client certificate authentication failed";
}

/**
 * Why a client at `ip` may not use this certificate, or null. The address must be an IP SAN, or
 * match a DNS SAN by a forward or reverse lookup. A certificate without SANs is valid anywhere.
 */
export async function remoteAddressError(
  certificate: Certificate,
  ip: string,
): Promise<string | null> {
  const error = hostError(certificate.altNames, withoutZone(ip));
  if (error === null || isIP(ip) === 0) return error;
  const { dns: names, ips } = certificate.altNames;
  if (names.length === 0) return ips.length === 0 ? null : error;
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
