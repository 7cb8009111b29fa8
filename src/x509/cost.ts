// Refuses certificates that OpenSSL needs very long to examine, or on which Node aborts.

import { checkKeyCost } from "./algorithms.ts";
import { readName } from "./certificate.ts";
import { check, Der, Tag } from "./der.ts";

/** Real chains have up to five certificates. Each can cost some milliseconds. */
export const CERTIFICATES_MAX = 32;
/**
 * The bytes of all names times the bytes of all name constraints. OpenSSL compares each name with
 * each constraint, which at this limit takes up to a tenth of a second.
 */
export const NAME_PRODUCT_MAX = 8192 * 8192;
/** OpenSSL cannot print an identifier of more than 586 bytes. Node 20.16 then crashes. */
export const USAGE_BYTES_MAX = 512;

const ALT_NAMES = "2.5.29.17";
const NAME_CONSTRAINTS = "2.5.29.30";
const DISTRIBUTION_POINTS = "2.5.29.31";
const EXTENDED_USAGES = "2.5.29.37";
/** The first byte of a constructed field whose number follows, which BER allows even for `[0]`. */
const LONG_FIELD = 0xbf;

/**
 * Checks the encoded certificates of a handshake in linear time, without OpenSSL. Unlike Go,
 * OpenSSL reads the extensions of any version, and accepts BER. So this check skips no element that
 * it cannot read.
 * @throws Error if the certificates are costly or malformed.
 */
export function checkCost(sent: readonly Buffer[]): void {
  check(sent.length <= CERTIFICATES_MAX, `more than ${CERTIFICATES_MAX} certificates were sent`);
  let nameBytes = 0;
  let constraintBytes = 0;
  for (const der of sent) {
    const signed = new Der(der).next(Tag.sequence).next(Tag.sequence);
    signed.optional(Tag.constructedField);
    const [, , issuer, , subject, keyInfo, ...optional] = signed.rest();
    check(keyInfo !== undefined);
    // Node 24.12 and other versions abort on a name with a value that is no text.
    readName(issuer!);
    readName(subject!);
    checkKeyCost(keyInfo);
    nameBytes += subject!.bytes.length;
    const extensions = optional.find(({ tag }) => tag === Tag.constructedField + 3);
    for (const extension of extensions?.next(Tag.sequence).rest(Tag.sequence) ?? []) {
      const id = extension.next(Tag.oid).asOid(Infinity);
      if (id === ALT_NAMES) nameBytes += extension.bytes.length;
      else if (id === NAME_CONSTRAINTS) constraintBytes += extension.bytes.length;
      else if (id === DISTRIBUTION_POINTS) checkDistributionPoints(extension);
      else if (id === EXTENDED_USAGES) checkUsages(extension);
    }
  }
  check(nameBytes * constraintBytes <= NAME_PRODUCT_MAX, "too many names and name constraints");
}

/** The elements of an extension whose identifier has been read. */
function listIn(extension: Der, tag: number): Der[] {
  extension.optional(Tag.boolean);
  return extension.next(Tag.octetString).next(Tag.sequence).rest(tag);
}

function checkUsages(extension: Der): void {
  // A short extension is not parsed, because Go accepts a malformed one before version 3.
  const ids = extension.bytes.length > USAGE_BYTES_MAX ? listIn(extension, Tag.oid) : [];
  for (const { bytes } of ids) check(bytes.length <= USAGE_BYTES_MAX, "invalid extended key usage");
}

/** OpenSSL copies the issuer's name for each relative name: 16 KB took 2.5 s and 200 MB. */
function checkDistributionPoints(extension: Der): void {
  const points = listIn(extension, Tag.sequence);
  check(!points.some(mayHaveRelativeName), "invalid CRL distribution point");
}

function mayHaveRelativeName(point: Der): boolean {
  const name = point.optional(Tag.constructedField);
  return name ? name.bytes[0] !== Tag.constructedField : point.bytes[0] === LONG_FIELD;
}
