// Decides whether the certificates of a TLS handshake are trusted, by the rules of Go's
// `crypto/tls` and `crypto/x509`. OpenSSL checks each signature; its verdict on the chain is not
// used.
// Invariant: a chain that Go rejects for the same roots, usage and time is rejected.

import type { Certificate } from "./certificate.ts";
import { DISTRUSTED_KEYS } from "./distrusted-keys.ts";
import { countNames, forbiddenName } from "./names.ts";
import { hasValidPolicies } from "./policies.ts";

/** What a chain is verified against. */
export interface Trust {
  /** Each is a trust anchor, even an intermediate CA or a leaf. */
  readonly roots: readonly Certificate[];
  /** The role of the side that sent the chain. */
  readonly usage: "serverAuth" | "clientAuth";
  /** Unix time. */
  readonly nowMs: number;
}

/** Leaf first. Each certificate is signed by the next. */
type Path = readonly Certificate[];

const USAGES = { serverAuth: "1.3.6.1.5.5.7.3.1", clientAuth: "1.3.6.1.5.5.7.3.2" } as const;
const ANY_USAGE = "2.5.29.37.0";

/** Go's limit for the possible issuers that one search considers. Each costs a signature check. */
const CANDIDATES_MAX = 100;
/** Names times constraints in one path. Real paths have a few hundred; this takes milliseconds. */
const COMPARISONS_MAX = 50_000;

const UNKNOWN_AUTHORITY = "certificate signed by unknown authority";

/**
 * Why `sent[0]` is not trusted, in Go's words, or null. The other certificates may serve as
 * intermediate CAs, in any order. The caller checks the host name.
 */
export function chainError(sent: readonly Certificate[], trust: Trust): string | null {
  const problem = chainProblem(sent, trust);
  return problem === null ? null : `tls: failed to verify certificate: x509: ${problem}`;
}

function chainProblem(sent: readonly Certificate[], trust: Trust): string | null {
  const [leaf, ...intermediates] = sent;
  if (leaf === undefined) return "no certificate was sent";
  if (!leaf.key?.signsHandshakes || sent.some(({ key }) => key?.isOversized)) {
    return "unsupported type or size of public key";
  }
  const problem = ownProblem(leaf, trust.nowMs);
  if (problem !== null) return problem;
  const isRoot = trust.roots.some((root) => root.x509.raw.equals(leaf.x509.raw));
  const paths = isRoot ? [[leaf]] : findPaths(leaf, intermediates, trust);
  if (typeof paths === "string") return paths;
  const problems = paths.map((path) => pathProblem(path, trust));
  return problems.includes(null) ? null : (problems[0] ?? UNKNOWN_AUTHORITY);
}

/**
 * All paths from `leaf` to a root, or why there is none. Every certificate with the issuer's name
 * is tried, whatever its key identifier says.
 */
function findPaths(leaf: Certificate, intermediates: Path, trust: Trust): Path[] | string {
  const complete: Path[] = [];
  const partial: Path[] = [[leaf]];
  let reason = UNKNOWN_AUTHORITY;
  let candidates = 0;
  for (const path of partial) {
    const child = path.at(-1)!;
    for (const isRoot of [true, false]) {
      for (const issuer of withSubject(isRoot ? trust.roots : intermediates, child.issuer)) {
        if (++candidates > CANDIDATES_MAX) return "signature check attempts limit reached";
        if (isInPath(issuer, path)) continue;
        if (!issuer.key?.signsCertificates || !child.x509.verify(issuer.key.object)) continue;
        const problem = issuerProblem(issuer, path, isRoot) ?? ownProblem(issuer, trust.nowMs);
        if (problem === null) (isRoot ? complete : partial).push([...path, issuer]);
        else reason = problem;
      }
    }
  }
  return complete.length > 0 ? complete : reason;
}

/** A certificate that is in the pool twice counts once. */
function withSubject(pool: readonly Certificate[], name: Buffer): Iterable<Certificate> {
  const named = pool.filter(({ subject }) => subject.equals(name));
  return new Map(named.map((each) => [each.x509.fingerprint256, each])).values();
}

/** Detects loops, also those through CAs that have signed each other. */
function isInPath({ subject, keyInfo, altNamesHex }: Certificate, path: Path): boolean {
  for (const each of path) {
    if (!each.subject.equals(subject) || !each.keyInfo.equals(keyInfo)) continue;
    if (each.altNamesHex === altNamesHex) return true;
    // Go stops looking here. If it misses a loop, `CANDIDATES_MAX` ends the search.
    if (each.altNamesHex === undefined || altNamesHex === undefined) return false;
  }
  return false;
}

/** The rules for every certificate of a path, the root included. */
function ownProblem(certificate: Certificate, nowMs: number): string | null {
  if (certificate.hasUnhandledCritical) return "unhandled critical extension";
  const isCurrent = certificate.notBeforeMs <= nowMs && nowMs <= certificate.notAfterMs;
  return isCurrent ? null : "certificate has expired or is not yet valid";
}

/** The rules for an issuer that has signed the last certificate of `path`. */
function issuerProblem(issuer: Certificate, path: Path, isRoot: boolean): string | null {
  if (!path.at(-1)!.hasSecureSignature) {
    return `${UNKNOWN_AUTHORITY} (insecure algorithm; sign the certificate with SHA-256)`;
  }
  // Before version 3, a certificate could not say that it is a CA.
  const isAuthority = issuer.isAuthority ?? (isRoot && issuer.version < 3);
  if (!isAuthority || issuer.maySignCertificates === false) {
    return `${UNKNOWN_AUTHORITY} (its issuer needs CA:TRUE and the key usage keyCertSign)`;
  }
  const isTooLong = path.length - 1 > (issuer.pathLengthMax ?? Infinity);
  return isTooLong ? "too many intermediates for path length constraint" : null;
}

/** The rules for a complete path. Go ignores the leaf's key usage, but no extended key usage. */
function pathProblem(path: Path, { usage }: Trust): string | null {
  const allowsUsage = ({ extendedUsages: listed = [] }: Certificate): boolean =>
    listed.length === 0 || listed.includes(ANY_USAGE) || listed.includes(USAGES[usage]);
  if (!path.every(allowsUsage)) return "certificate specifies an incompatible key usage";
  if (!hasValidPolicies(path)) return "no valid chains built: invalid policies";
  if (path.some(({ keyHash }) => DISTRUSTED_KEYS.includes(keyHash))) {
    return "no valid chains built (a CA's key is compromised; get a certificate from another CA)";
  }
  let comparisons = 0;
  for (const [at, { nameConstraints }] of path.entries()) {
    if (nameConstraints === undefined) continue;
    const { permitted, excluded } = nameConstraints;
    for (const { altNames } of path.slice(0, at)) {
      comparisons += countNames(altNames) * (countNames(permitted) + countNames(excluded));
      if (comparisons > COMPARISONS_MAX) return "too many names and name constraints";
      const name = forbiddenName(altNames, nameConstraints);
      if (name === undefined) continue;
      return `a root or intermediate certificate is not authorized to sign for this name: ${name}`;
    }
  }
  return null;
}
