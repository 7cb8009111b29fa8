// Paths that are valid except for one aspect, whose values are close to the boundary of a rule. In
// the random hierarchies of chains.ts, another fault usually hides such a difference.

import { constants, sign } from "node:crypto";
import { Tag } from "../../../src/x509/der.ts";
import { element, field, integer, oid, sequence } from "../../../src/x509/testing/asn1.ts";
import {
  altNames,
  AUTHORITY,
  certificate,
  constraints,
  extension,
  type Fields,
  name,
} from "../../../src/x509/testing/certificates.ts";
import { ODD_TIMES } from "./certificates.ts";
import type { Choices } from "./choices.ts";
import { KEYS, ORDINARY_KEYS, signEcdsa } from "./keys.ts";

/** How a path differs from a valid one. Index 0 is the leaf, and `ROOT` the root. */
type Changes = Readonly<Record<number, Fields>> & { readonly host?: string; readonly key?: number };

const ROOT = 3;
const DOMAINS = ["a.test", "A.test", "ba.test", "b.a.test", "*.test"];
const POLICY = "1.2.3";
const OTHER_POLICY = "1.2.4";
const ANY_POLICY = "2.5.29.32.0";
const OWN_NAME = altNames("dns:a.test");

const rsaKeyOf = (bits: number) =>
  KEYS.find(({ privateKey }) => privateKey.asymmetricKeyDetails!.modulusLength === bits)!;
const having = (...extensions: Buffer[]): Fields => ({ extensions: [AUTHORITY, ...extensions] });
const policy = (id: string): Buffer => extension("policies", sequence(sequence(oid(id))));
const anywhere = (c: Choices, fields: Fields): Changes => ({ [c.below(ROOT + 1)]: fields });
const signedBy = (key: number): Fields => ({
  algorithm: sequence(oid("1.2.840.10045.4.3.2")),
  sign: (signed) => signEcdsa("sha256", signed, key),
});

function constrained(c: Choices, kind: string, names: string[], subtrees: string[]): Changes {
  const subtree = [`${kind}:${c.pick(subtrees)}`];
  return {
    [c.pick([0, 0, 1])]: having(altNames(`${kind}:${c.pick(names)}`)),
    [c.pick([2, ROOT])]: having(c.chance(0.6) ? constraints(subtree) : constraints([], subtree)),
  };
}

function policies(c: Choices): Changes {
  const counts = sequence(integer(0, Tag.field), integer(c.below(3), Tag.field + 1));
  const inhibitAny = extension("inhibitAnyPolicy", integer(c.below(3)));
  const mapping = sequence(oid(POLICY), oid(c.pick([OTHER_POLICY, OTHER_POLICY, ANY_POLICY])));
  return {
    0: having(OWN_NAME, policy(c.pick([POLICY, OTHER_POLICY, ANY_POLICY]))),
    1: having(policy(POLICY), extension("policyMappings", sequence(mapping))),
    2: having(policy(POLICY), extension("policyConstraints", counts), inhibitAny),
  };
}

function time(c: Choices): Changes {
  const text = c.pick(ODD_TIMES);
  const value = element(/^\d{14}/u.test(text) ? Tag.generalizedTime : Tag.utcTime, text);
  return anywhere(c, c.chance(0.6) ? { notBefore: value } : { notAfter: value });
}

function signedWithPss(saltLength: number): Changes {
  const { keyInfo, privateKey: key } = rsaKeyOf(1024);
  const hash = sequence(oid("2.16.840.1.101.3.4.2.1"));
  const mask = sequence(oid("1.2.840.113549.1.1.8"), hash);
  const parameters = sequence(field(0, hash), field(1, mask), field(2, integer(saltLength)));
  const algorithm = sequence(oid("1.2.840.113549.1.1.10"), parameters);
  const options = { key, saltLength, padding: constants.RSA_PKCS1_PSS_PADDING };
  return { 1: { algorithm, sign: (signed) => sign("sha256", signed, options) }, 2: { keyInfo } };
}

function issuer(c: Choices): Changes {
  const { keyInfo, privateKey } = rsaKeyOf(c.pick([1016, 1016, 1024]));
  const algorithm = sequence(oid("1.2.840.113549.1.1.11"), element(Tag.null));
  return c.pick<Changes>([
    { 1: { algorithm, sign: (signed) => sign("sha256", signed, privateKey) }, 2: { keyInfo } },
    {
      1: {
        algorithm: sequence(oid("1.2.840.10045.4.1")),
        sign: (signed) => signEcdsa("sha1", signed, 2),
      },
    },
    signedWithPss(c.pick([31, 32, 33])),
    // The root occurs twice in the path.
    { 0: { ...signedBy(ROOT), subject: `${ROOT}`, issuer: `${ROOT}`, extensions: [] }, key: ROOT },
    { [ROOT]: { extensions: [] } },
    anywhere(c, having(extension("keyUsage", element(Tag.bitString, "\x07\x80")))),
  ]);
}

const ASPECTS: readonly ((c: Choices) => Changes)[] = [
  (c) => constrained(c, "dns", [...DOMAINS, "b..a.test"], ["a.test", "a.test", ".a.test"]),
  (c) =>
    constrained(
      c,
      "uri",
      [...DOMAINS, "10.0.0.1"].map((host) => `x://${host}`),
      ["a.test", ".a.test"],
    ),
  (c) => constrained(c, "email", ["x@a.test", "X@a.test", "x@ba.test"], ["a.test", "x@A.test"]),
  (c) => constrained(c, "ip", ["0a000000", "0a7fffff", "0a800000"], ["0a000000ff800000"]),
  (c) => ({
    0: having(altNames(`dns:${c.pick(["*.test", "*.test", "a.test"])}`, "ip:0a000001")),
    host: c.pick(["a.test", "ba.test", "b.a.test", "test", "10.0.0.1", "10.0.0.2"]),
  }),
  (c) => ({ key: ORDINARY_KEYS + c.below(KEYS.length - ORDINARY_KEYS) }),
  (c) =>
    c.pick<Changes>([
      { [c.pick([1, ROOT])]: { version: c.pick([1, 2]) } },
      { 0: { version: 4 } },
      anywhere(c, { serial: integer(-1) }),
      anywhere(c, having(AUTHORITY)),
    ]),
  (c) =>
    c.pick<Changes>([
      { 0: { subject: name(element(Tag.printableString, c.pick(["a*", "a_"]))) } },
      // A UniversalString.
      { 0: { subject: name(element(0x1c, "\0\0\0a")) } },
      {
        1: having(
          extension(
            "nameConstraints",
            sequence(field(1, sequence(field(4, name())))),
            c.chance(0.5),
          ),
        ),
      },
    ]),
  policies,
  time,
  issuer,
];

/** A path in DER with its leaf first, a host name or "", and the leaf's index in `KEYS`. */
export function nearMiss(c: Choices): { path: Buffer[]; host: string; key: number } {
  const changes = c.pick(ASPECTS)(c);
  const { host = "", key = 0 } = changes;
  const path = Array.from({ length: ROOT + 1 }, (_, at) => {
    const above = Math.min(at + 1, ROOT);
    return certificate({
      ...signedBy(above),
      subject: `${at}`,
      issuer: `${above}`,
      keyInfo: KEYS[at === 0 ? key : at]!.keyInfo,
      notBefore: element(Tag.utcTime, "100101000000Z"),
      extensions: [at === 0 ? OWN_NAME : AUTHORITY],
      ...changes[at],
    });
  });
  return { path, host, key };
}
