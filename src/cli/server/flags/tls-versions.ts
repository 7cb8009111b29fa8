import { CIPHER_SUITES } from "../../../platform/tls.ts";

const TLS_VERSIONS = ["", "TLS1.2", "TLS1.3"];

/** etcd's error for these TLS versions and cipher suites, or null. `flag` names the suites. */
export function checkTlsVersions(
  min: string,
  max: string,
  suites: readonly string[],
  flag: string,
): string | null {
  for (const version of [min, max]) {
    if (!TLS_VERSIONS.includes(version)) {
      return `unexpected TLS version "${version}" (must be one of: TLS1.2, TLS1.3)`;
    }
  }
  if (max !== "" && min > max) {
    return `min version (${min}) is greater than max version (${max})`;
  }
  if (min === "TLS1.3" && suites.length > 0) {
    return "cipher suites cannot be configured when only TLS1.3 is enabled";
  }
  const unknown = suites.find((name) => !Object.hasOwn(CIPHER_SUITES, name));
  if (unknown === undefined) return null;
  const remedy = `${flag} takes Go's names, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`;
  return `unexpected TLS cipher suite "${unknown}"; ${remedy}`;
}
