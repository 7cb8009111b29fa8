// Refuses certificates that OpenSSL needs very long to examine. Go does not parse them either.

import { readKeyAbilities } from "./algorithms.ts";
import { check, Der, Tag } from "./der.ts";

const DISTRIBUTION_POINTS = "2.5.29.31";
/** The first byte of a constructed field whose number follows, which BER allows even for `[0]`. */
const LONG_FIELD = 0xbf;

/**
 * Checks an encoded certificate in linear time, without OpenSSL. Unlike Go, OpenSSL reads the
 * extensions of any version, and accepts BER. So this check skips no element that it cannot read.
 * @throws Error if the certificate is costly or malformed.
 */
export function checkCost(der: Buffer): void {
  const signed = new Der(der).next(Tag.sequence).next(Tag.sequence);
  signed.optional(Tag.constructedField);
  const [, , , , , keyInfo, ...optional] = signed.rest();
  check(keyInfo !== undefined);
  // Unusual curves and large RSA exponents make each signature check slow.
  readKeyAbilities(keyInfo);
  const extensions = optional.find(({ tag }) => tag === Tag.constructedField + 3);
  for (const extension of extensions?.next(Tag.sequence).rest(Tag.sequence) ?? []) {
    if (extension.next(Tag.oid).asOid(Infinity) !== DISTRIBUTION_POINTS) continue;
    extension.optional(Tag.boolean);
    // OpenSSL copies the issuer's name for each relative name: 16 KB took 2.5 s and 200 MB.
    const points = extension.next(Tag.octetString).next(Tag.sequence).rest(Tag.sequence);
    check(!points.some(mayHaveRelativeName), "invalid CRL distribution point");
  }
}

function mayHaveRelativeName(point: Der): boolean {
  const name = point.optional(Tag.constructedField);
  return name ? name.bytes[0] !== Tag.constructedField : point.bytes[0] === LONG_FIELD;
}
