import assert from "node:assert/strict";
import { test } from "node:test";
import type { Certificate } from "./certificate.ts";
import { parseCertificate } from "./pem.ts";
import { hasValidPolicies } from "./policies.ts";
import { certificate } from "./testing/certificates.ts";

const PLAIN = parseCertificate(certificate());
const COUNTS = {
  require: "requireExplicitPolicy",
  nomap: "inhibitPolicyMapping",
  noany: "inhibitAnyPolicy",
};

/**
 * `a` is a policy, `*` is anyPolicy, `a>b` is a mapping, `require=1` sets one of `COUNTS`, and
 * `self` makes the certificate self-issued.
 */
function described(text: string): Certificate {
  const id = (word: string): string => (word === "*" ? "551d2000" : word);
  const words = text.split(" ");
  const policies = words.filter((word) => /^[a-z*]$/u.test(word)).map(id);
  const policyMappings = Array.from(
    text.matchAll(/(.)>(.)/gu),
    ([, a, b]) => [id(a!), id(b!)] as const,
  );
  const counts = Array.from(
    text.matchAll(/(\w+)=(\d)/gu),
    ([, name, count]) => [COUNTS[name as "require"], Number(count)] as const,
  );
  return {
    ...PLAIN,
    ...Object.fromEntries(counts),
    ...(policies.length > 0 && { policies }),
    ...(policyMappings.length > 0 && { policyMappings }),
    issuer: words.includes("self") ? PLAIN.subject : PLAIN.issuer,
  };
}

/** Each path goes from the CA below the root to the leaf. */
const RULES: readonly [rule: string, valid: string, invalid: string][] = [
  ["policies matter only if one is required", "a | b", "a require=0 | b"],
  ["a leaf can require one of itself", "a | b require=1", "a | b require=0"],
  [
    "one policy must be in every certificate",
    "a b require=0 | b c | b",
    "a b require=0 | b c | a c",
  ],
  ["a certificate without policies ends them", "* require=0 | * | a", "* require=0 | - | a"],
  ["a requirement starts after its count", "require=3 | - | -", "require=2 | - | -"],
  ["a later count cannot delay it", "require=9 | require=2 | -", "require=2 | require=9 | -"],
  ["a self-issued CA does not count", "require=2 | self | -", "require=2 | - | self"],
  ["anyPolicy continues only what is valid", "a require=0 | * | a", "a require=0 | b * | b"],
  [
    "anyPolicy is inhibited after a count",
    "a require=0 noany=2 | a | *",
    "a require=0 noany=1 | a noany=9 | *",
  ],
  [
    "a self-issued CA may still use it",
    "a require=0 noany=0 | * self | a",
    "a require=0 noany=0 | * self",
  ],
  ["it does not match itself by name", "* require=0 noany=0 | a *", "* require=0 noany=0 | *"],
  ["a mapping replaces a policy", "a a>b a>c require=0 | c", "a a>b require=0 | a"],
  ["only a valid policy is mapped", "* a>b require=0 noany=1 | b", "c a>b require=0 | b"],
  [
    "mappings of one certificate do not chain",
    "a b a>b b>c require=0 | b",
    "a a>b b>c require=0 | c",
  ],
  [
    "mapping is inhibited after a count",
    "a require=0 nomap=2 | a | a a>b | b",
    "a require=0 nomap=1 | a nomap=9 | a a>b | b",
  ],
  [
    "an inhibited mapping deletes its policy",
    "a c require=0 nomap=0 | a c a>b | c",
    "a require=0 nomap=0 | a a>b | a",
  ],
  ["nothing maps to anyPolicy", "a | a a>*", "a a>* | a"],
  ["anyPolicy is not mapped while policies last", "- | a *>a | a", "a | a *>a | a"],
];

const ROOT = described("require=0 noany=0 nomap=0");

for (const [rule, ...paths] of RULES) {
  test(`policies: ${rule}`, () => {
    const isValid = (path: string) =>
      hasValidPolicies([...path.split(" | ").map(described).reverse(), ROOT]);
    assert.deepEqual(paths.map(isValid), [true, false]);
  });
}

test("the constraints of a root do not count", () => assert.ok(hasValidPolicies([ROOT])));
