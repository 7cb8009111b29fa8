// Certificate policies (RFC 5280 §6.1). etcd asks for no particular policy, so the only question is
// whether any policy reaches the leaf. The last level of the RFC's policy tree answers it.

import type { Certificate } from "./certificate.ts";

/** The encoding of 2.5.29.32.0. */
const ANY_POLICY = "551d2000";

/** False if a path (leaf first, root last) requires a policy and has none that holds throughout. */
export function hasValidPolicies(path: readonly Certificate[]): boolean {
  /** The policies that the next certificate can continue. */
  let expected = new Set([ANY_POLICY]);
  // Each rule applies once its count has reached zero.
  let untilRequired = Infinity;
  let untilNoMapping = Infinity;
  let untilNoAny = Infinity;
  let allHavePolicies = true;
  for (const certificate of path.slice(0, -1).reverse()) {
    const { policies = [], policyMappings = [] } = certificate;
    const isLeaf = certificate === path[0];
    const step = !isLeaf && certificate.issuer.equals(certificate.subject) ? 0 : 1;
    const named = policies.filter((policy) => policy !== ANY_POLICY);
    const inherits = named.length < policies.length && (untilNoAny > 0 || step === 0);
    const continued = named.filter((policy) => expected.has(policy) || expected.has(ANY_POLICY));
    const valid = new Set(inherits ? [...continued, ...expected] : continued);
    if (isLeaf) {
      return valid.size > 0 || (untilRequired > 1 && certificate.requireExplicitPolicy !== 0);
    }
    allHavePolicies &&= policies.length > 0;
    expected = new Set(valid);
    for (const [from] of policyMappings) expected.delete(from);
    for (const [from, to] of allHavePolicies && untilNoMapping > 0 ? policyMappings : []) {
      if (from === ANY_POLICY || to === ANY_POLICY) return false;
      if (valid.has(from) || valid.has(ANY_POLICY)) expected.add(to);
    }
    untilRequired = Math.min(untilRequired - step, certificate.requireExplicitPolicy ?? Infinity);
    untilNoMapping = Math.min(untilNoMapping - step, certificate.inhibitPolicyMapping ?? Infinity);
    untilNoAny = Math.min(untilNoAny - step, certificate.inhibitAnyPolicy ?? Infinity);
  }
  return true;
}
