// A certificate as Go sees it (RFC 5280 §4.1).

import type { KeyObject, X509Certificate } from "node:crypto";
import { bufferText } from "../base/text.ts";
import { isSecureAlgorithm, type KeyAbilities, readKeyAbilities } from "./algorithms.ts";
import { check, Der, encodeDer, Tag } from "./der.ts";
import { type Extensions, readExtensions } from "./extensions.ts";

/** A certificate that both OpenSSL and Go can parse. That alone is no reason to trust it. */
export interface Certificate extends Readonly<Extensions> {
  readonly x509: X509Certificate;
  /** 1, 2 or 3. Only version 3 has extensions. */
  readonly version: number;
  readonly serial: bigint;
  /** Encoded. Go compares names byte by byte, whereas OpenSSL ignores case and string types. */
  readonly issuer: Buffer;
  readonly subject: Buffer;
  /** The subject's last common name; "" if there is none. */
  readonly commonName: string;
  readonly notBeforeMs: number;
  readonly notAfterMs: number;
  /** The encoded public key. */
  readonly keyInfo: Buffer;
  /** The SHA-256 of the whole SubjectPublicKeyInfo, in hexadecimal. */
  readonly keyHash: string;
  /** Null if the key has an algorithm that Go cannot use. */
  readonly key: (KeyAbilities & { readonly object: KeyObject }) | null;
  /** Whether Go accepts the algorithm of the issuer's signature. */
  readonly hasSecureSignature: boolean;
}

const COMMON_NAME = "2.5.4.3";
const TIME = /^(\d{4})(\d\d)(\d\d)(\d\d)(\d\d)(\d\d)(Z|[+-](?!0000)\d{4})$/u;

/** Reads what the verifier needs. @throws Error if Go would not parse the certificate. */
export function readCertificate(x509: X509Certificate): Certificate {
  // A probe without TLS imports this file too, and must not pay for loading the module.
  const { createHash } = process.getBuiltinModule("node:crypto");
  const outer = new Der(x509.raw).next(Tag.sequence);
  const signed = outer.next(Tag.sequence);
  const version = 1 + (signed.optional(Tag.constructedField)?.next(Tag.integer).asNumber() ?? 0);
  check(version >= 1 && version <= 3, "invalid version");
  const serial = signed.next(Tag.integer).asBigInt();
  check(serial >= 0n, "negative serial number");
  const algorithm = signed.next(Tag.sequence);
  check(algorithm.bytes.equals(outer.next(Tag.sequence).bytes), "signature algorithms don't match");
  const issuer = signed.next(Tag.sequence);
  readName(issuer);
  const validity = signed.next(Tag.sequence);
  const subject = signed.next(Tag.sequence);
  const keyInfo = signed.next(Tag.sequence);
  const abilities = readKeyAbilities(keyInfo);
  // The unique identifiers of issuer and subject are obsolete.
  signed.optional(Tag.field + 1);
  signed.optional(Tag.field + 2);
  const extensions = version === 3 ? signed.optional(Tag.constructedField + 3) : undefined;
  return {
    ...readExtensions(extensions?.next(Tag.sequence).rest(Tag.sequence) ?? []),
    x509,
    version,
    serial,
    issuer: issuer.bytes,
    subject: subject.bytes,
    commonName: readName(subject).get(COMMON_NAME) ?? "",
    notBeforeMs: readTimeMs(validity.next()),
    notAfterMs: readTimeMs(validity.next()),
    keyInfo: keyInfo.bytes,
    keyHash: createHash("sha256").update(encodeDer(Tag.sequence, keyInfo.bytes)).digest("hex"),
    key: abilities && { ...abilities, object: x509.publicKey },
    hasSecureSignature: isSecureAlgorithm(algorithm),
  };
}

/** The last value of each attribute of a distinguished name. @throws Error unless all are text. */
export function readName(name: Der): Map<string, string> {
  const attributes = name.rest(Tag.set).flatMap((set) => set.rest(Tag.sequence));
  return new Map(attributes.map((each) => [each.next(Tag.oid).asOid(), readText(each.next())]));
}

/** The value of an attribute of a name. @throws Error unless it is text. */
export function readText(element: Der): string {
  const { tag, bytes } = element;
  const restricted = (text: string, forbidden: RegExp): string => {
    check(!forbidden.test(text), "invalid character in a name");
    return text;
  };
  switch (tag) {
    case Tag.utf8String:
      return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    case Tag.printableString:
      return restricted(element.asAscii(), /[^a-zA-Z\d '()+,./:=?*&-]/u);
    case Tag.numericString:
      return restricted(element.asAscii(), /[^\d ]/u);
    case Tag.ia5String:
      return element.asAscii();
    case Tag.t61String:
      return bufferText(bytes);
    default: {
      check(tag === Tag.bmpString, "unsupported string type in a name");
      const text = Buffer.from(bytes).swap16().toString("utf16le");
      const unterminated = text.endsWith("\0") ? text.slice(0, -1) : text;
      return restricted(unterminated, /[\p{Cs}\ufdd0-\ufdef\ufffe-\u{10ffff}]/u);
    }
  }
}

function readTimeMs(element: Der): number {
  let text = element.asAscii();
  if (element.tag === Tag.utcTime) {
    // The century is implied, and the seconds are optional.
    text = (text < "50" ? "20" : "19") + text.replace(/^\d{10}(?!\d)/u, "$&00");
  } else check(element.tag === Tag.generalizedTime, "unsupported time format");
  const local = text.replace(TIME, "$1-$2-$3T$4:$5:$6.000");
  const timeMs = Date.parse(local + text.replace(TIME, "$7"));
  // JavaScript would read 30 February as a day in March.
  const exists = new Date(`${local}Z`).toJSON() === `${local}Z`;
  check(TIME.test(text) && exists && !Number.isNaN(timeMs), "malformed time");
  return timeMs;
}
