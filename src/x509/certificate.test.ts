import assert from "node:assert/strict";
import { test } from "node:test";
import { type Certificate, readName } from "./certificate.ts";
import { Der, Tag } from "./der.ts";
import { parseCertificate } from "./pem.ts";
import { element, integer, oid, sequence } from "./testing/asn1.ts";
import { AUTHORITY, certificate, type Fields, name } from "./testing/certificates.ts";

const read = (fields: Fields): Certificate => parseCertificate(certificate(fields));
const utf8 = (text: string): Buffer => element(Tag.utf8String, text);

test("only version 3 has extensions, also behind unique identifiers", () => {
  const uniqueIds = Buffer.concat([1, 2].map((number) => element(Tag.field + number, "\0a")));
  for (const version of [1, 2, 3]) {
    const parsed = read({ version, uniqueIds, extensions: [AUTHORITY] });
    assert.equal(parsed.version, version);
    assert.equal(parsed.isAuthority, version === 3 || undefined);
  }
  for (const version of [0, 4]) assert.throws(() => read({ version }), /invalid version/u);
});

test("a serial number is not negative, and both signature algorithms are the same", () => {
  assert.equal(read({ serial: integer(0) }).serial, 0n);
  assert.equal(read({ serial: integer(7) }).serial, 7n);
  assert.throws(() => read({ serial: integer(-1) }), /negative serial/u);
  assert.throws(() => read({ outerAlgorithm: sequence(oid("1.3.101.113")) }), /don't match/u);
});

test("the common name is the subject's last one, and no other attribute", () => {
  const attribute = (id: string, text: string): Buffer => sequence(oid(id), utf8(text));
  const organization = attribute("2.5.4.10", "root");
  const subjects = [
    name(utf8("root"), utf8("ann")),
    sequence(element(Tag.set, organization, attribute("2.5.4.3", "bob"), organization)),
    sequence(element(Tag.set, organization)),
  ];
  assert.deepEqual(
    subjects.map((subject) => read({ subject }).commonName),
    ["ann", "bob", ""],
  );
});

test("each type of string is decoded exactly, and has only its own characters", () => {
  const types: [tag: number, valid: Record<string, string>, invalid: string[]][] = [
    [
      Tag.utf8String,
      { "\xc3\xa9": "é", "\xef\xbb\xbfroot": "\ufeffroot", "root\0 ": "root\0 " },
      ["\xe9"],
    ],
    [Tag.printableString, { "aZ9 '()+,./:=?*&-": "aZ9 '()+,./:=?*&-" }, ["a_", "a@", "\xe9"]],
    [Tag.numericString, { "0 9": "0 9" }, ["1a"]],
    [Tag.ia5String, { "a_@": "a_@" }, ["\xe9"]],
    [Tag.t61String, { "\xe9": "é" }, []],
    [
      Tag.bmpString,
      { "\0a\x4e\x2d": "a中", "\0a\0b\0\0": "ab", "\0\0\0a": "\0a" },
      ["a", "\xd8\0", "\xfd\xd0", "\xff\xfe", "\xd8\0\xdc\0"],
    ],
    [Tag.sequence, {}, [""]],
    [Tag.bitString, {}, ["\0a"]],
  ];
  for (const [tag, valid, invalid] of types) {
    const decode = (bytes: string) =>
      readName(new Der(name(element(tag, bytes))).next()).get("2.5.4.3");
    assert.deepEqual(Object.keys(valid).map(decode), Object.values(valid));
    for (const bytes of invalid) assert.throws(() => decode(bytes), Error, `${tag} ${bytes}`);
  }
  const odd = name(element(Tag.printableString, "_"));
  for (const fields of [{ issuer: odd }, { subject: odd }])
    assert.throws(() => read(fields), /invalid character/u);
});

test("a time must exist, and a year with two digits is between 1950 and 2049", () => {
  const timeOf = (text: string): number => {
    const tag = /\d{14}/u.test(text) ? Tag.generalizedTime : Tag.utcTime;
    return read({ notAfter: element(tag, text) }).notAfterMs;
  };
  const valid = {
    "491231235958Z": "2049-12-31T23:59:58Z",
    "500101000000Z": "1950-01-01T00:00Z",
    "2002290102+0130": "2020-02-28T23:32Z",
    "200101000000-0100": "2020-01-01T01:00Z",
    "99991231235959Z": "9999-12-31T23:59:59Z",
  };
  assert.deepEqual(Object.keys(valid).map(timeOf), Object.values(valid).map(Date.parse));
  const ends = ["0", "+0000", "+9900", ".5Z", "Z ", "0Z"].map((end) => `20200101000000${end}`);
  for (const text of ["190229000000Z", "191231240000Z", "191301000000Z", ...ends]) {
    assert.throws(() => timeOf(text), /malformed time/u, text);
  }
});
