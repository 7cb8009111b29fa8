// Generates certificates whose names, keys and times have every type and odd contents. Node
// converts these fields to JavaScript values, and some of its versions abort if that fails.

import { Tag } from "../../src/x509/der.ts";
import { element, field, integer, oid, sequence } from "../../src/x509/testing/asn1.ts";
import {
  certificate,
  ED25519,
  extension,
  type Fields,
  name,
} from "../../src/x509/testing/certificates.ts";
import { COSTLY_CHAINS } from "../../src/x509/testing/costly.ts";
import type { Choices } from "../compat/readers/choices.ts";
import { damaged } from "../compat/readers/extensions.ts";
import { KEYS } from "../compat/readers/keys.ts";

const TAGS = [...Array.from({ length: 31 }, (_, tag) => tag), Tag.sequence, Tag.set, 0x2c, 0x80];
const CONTENTS = [
  "",
  "\0",
  "a",
  "\0a",
  "\xff",
  "\xd8\0",
  "\xff\xff\xff\xff",
  "\xed\xa0\x80",
  "\x05\0",
];
/** The kinds of otherName that Node prints. */
const OTHER_NAMES = ["1.3.6.1.4.1.311.20.2.3", ...[5, 7, 8, 9].map((n) => `1.3.6.1.5.5.7.8.${n}`)];
const P256 = sequence(oid("1.2.840.10045.2.1"), oid("1.2.840.10045.3.1.7"));
const KEY_TYPES = [
  "1.2.840.113549.1.1.10",
  "1.2.840.10040.4.1",
  "1.2.156.10197.1.301",
  "1.3.101.110",
];
/** RSA, ECDSA, Ed25519 and SM2. */
const SIGNATURES = [
  "1.2.840.113549.1.1.11",
  "1.2.840.10045.4.3.2",
  "1.3.101.112",
  "1.2.156.10197.1.501",
];

function generalName(c: Choices, value: Buffer): Buffer {
  return c.pick([
    field(0, oid(c.pick(OTHER_NAMES)), field(0, value)),
    field(3, value),
    field(4, c.pick([name(value), name(), sequence(element(Tag.set))])),
    field(5, field(1, value)),
    element(Tag.field + c.pick([1, 2, 6, 7, 8]), c.pick(CONTENTS)),
  ]);
}

function keyInfo(c: Choices, value: Buffer): Buffer {
  const rsa = sequence(oid("1.2.840.113549.1.1.1"), element(Tag.null));
  const other = sequence(oid(c.pick(KEY_TYPES)), c.pick([false, value, oid(KEY_TYPES[2]!)]));
  const numbers = sequence(integer(c.below(3)), integer(c.below(3)));
  const key = c.pick([c.pick(CONTENTS), "\x04".padEnd(65, "\0"), numbers, integer(1)]);
  return sequence(c.pick([rsa, P256, ED25519, other]), element(Tag.bitString, "\0", key));
}

function oddFields(c: Choices): Fields {
  const value = element(c.pick(TAGS), c.pick(CONTENTS));
  const longId = oid(`1.2${".300".repeat(c.pick([1, 40, 400]))}`);
  const oddName = c.pick([
    name(value),
    sequence(element(Tag.set, c.chance(0.9) && sequence(longId, value))),
  ]);
  const list = (item: Buffer): Buffer => c.usually(sequence(item), [sequence(), value]);
  return c.pick<Fields>([
    { subject: oddName },
    { issuer: oddName },
    { extensions: [extension("altNames", list(generalName(c, value)))] },
    { extensions: [extension("infoAccess", list(sequence(longId, generalName(c, value))))] },
    { extensions: [extension("extendedUsages", list(longId))] },
    { notAfter: element(c.pick([Tag.utcTime, Tag.generalizedTime]), c.pick(CONTENTS)) },
    { serial: element(Tag.integer, c.pick(CONTENTS)) },
    { keyInfo: keyInfo(c, value) },
    { keyInfo: damaged(c, c.pick(KEYS).keyInfo) },
  ]);
}

/**
 * Chains for the key of "leaf": the known ones, a common name of each type, and `count` random
 * certificates. Each odd certificate occurs as a leaf and as the issuer of a leaf.
 */
export function hostileChains(c: Choices, count: number): (readonly Buffer[])[] {
  const typed = TAGS.map((tag): Fields => ({ subject: name(element(tag)) }));
  const generated = [...typed, ...c.several(count, count, () => oddFields(c))].flatMap((fields) => {
    const { subject = "middle" } = fields;
    // OpenSSL takes a certificate for the issuer only if its key fits the leaf's signature.
    const algorithm = fields.keyInfo ? sequence(oid(c.pick(SIGNATURES))) : ED25519;
    const leaf = certificate({ issuer: subject, algorithm });
    return [[certificate(fields)], [leaf, certificate({ ...fields, subject })]];
  });
  return [...COSTLY_CHAINS.map(([, chain]) => chain), ...generated];
}
