// Builds certificates field by field, also those that no library would write.

import { createPrivateKey, createPublicKey, hash, type KeyObject, sign } from "node:crypto";
import { Tag } from "../der.ts";
import { NameTag } from "../names.ts";
import { pemText } from "../pem.ts";
import { bigInteger, element, field, integer, oid, sequence } from "./asn1.ts";

/** The AlgorithmIdentifier of the keys and signatures that are used by default. */
export const ED25519 = sequence(oid("1.3.101.112"));
/** An encoded BOOLEAN. */
export const TRUE = element(Tag.boolean, "\xff");

const EXTENSION_IDS = {
  subjectKeyId: "2.5.29.14",
  keyUsage: "2.5.29.15",
  altNames: "2.5.29.17",
  basicConstraints: "2.5.29.19",
  nameConstraints: "2.5.29.30",
  distributionPoints: "2.5.29.31",
  policies: "2.5.29.32",
  policyMappings: "2.5.29.33",
  authorityKeyId: "2.5.29.35",
  policyConstraints: "2.5.29.36",
  extendedUsages: "2.5.29.37",
  inhibitAnyPolicy: "2.5.29.54",
  infoAccess: "1.3.6.1.5.5.7.1.1",
  unknown: "1.2.3",
} as const;

/** Our name for an extension. */
export type ExtensionName = keyof typeof EXTENSION_IDS;

/** The fields of a certificate. Each Buffer is a whole encoded element. */
export interface Fields {
  /** A common name, which also selects the key, or an encoded name. Default: "leaf". */
  readonly subject?: string | Buffer;
  /** Default: "root". */
  readonly issuer?: string | Buffer;
  readonly keyInfo?: Buffer;
  /** Default: the issuer's key signs with Ed25519. */
  readonly sign?: (signed: Buffer) => Buffer;
  readonly version?: number;
  readonly serial?: Buffer;
  readonly algorithm?: Buffer;
  readonly outerAlgorithm?: Buffer;
  /** Default: the starts of 2020 and 2100. */
  readonly notBefore?: Buffer;
  readonly notAfter?: Buffer;
  readonly uniqueIds?: Buffer;
  readonly extensions?: readonly Buffer[];
}

/** The Ed25519 key that belongs to a common name. All encoded names share the key of "leaf". */
export function keyOf(owner: string | Buffer): KeyObject {
  const seed = hash("sha256", typeof owner === "string" ? owner : "leaf", "buffer");
  const secret = element(Tag.octetString, element(Tag.octetString, seed));
  const key = sequence(integer(0), ED25519, secret);
  return createPrivateKey({ key, format: "der", type: "pkcs8" });
}

/** The SubjectPublicKeyInfo of a private key. */
export function keyInfoOf(key: KeyObject): Buffer {
  return createPublicKey(key).export({ type: "spki", format: "der" });
}

/** A distinguished name with one common name for each value. */
export function name(...values: readonly Buffer[]): Buffer {
  return sequence(...values.map((value) => element(Tag.set, sequence(oid("2.5.4.3"), value))));
}

/** An Extension element. */
export function extension(id: ExtensionName, value: Buffer, isCritical = false): Buffer {
  return sequence(oid(EXTENSION_IDS[id]), isCritical && TRUE, element(Tag.octetString, value));
}

/** A GeneralName, from a text such as `dns:a.test`. An IP address is written in hexadecimal. */
export function generalName(text: string): Buffer {
  const [, kind, value = ""] = /^(\w+):(.*)$/su.exec(text)!;
  const content = kind === "ip" ? Buffer.from(value, "hex") : value;
  return element(NameTag[kind as keyof typeof NameTag], content);
}

/** The SAN extension; see `generalName`. */
export function altNames(...texts: readonly string[]): Buffer {
  return extension("altNames", sequence(...texts.map(generalName)));
}

/** The extension for name constraints; see `generalName`. */
export function constraints(
  permitted: readonly string[],
  excluded: readonly string[] = [],
): Buffer {
  const lists = [permitted, excluded].map(
    (texts, at) => texts.length > 0 && field(at, ...texts.map((t) => sequence(generalName(t)))),
  );
  return extension("nameConstraints", sequence(...lists));
}

/** The extension that makes a certificate a CA. */
export const AUTHORITY = extension("basicConstraints", sequence(TRUE));

/** A certificate in DER. */
export function certificate(fields: Fields = {}): Buffer {
  const { subject = "leaf", issuer = "root", version = 3, algorithm = ED25519 } = fields;
  const encoded = (each: string | Buffer): Buffer =>
    typeof each === "string" ? name(element(Tag.utf8String, each)) : each;
  const signed = sequence(
    version !== 1 && field(0, integer(version - 1)),
    fields.serial ?? integer(1),
    algorithm,
    encoded(issuer),
    sequence(
      fields.notBefore ?? element(Tag.utcTime, "200101000000Z"),
      fields.notAfter ?? element(Tag.generalizedTime, "21000101000000Z"),
    ),
    encoded(subject),
    fields.keyInfo ?? keyInfoOf(keyOf(subject)),
    fields.uniqueIds ?? false,
    fields.extensions !== undefined && field(3, sequence(...fields.extensions)),
  );
  const signature = fields.sign?.(signed) ?? sign(null, signed, keyOf(issuer));
  const outerAlgorithm = fields.outerAlgorithm ?? algorithm;
  return sequence(signed, outerAlgorithm, element(Tag.bitString, "\0", signature));
}

/** The text of a certificate file. */
export function pem(...certificates: readonly Buffer[]): string {
  return certificates.map((der) => pemText({ label: "CERTIFICATE", der })).join("");
}

/** A SubjectPublicKeyInfo. `algorithm` is the content of its AlgorithmIdentifier. */
export function publicKey(key: Buffer | string, ...algorithm: readonly Buffer[]): Buffer {
  return sequence(sequence(...algorithm), element(Tag.bitString, "\0", key));
}

/** The SubjectPublicKeyInfo of an RSA key. No number may be negative. */
export function rsaKey(
  modulus: bigint,
  exponent = 3n,
  algorithm = [oid("1.2.840.113549.1.1.1"), element(Tag.null)],
): Buffer {
  return publicKey(sequence(bigInteger(modulus), bigInteger(exponent)), ...algorithm);
}
