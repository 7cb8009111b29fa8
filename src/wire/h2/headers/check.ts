import type { DecodedList } from "../hpack/header-list.ts";
import { HeaderKind } from "./kind.ts";

/** Kinds that no block may hold. */
const NEVER_ALLOWED =
  HeaderKind.badName |
  HeaderKind.badValue |
  HeaderKind.connectionSpecific |
  HeaderKind.unknownPseudo;
const REQUEST_PSEUDO =
  HeaderKind.method | HeaderKind.scheme | HeaderKind.authority | HeaderKind.path;
const REQUEST_NEEDS = HeaderKind.method | HeaderKind.scheme | HeaderKind.path;

/** Result for a block that declares no content length. */
const NO_CONTENT_LENGTH = -1;
/** Result for a block that breaks a rule. */
export const MALFORMED = -2;
/** Result for the block of a 1xx response. */
export const INTERIM = -3;

/**
 * Finds the pseudo fields and the content length of a block; the same object is used for every
 * block.
 */
class BlockScan {
  seen = 0;
  contentLength = NO_CONTENT_LENGTH;

  /** False when the block breaks a rule that holds for every kind of block (§8.2, §8.3). */
  scan(list: DecodedList): boolean {
    let seen = 0;
    let regular = false;
    this.contentLength = NO_CONTENT_LENGTH;
    const { fields, count } = list;
    for (let i = 0; i < count; i++) {
      const { kind } = fields[i];
      if (kind === HeaderKind.plain) {
        regular = true;
        continue;
      }
      if ((kind & NEVER_ALLOWED) !== 0) return false;
      if ((kind & HeaderKind.pseudo) !== 0) {
        if (regular || (seen & kind & ~HeaderKind.pseudo) !== 0) return false;
        seen |= kind & ~HeaderKind.pseudo;
        continue;
      }
      regular = true;
      const length = Number(fields[i].value);
      if (this.contentLength !== NO_CONTENT_LENGTH && this.contentLength !== length) return false;
      this.contentLength = length;
    }
    this.seen = seen;
    return true;
  }
}

/** Checks header blocks by the rules of RFC 9113 §8.2 and §8.3. */
export class HeaderCheck {
  readonly #scan = new BlockScan();

  /** @returns the content length, `NO_CONTENT_LENGTH` or `MALFORMED`. */
  request(list: DecodedList): number {
    const scan = this.#scan;
    if (!scan.scan(list) || (scan.seen & HeaderKind.status) !== 0) return MALFORMED;
    if ((scan.seen & HeaderKind.connect) !== 0) {
      // CONNECT has a host and nothing else (§8.5).
      const target = scan.seen & REQUEST_PSEUDO;
      const right = HeaderKind.method | HeaderKind.authority;
      return target === right ? scan.contentLength : MALFORMED;
    }
    return (scan.seen & REQUEST_NEEDS) === REQUEST_NEEDS ? scan.contentLength : MALFORMED;
  }

  /** @returns the content length, `NO_CONTENT_LENGTH`, `INTERIM` (1xx) or `MALFORMED`. */
  response(list: DecodedList): number {
    const scan = this.#scan;
    if (!scan.scan(list) || (scan.seen & REQUEST_PSEUDO) !== 0) return MALFORMED;
    if ((scan.seen & HeaderKind.status) === 0) return MALFORMED;
    return (scan.seen & HeaderKind.informational) !== 0 ? INTERIM : scan.contentLength;
  }

  /** @returns whether the block may be trailers: no pseudo fields at all (§8.1). */
  trailers(list: DecodedList): boolean {
    return this.#scan.scan(list) && this.#scan.seen === 0;
  }
}
