// The rules by which src/x509 refuses a chain. Each is an expression of the source, together with
// what that expression would be without the rule. rule-counter.ts turns them off one at a time.
//
// Not listed: the limits on work and on the size of keys, which the oracle does not have in this
// form, and the rules of DER, most of which OpenSSL applies first.

type Rules = Readonly<Record<string, readonly [expression: string, without: string]>>;

/** By file and name. */
export const RULES: Readonly<Record<string, Rules>> = {
  "verify.ts": {
    "key of the leaf": ["!leaf.key?.signsHandshakes", "false"],
    "key of an issuer": ["!issuer.key?.signsCertificates", "!issuer.key"],
    "name of an issuer": ["subject.equals(name)", "true"],
    signature: ["child.x509.verify(issuer.key.object)", "true"],
    "signature algorithm": ["path.at(-1)!.hasSecureSignature", "true"],
    loop: ["isInPath(issuer, path)", "path.includes(issuer)"],
    "critical extension": ["certificate.hasUnhandledCritical", "false"],
    "not yet valid": ["certificate.notBeforeMs <= nowMs", "true"],
    expired: ["nowMs <= certificate.notAfterMs", "true"],
    "time and extensions of a CA": ["ownProblem(issuer, trust.nowMs)", "null"],
    "CA:FALSE": ["issuer.isAuthority", "issuer.isAuthority === false || issuer.isAuthority"],
    "old intermediate CA": ["isRoot && issuer.version < 3", "3 > issuer.version"],
    "root without CA:TRUE": ["issuer.version < 3", "true"],
    keyCertSign: ["issuer.maySignCertificates", "issuer.maySignCertificates || undefined"],
    "path length": ["path.length - 1 > (issuer.pathLengthMax ?? Infinity)", "false"],
    "usage of a CA": ["path.every(allowsUsage)", "allowsUsage(path[0])"],
    "usage for the role": [
      "listed.includes(USAGES[usage])",
      "Object.values(USAGES).some((id) => listed.includes(id))",
    ],
    "names of an intermediate CA": ["path.slice(0, at)", "path.slice(0, Math.min(at, 1))"],
  },
  "names.ts": {
    "host name": ["coversHostName(listed, host)", "true"],
    "host address": ["listed.includes(ip)", "true"],
    "one label for a wildcard": [
      "matching.includes(name.toLowerCase())",
      'matching.includes(name.toLowerCase()) || (name[0] === "*" && exact.endsWith(name.slice(1)))',
    ],
    "malformed domain": ["isDomain(name)", "true"],
    "permitted domain": ["permits(permitted[kind], (suffix) => hasSuffix(name, suffix))", "true"],
    "excluded domain": ["overlaps(name, suffix)", "false"],
    "excluded wildcard": ["parent(name) === parent(suffix)", "false"],
    "dot before a suffix": ["`.${end}`", "end"],
    "only subdomains": ["lower === end", 'end === lower || end === "." + lower'],
    "host of a URI": ['isAllowedDomain(host, "uris")', "true"],
    "address in a URI": ["canonicalIp(host) !== null", "false"],
    "permitted mailbox": ["matchesEmail(email, constraint, hasSuffix)", "true"],
    "excluded mailbox": ["matchesEmail(email, constraint, overlaps)", "false"],
    "local part": ["local === exact[1]", "true"],
    "permitted network": ["isInPermitted(ip, permitted.ips)", "true"],
    "excluded network": ["excluded.ips.some((network) => isInNetwork(ip, network))", "false"],
  },
  "policies.ts": {
    "policy required by a CA": ["untilRequired > 1", "true"],
    "policy required by the leaf": ["certificate.requireExplicitPolicy !== 0", "true"],
    "policy of the issuer": ["expected.has(policy)", "true"],
    "inhibited anyPolicy": ["untilNoAny > 0", "true"],
    "inhibited mapping": ["untilNoMapping > 0", "true"],
    "mapping of anyPolicy": ["from === ANY_POLICY || to === ANY_POLICY", "false"],
  },
  "certificate.ts": {
    version: ["version <= 3", "true"],
    "negative serial number": ["serial >= 0n", "true"],
    "characters of a name": ["forbidden.test(text)", "false"],
    "type of a name": ["tag === Tag.bmpString", "true"],
    "impossible date": ["new Date(`${local}Z`).toJSON() === `${local}Z`", "true"],
  },
  "extensions.ts": {
    "duplicate extension": ["seen.has(id)", "false"],
    "empty name constraints": ["count > 0", "true"],
    "unknown critical constraint": [
      "countNames(permitted) + countNames(excluded) < count",
      "false",
    ],
  },
  "algorithms.ts": {
    curve: ["TLS_CURVES.includes(curve)", "true"],
    "short RSA key": ["bits >= RSA_BITS_MIN", "true"],
    "weak hash": ["SHA2_SIGNATURE.test(id)", "true"],
    "salt of RSA-PSS": ["salt.asNumber() === HASH_BYTES[hash]", "true"],
  },
};
