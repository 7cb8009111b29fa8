// Reads the fields that Node does not expose. OpenSSL also accepts BER, and Go does not,
// so this reader insists on DER (ITU-T X.690 §10).

import { bufferText } from "../base/text.ts";

/** The universal tags that certificates use. */
export const Tag = {
  boolean: 0x01,
  integer: 0x02,
  bitString: 0x03,
  octetString: 0x04,
  null: 0x05,
  oid: 0x06,
  utf8String: 0x0c,
  numericString: 0x12,
  printableString: 0x13,
  t61String: 0x14,
  ia5String: 0x16,
  utcTime: 0x17,
  generalizedTime: 0x18,
  bmpString: 0x1e,
  sequence: 0x30,
  set: 0x31,
  /** Add n for the primitive field `[n]`. */
  field: 0x80,
  /** Add n for the constructed field `[n]`. */
  constructedField: 0xa0,
} as const;

const HIGH_BIT = 0x80;
const LONG_TAG = 0x1f;
/** Go's limit for one number of an object identifier. */
const ARC_MAX = 2 ** 31 - 1;

/** Rejects input. @throws Error with the text "x509: `problem`" unless `isValid`. */
export function check(isValid: boolean, problem = "malformed certificate"): asserts isValid {
  if (!isValid) throw new Error(`x509: ${problem}`);
}

/** Encodes one element, whose content is `parts`. */
export function encodeDer(tag: number, ...parts: readonly Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const digits = [];
  for (let rest = content.length; rest > 0; rest >>>= 8) digits.unshift(rest & 0xff);
  const length =
    content.length < HIGH_BIT ? [content.length] : [HIGH_BIT + digits.length, ...digits];
  return Buffer.concat([Buffer.of(tag, ...length), content]);
}

/** One element, and a cursor over its children. Every method throws Error on malformed input. */
export class Der {
  readonly tag: number;
  /** The content, without tag and length. */
  readonly bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer, tag = 0) {
    this.bytes = bytes;
    this.tag = tag;
  }

  get isAtEnd(): boolean {
    return this.#at === this.bytes.length;
  }

  /** The next child, which must have `tag` if that is given. */
  next(tag?: number): Der {
    const { bytes } = this;
    let start = this.#at + 2;
    check(start <= bytes.length);
    const found = bytes[this.#at]!;
    check(found === (tag ?? found) && (found & LONG_TAG) !== LONG_TAG);
    let length = bytes[this.#at + 1]!;
    if (length >= HIGH_BIT) {
      const size = length - HIGH_BIT;
      check(size >= 1 && size <= 4 && start + size <= bytes.length && bytes[start] !== 0);
      length = bytes.readUIntBE(start, size);
      check(length >= HIGH_BIT);
      start += size;
    }
    this.#at = start + length;
    check(this.#at <= bytes.length);
    return new Der(bytes.subarray(start, this.#at), found);
  }

  /** The next child if it has `tag`. */
  optional(tag: number): Der | undefined {
    return this.bytes[this.#at] === tag ? this.next() : undefined;
  }

  /** All remaining children. */
  rest(tag?: number): Der[] {
    const children = [];
    while (!this.isAtEnd) children.push(this.next(tag));
    return children;
  }

  asBoolean(): boolean {
    check(this.bytes.length === 1 && (this.bytes[0] === 0 || this.bytes[0] === 0xff));
    return this.bytes[0] !== 0;
  }

  asBigInt(): bigint {
    const hex = this.bytes.toString("hex");
    check(hex !== "" && !/^(?:00[0-7]|ff[89a-f])/u.test(hex));
    return BigInt.asIntN(8 * this.bytes.length, BigInt(`0x${hex}`));
  }

  /** An integer of at most 64 bits, rounded to a double. */
  asNumber(): number {
    check(this.bytes.length <= 8);
    return Number(this.asBigInt());
  }

  /** The bytes of a bit string. The first bit is the highest bit of the first byte. */
  asBits(): Buffer {
    const unused = this.bytes[0] ?? 8;
    check(unused < 8 && this.bytes.at(-1)! % 2 ** unused === 0);
    return this.bytes.subarray(1);
  }

  asAscii(): string {
    check(
      this.bytes.every((byte) => byte < HIGH_BIT),
      "invalid IA5String",
    );
    return bufferText(this.bytes);
  }

  /** An object identifier in dotted form. It is exact only for numbers below 2^53. */
  asOid(arcMax = ARC_MAX): string {
    const arcs: number[] = [];
    let arc = 0;
    for (const byte of this.bytes) {
      arc = arc * HIGH_BIT + (byte % HIGH_BIT);
      check(arc <= arcMax && (arc > 0 || byte === 0));
      if (byte >= HIGH_BIT) continue;
      arcs.push(arc);
      arc = 0;
    }
    check(arcs.length > 0 && arc === 0);
    const first = Math.min(2, Math.floor(arcs[0]! / 40));
    return `${first}.${arcs.with(0, arcs[0]! - 40 * first).join(".")}`;
  }
}
