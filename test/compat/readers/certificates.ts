// Generates certificates. The seed determines all their bytes, except the salt of RSA-PSS.

import { constants, sign } from "node:crypto";
import { Tag } from "../../../src/x509/der.ts";
import { element, field, integer, oid, sequence } from "../../../src/x509/testing/asn1.ts";
import type { Choices } from "./choices.ts";
import { damaged, generateExtensions, type Theme } from "./extensions.ts";
import { KEYS, ORDINARY_KEYS, signEcdsa } from "./keys.ts";

/** The subject or issuer of a certificate. */
export interface Entity {
  readonly name: Buffer;
  /** An index of `KEYS`. */
  readonly key: number;
  readonly isAuthority: boolean;
}

/** The time that the odd validity periods begin or end at. */
export const BOUNDARY_MS = Date.UTC(2020, 0, 1);
/** Some are valid and some are not. */
export const ODD_TIMES = [
  "200101000000Z",
  "20200101000000Z",
  "2001010000Z",
  "200101010000+0100",
  "200101000000+0000",
  "190230000000Z",
  "191231240000Z",
  "500101000000Z",
  "99991231235959Z",
  "20200101000000.5Z",
];

/** For each hash: the last numbers of its identifiers with ECDSA, with RSA, and alone. */
const HASHES = {
  sha1: ["1", "5", "0"],
  sha224: ["3.1", "14", "4"],
  sha256: ["3.2", "11", "1"],
  sha384: ["3.3", "12", "2"],
  sha512: ["3.4", "13", "3"],
} as const;

/** A distinguished name, mostly with just this common name. */
export function generateName(c: Choices, commonName: string): Buffer {
  const attribute = (id: string, text: string): Buffer => {
    const written = c.usually(text, [
      text.toUpperCase(),
      `${text} `,
      `${text}\0`,
      `\xef\xbb\xbf${text}`,
      "a_b",
      "\xe9",
      "1",
    ]);
    const wide = (padding: string): string => written.replace(/./gsu, `${padding}$&`);
    const narrow = [Tag.printableString, Tag.t61String, Tag.ia5String, Tag.numericString];
    const odd = [
      ...narrow.map((tag) => element(tag, written)),
      element(Tag.bmpString, wide("\0")),
      element(0x1c, wide("\0\0\0")),
    ];
    return sequence(oid(id), c.usually(element(Tag.utf8String, written), odd));
  };
  const own = attribute("2.5.4.3", commonName);
  const other = attribute(c.pick(["2.5.4.3", "2.5.4.10"]), "root");
  const sets = c.usually(
    [[own]],
    [[], [[own, other]], [[other, own]], [[own], [other]], [[other], [own]]],
  );
  return sequence(...sets.map((set) => element(Tag.set, ...set)));
}

/** An entity, mostly with an ordinary key. */
export function generateEntity(c: Choices, commonName: string, isAuthority: boolean): Entity {
  const key = c.isOdd()
    ? ORDINARY_KEYS + c.below(KEYS.length - ORDINARY_KEYS)
    : c.below(ORDINARY_KEYS);
  return { name: generateName(c, commonName), key, isAuthority };
}

function signer(c: Choices, issuer: Entity): [algorithm: Buffer, sign: (data: Buffer) => Buffer] {
  const key = KEYS[issuer.key]!.privateKey;
  const type = key.asymmetricKeyType;
  if (type === "ed25519" || type === "ed448") {
    const id = oid(type === "ed448" ? "1.3.101.113" : "1.3.101.112");
    return [sequence(id, c.isOdd() && element(Tag.null)), (data) => sign(null, data, key)];
  }
  const hash = c.usually("sha256", Object.keys(HASHES) as (keyof typeof HASHES)[]);
  const [withEcdsa, withRsa, alone] = HASHES[hash];
  if (type === "ec" || (type === "rsa" && c.chance(0.7))) {
    const isEcdsa = (type === "ec") !== c.chance(c.oddness / 5);
    const id = oid(isEcdsa ? `1.2.840.10045.4.${withEcdsa}` : `1.2.840.113549.1.1.${withRsa}`);
    return [
      sequence(id, isEcdsa === c.isOdd() && element(Tag.null)),
      (data) => (type === "ec" ? signEcdsa(hash, data, issuer.key) : sign(hash, data, key)),
    ];
  }
  const saltLength = c.pick([32, 32, 32, 48]);
  const hashId = sequence(oid(`2.16.840.1.101.3.4.2.${alone}`), c.chance(0.5) && element(Tag.null));
  const mask = sequence(oid("1.2.840.113549.1.1.8"), hashId);
  const parameters = sequence(field(0, hashId), field(1, mask), field(2, integer(saltLength)));
  const options = { key, saltLength, padding: constants.RSA_PKCS1_PSS_PADDING };
  return [sequence(oid("1.2.840.113549.1.1.10"), parameters), (data) => sign(hash, data, options)];
}

/** A certificate in DER. Damage is mostly done before signing, so that the signature holds. */
export function generateCertificate(
  c: Choices,
  subject: Entity,
  issuer: Entity,
  theme: Theme = "plain",
): Buffer {
  const time = (ordinary: string): Buffer => {
    const text = c.usually(ordinary, ODD_TIMES);
    return element(/^\d{14}/u.test(text) ? Tag.generalizedTime : Tag.utcTime, text);
  };
  const [algorithm, signatureOf] = signer(c, issuer);
  const version = c.usually(3, [1, 1, 1, 2, 4]);
  const intact = sequence(
    version > 1 && field(0, integer(version - 1)),
    element(Tag.integer, c.usually("\x01", ["\0", "\xff", "\0\x01", "\0\xff", "x".repeat(30)])),
    algorithm,
    issuer.name,
    sequence(time("100101000000Z"), time("20991231000000Z")),
    subject.name,
    KEYS[subject.key]!.keyInfo,
    c.isOdd() && element(Tag.field + 1, "\0id"),
    (version === 3 || c.chance(0.3)) &&
      field(3, sequence(...generateExtensions(c, subject.isAuthority, theme))),
  );
  const signed = c.isOdd() ? damaged(c, intact) : intact;
  const whole = sequence(signed, algorithm, element(Tag.bitString, "\0", signatureOf(signed)));
  return c.chance(c.oddness / 3) ? damaged(c, whole) : whole;
}
