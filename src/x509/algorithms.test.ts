import assert from "node:assert/strict";
import { test } from "node:test";
import { checkKeyCost, isSecureAlgorithm, readKeyAbilities } from "./algorithms.ts";
import { Der, Tag } from "./der.ts";
import { element, field, integer, oid, sequence } from "./testing/asn1.ts";
import { ED25519, publicKey, rsaKey } from "./testing/certificates.ts";

const NULL = element(Tag.null);
const pkcs = (last: number): Buffer => oid(`1.2.840.113549.1.1.${last}`);
const ecKey = (curve: Buffer, point = "\x04"): Buffer =>
  publicKey(point, oid("1.2.840.10045.2.1"), curve);
const oddNumber = (bits: bigint): bigint => 2n ** bits - 1n;
const MODULUS = oddNumber(1024n);
const isSecure = (...parts: Buffer[]): boolean => isSecureAlgorithm(new Der(Buffer.concat(parts)));

function abilitiesOf(keyInfo: Buffer): string {
  const abilities = readKeyAbilities(new Der(keyInfo).next()) ?? { unknown: true };
  return Object.entries(abilities)
    .flatMap(([name, has]) => (has ? name : []))
    .join();
}

test("a key can sign only if Go supports its algorithm, curve, size and exponent", () => {
  const keys = {
    "signsCertificates,signsHandshakes": [
      rsaKey(MODULUS),
      rsaKey(oddNumber(8192n), oddNumber(31n)),
      publicKey("a", oid("1.3.101.112")),
      ...["1.2.840.10045.3.1.7", "1.3.132.0.34", "1.3.132.0.35"].map((curve) => ecKey(oid(curve))),
    ],
    "signsCertificates,signsHandshakes,isOversized": [rsaKey(oddNumber(8193n))],
    signsCertificates: [ecKey(oid("1.3.132.0.33"))],
    "": [
      rsaKey(oddNumber(1023n)),
      rsaKey(MODULUS - 1n),
      ...[1n, 4n, 2n ** 31n + 1n].map((e) => rsaKey(MODULUS, e)),
    ],
    unknown: [publicKey("a", oid("1.3.101.113")), rsaKey(MODULUS, 3n, [pkcs(10)])],
  };
  for (const [abilities, list] of Object.entries(keys)) {
    assert.deepEqual(
      list.map(abilitiesOf),
      list.map(() => abilities),
    );
  }
});

test("a malformed key is refused, also before the handshake", () => {
  const keys: [Buffer, RegExp][] = [
    [rsaKey(0n), /invalid RSA/u],
    [rsaKey(MODULUS, 0n), /invalid RSA/u],
    [rsaKey(MODULUS, 3n, [pkcs(1)]), /missing NULL/u],
    [rsaKey(MODULUS, 3n, [pkcs(1), element(Tag.null, "a")]), /missing NULL/u],
    [ecKey(oid("1.3.132.0.10")), /unsupported elliptic curve/u],
    [ecKey(sequence()), /unsupported elliptic curve/u],
    [ecKey(oid("1.3.132.0.34"), "\x02"), /compressed/u],
    [publicKey("a", oid("1.3.101.112"), NULL), /illegal parameters/u],
    [sequence(ED25519, element(Tag.bitString, "\x01\x02")), /malformed subjectPublicKey/u],
  ];
  for (const [key, reason] of keys) {
    for (const read of [readKeyAbilities, checkKeyCost])
      assert.throws(() => read(new Der(key).next()), reason);
  }
});

test("a key is costly if it has an exponent of over 64 bits or a group of its own", () => {
  const check = (key: Buffer): void => checkKeyCost(new Der(key).next());
  for (const algorithm of [[pkcs(1), NULL], [pkcs(10), sequence()], [oid("2.5.8.1.1")]]) {
    check(rsaKey(MODULUS, oddNumber(63n), algorithm));
    assert.throws(() => check(rsaKey(MODULUS, oddNumber(64n), algorithm)), /malformed/u);
  }
  check(publicKey("a", oid("1.3.101.113")));
  assert.throws(() => check(publicKey("a", oid("1.2.840.10040.4.1"), sequence())), /unsupported/u);
});

test("a signature needs Ed25519, or SHA-256, SHA-384 or SHA-512", () => {
  assert.deepEqual(
    [4, 5, 10, 11, 12, 13, 14, 111].filter((last) => isSecure(pkcs(last), NULL)),
    [11, 12, 13],
  );
  const ecdsa = ["1", "3.1", "3.2", "3.3", "3.4", "3.5"];
  assert.deepEqual(
    ecdsa.filter((end) => isSecure(oid(`1.2.840.10045.4.${end}`))),
    ["3.2", "3.3", "3.4"],
  );
  assert.ok(isSecure(oid("1.3.101.112")));
  assert.ok(!isSecure(oid("1.3.101.112"), NULL));
  for (const id of ["1.3.101.113", "1.1.2.840.10045.4.3.2"]) assert.ok(!isSecure(oid(id)));
});

test("RSA-PSS needs one hash for message and mask, and a salt of its size", () => {
  const sha = (last: number, ...rest: Buffer[]) =>
    sequence(oid(`2.16.840.1.101.3.4.2.${last}`), ...rest);
  const fields = (hash: Buffer, salt: number, maskHash = hash, mask = 8): Buffer =>
    Buffer.concat([
      field(0, hash),
      field(1, sequence(pkcs(mask), maskHash)),
      field(2, integer(salt)),
    ]);
  const usual = fields(sha(1), 32);
  const trailer = (value: number): Buffer => Buffer.concat([usual, field(3, integer(value))]);
  const accepted = [usual, fields(sha(2, NULL), 48), fields(sha(3), 64), trailer(1)];
  const refused = [
    fields(sha(1), 48),
    fields(sha(4), 28),
    fields(sha(1), 32, sha(2)),
    fields(sha(1), 32, sha(1), 9),
    fields(sha(1, element(Tag.null, "a")), 32),
    trailer(2),
    Buffer.of(),
  ];
  for (const each of [...accepted, ...refused]) {
    assert.equal(isSecure(pkcs(10), sequence(each)), accepted.includes(each), each.toString("hex"));
  }
  assert.ok(!isSecure(pkcs(10)) && !isSecure(pkcs(10), element(Tag.set, usual)));
});
