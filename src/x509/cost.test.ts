import assert from "node:assert/strict";
import { test } from "node:test";
import { CERTIFICATES_MAX, checkCost, NAME_PRODUCT_MAX, USAGE_BYTES_MAX } from "./cost.ts";
import { Tag } from "./der.ts";
import { element, field, sequence } from "./testing/asn1.ts";
import {
  certificate,
  extension,
  type ExtensionName,
  name,
  rsaKey,
} from "./testing/certificates.ts";
import { COSTLY_CHAINS, LOOPBACK } from "./testing/costly.ts";

const having = (id: ExtensionName, value: Buffer): Buffer =>
  certificate({
    subject: name(),
    version: 1,
    uniqueIds: element(Tag.field + 1),
    extensions: [extension(id, value, true)],
  });

test("a costly certificate is refused at any place of a chain", () => {
  checkCost(Array.from({ length: CERTIFICATES_MAX }, () => certificate()));
  for (const [reason, chain] of COSTLY_CHAINS) {
    assert.throws(() => checkCost(chain), reason);
    assert.throws(() => checkCost([LOOPBACK, ...chain, LOOPBACK]), reason);
  }
  const others = [
    certificate({ issuer: name(sequence()) }),
    certificate({ keyInfo: rsaKey(3n, 2n ** 64n) }),
    sequence(sequence()),
  ];
  for (const der of others) assert.throws(() => checkCost([der]), /x509: /u);
});

test("the names and the constraints of all certificates are multiplied, subjects included", () => {
  // The identifier, the flag and the head of the value take 12 bytes.
  const half = Buffer.alloc(Math.sqrt(NAME_PRODUCT_MAX) / 2 - 12);
  const pair = [having("altNames", half), having("nameConstraints", half)];
  checkCost([...pair, ...pair, having("unknown", half)]);
  assert.throws(() => checkCost([...pair, ...pair, certificate()]), /too many names/u);
});

test("a distribution point may have a full name or none, but no relative name in any form", () => {
  const check = (point: Buffer | string): void =>
    checkCost([having("distributionPoints", sequence(sequence(), sequence(point)))]);
  check(field(0, field(0)));
  check(field(2));
  for (const point of [field(0, field(1)), "\xbf\0\x02\xa1\0", "\xa0\x03\xbf\x01\0", "\xa0\x80"]) {
    assert.throws(() => check(point), /x509: /u);
  }
});

test("only the length of a single extended key usage is limited", () => {
  const usage = (bytes: number): Buffer => element(Tag.oid, "a".repeat(bytes));
  const check = (value: Buffer): void => checkCost([having("extendedUsages", value)]);
  check(sequence(usage(9), usage(USAGE_BYTES_MAX)));
  check(element(Tag.null));
  assert.throws(() => check(sequence(usage(9), usage(USAGE_BYTES_MAX + 1))), /key usage/u);
});
