// Encodes ASN.1 without any checks, so that generators can write what no library would.

import { encodeDer, Tag } from "../der.ts";

type Content = Buffer | string | false;

/** One element. A string is written as Latin-1, and `false` is left out. */
export function element(tag: number, ...parts: readonly Content[]): Buffer {
  const bytes = parts.map((part) =>
    Buffer.isBuffer(part) ? part : Buffer.from(part || "", "latin1"),
  );
  return encodeDer(tag, ...bytes);
}

/** A SEQUENCE. */
export function sequence(...parts: readonly Content[]): Buffer {
  return element(Tag.sequence, ...parts);
}

/** The constructed field `[number]`. */
export function field(number: number, ...parts: readonly Content[]): Buffer {
  return element(Tag.constructedField + number, ...parts);
}

/** An integer from -128 to 127. */
export function integer(value: number, tag: number = Tag.integer): Buffer {
  return element(tag, Buffer.of(value));
}

/** An object identifier, from its dotted form. */
export function oid(dotted: string): Buffer {
  const [first = 0, second = 0, ...rest] = dotted.split(".").map(Number);
  const digits = (arc: number, flag: number): number[] => [
    ...(arc < 0x80 ? [] : digits(Math.floor(arc / 0x80), 0x80)),
    flag + (arc % 0x80),
  ];
  return element(
    Tag.oid,
    Buffer.from([40 * first + second, ...rest].flatMap((arc) => digits(arc, 0))),
  );
}

/** An integer of any size that is not negative. */
export function bigInteger(value: bigint): Buffer {
  const length = Math.floor(value.toString(2).length / 8) + 1;
  return element(Tag.integer, Buffer.from(value.toString(16).padStart(2 * length, "0"), "hex"));
}
