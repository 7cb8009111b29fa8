// The extensions that Go's verifier knows (RFC 5280 §4.2). Go refuses a certificate if one of them
// is malformed, so the table also has those that no rule uses.

import { check, type Der, Tag } from "./der.ts";
import {
  countNames,
  type NameConstraints,
  type Names,
  NameTag,
  readAltNames,
  readSubtrees,
} from "./names.ts";

/** What the extensions of one certificate say. A field is absent if its extension is. */
export interface Extensions {
  /** True if a critical extension is unknown, or has content that is unknown. */
  hasUnhandledCritical?: boolean;
  isAuthority?: boolean;
  /** The most intermediate CAs that may follow this CA. */
  pathLengthMax?: number;
  /** False if there are key usages, and `keyCertSign` is not among them. */
  maySignCertificates?: boolean;
  /** Object identifiers in dotted form. */
  extendedUsages?: readonly string[];
  altNames: Names;
  /** The encoded SAN extension, in hexadecimal. */
  altNamesHex?: string;
  nameConstraints?: NameConstraints;
  /** Encoded object identifiers in hexadecimal, because their numbers can have any size. */
  policies?: readonly string[];
  policyMappings?: readonly (readonly [issuerPolicy: string, subjectPolicy: string])[];
  /** This and the next two count the certificates that may follow before the rule applies. */
  requireExplicitPolicy?: number;
  inhibitPolicyMapping?: number;
  inhibitAnyPolicy?: number;
}

type Reader = (value: Der, isCritical: boolean) => Partial<Extensions>;

const KEY_CERT_SIGN = 0x04;
/** The ninth and last key usage, in the second byte. */
const DECIPHER_ONLY = 0x80;

const READERS: Readonly<Record<string, Reader>> = {
  "2.5.29.14": function subjectKeyIdentifier(value, isCritical) {
    check(!isCritical, "subject key identifier incorrectly marked critical");
    value.next(Tag.octetString);
    return {};
  },
  "2.5.29.15": function keyUsage(value) {
    const [first = 0, second = 0] = value.next(Tag.bitString).asBits();
    const isEmpty = first === 0 && (second & DECIPHER_ONLY) === 0;
    return { maySignCertificates: isEmpty || (first & KEY_CERT_SIGN) !== 0 };
  },
  "2.5.29.17": function subjectAltName(value, isCritical) {
    const altNames = readAltNames(value.next(Tag.sequence).rest());
    const hasUnhandledCritical = isCritical && countNames(altNames) === 0;
    return { altNames, altNamesHex: hex(value), hasUnhandledCritical };
  },
  "2.5.29.19": function basicConstraints(value) {
    const fields = value.next(Tag.sequence);
    const isAuthority = fields.optional(Tag.boolean)?.asBoolean() ?? false;
    const pathLengthMax = fields.optional(Tag.integer)?.asNumber() ?? Infinity;
    check(pathLengthMax >= 0, "invalid basic constraints");
    return { isAuthority, pathLengthMax };
  },
  "2.5.29.30": function nameConstraints(value, isCritical) {
    const fields = value.next(Tag.sequence);
    const bases = (tag: number): Der[] =>
      (fields.optional(tag)?.rest(Tag.sequence) ?? []).map((subtree) => subtree.next());
    const lists = [bases(Tag.constructedField), bases(Tag.constructedField + 1)] as const;
    const count = lists.flat().length;
    check(value.isAtEnd && fields.isAtEnd && count > 0, "invalid NameConstraints extension");
    const permitted = readSubtrees(lists[0]);
    const excluded = readSubtrees(lists[1]);
    const hasUnhandledCritical = isCritical && countNames(permitted) + countNames(excluded) < count;
    return { nameConstraints: { permitted, excluded }, hasUnhandledCritical };
  },
  "2.5.29.31": function crlDistributionPoints(value) {
    for (const point of sequences(value)) {
      const fullName = point.optional(Tag.constructedField)?.next(Tag.constructedField);
      while (fullName?.optional(NameTag.uri) !== undefined);
    }
    return {};
  },
  "2.5.29.32": function certificatePolicies(value) {
    const ids = sequences(value).map((policy) => policy.next(Tag.oid));
    for (const id of ids) id.asOid(Infinity);
    const policies = ids.map(hex);
    check(new Set(policies).size === policies.length, "invalid certificate policies");
    return { policies };
  },
  "2.5.29.33": function policyMappings(value) {
    const read = (pair: Der) => [hex(pair.next(Tag.oid)), hex(pair.next(Tag.oid))] as const;
    return { policyMappings: sequences(value).map(read) };
  },
  "2.5.29.35": function authorityKeyIdentifier(value, isCritical) {
    check(!isCritical, "authority key identifier incorrectly marked critical");
    value.next(Tag.sequence).optional(Tag.field);
    return {};
  },
  "2.5.29.36": function policyConstraints(value) {
    const fields = value.next(Tag.sequence);
    return {
      requireExplicitPolicy: skipCount(fields.optional(Tag.field)),
      inhibitPolicyMapping: skipCount(fields.optional(Tag.field + 1)),
    };
  },
  "2.5.29.37": function extendedKeyUsage(value) {
    const ids = value.next(Tag.sequence).rest(Tag.oid);
    return { extendedUsages: ids.map((id) => id.asOid()) };
  },
  "2.5.29.54": function inhibitAnyPolicy(value) {
    return { inhibitAnyPolicy: skipCount(value.next(Tag.integer)) };
  },
  "1.3.6.1.5.5.7.1.1": function authorityInfoAccess(value, isCritical) {
    check(!isCritical, "authority info access incorrectly marked critical");
    for (const access of sequences(value)) {
      access.next(Tag.oid).asOid();
      access.optional(NameTag.uri);
    }
    return {};
  },
};

/** Reads the Extension elements of a certificate. @throws Error if one is malformed or repeated. */
export function readExtensions(elements: readonly Der[]): Extensions {
  const extensions: Extensions = { altNames: readAltNames([]) };
  const seen = new Set<string>();
  let hasUnhandledCritical = false;
  for (const element of elements) {
    const id = element.next(Tag.oid).asOid();
    check(!seen.has(id), "certificate contains duplicate extension");
    seen.add(id);
    const isCritical = element.optional(Tag.boolean)?.asBoolean() ?? false;
    const value = element.next(Tag.octetString);
    const fields = READERS[id]?.(value, isCritical) ?? { hasUnhandledCritical: isCritical };
    hasUnhandledCritical ||= fields.hasUnhandledCritical === true;
    Object.assign(extensions, fields);
  }
  return { ...extensions, hasUnhandledCritical };
}

function sequences(value: Der): Der[] {
  return value.next(Tag.sequence).rest(Tag.sequence);
}

function hex(element: Der): string {
  return element.bytes.toString("hex");
}

/** Go ignores a negative count. */
function skipCount(element: Der | undefined): number {
  const count = element?.asNumber() ?? Infinity;
  return count < 0 ? Infinity : count;
}
