import assert from "node:assert/strict";
import { test } from "node:test";
import { COSTLY_CHAINS, LOOPBACK } from "../testing/costly.ts";
import { record, seal, withLength } from "../testing/raw-tls.ts";
import { CertificateFilter, type Side } from "./certificate-filter.ts";

const [RELATIVE_NAME, COSTLY] = COSTLY_CHAINS[0]!;
const SECRET = Buffer.alloc(32, 1);
const message = (type: number): Buffer => withLength(3, Buffer.of(), type);
const sealed = (content: Buffer, sequence: number, type = 22): Buffer =>
  seal(SECRET, sequence, Buffer.concat([content, Buffer.of(type, 0, 0)]));

/** With TLS 1.3 it has a context, and each certificate has extensions. */
function certificates(chain: readonly Buffer[], isTls13 = false): Buffer {
  const extra = (lengthBytes: number): Buffer =>
    isTls13 ? withLength(lengthBytes, Buffer.of(7, 7, 7)) : Buffer.of();
  const list = Buffer.concat(chain.flatMap((der) => [withLength(3, der), extra(2)]));
  return withLength(3, Buffer.concat([extra(1), withLength(3, list)]), 11);
}

function isDoneAfter(chunks: readonly Buffer[], isTls13 = false, side: Side = "server"): boolean {
  const filter = new CertificateFilter(side);
  if (isTls13) filter.setSecret("TLS_AES_128_GCM_SHA256", SECRET);
  for (const chunk of chunks) filter.push(chunk);
  return filter.isDone;
}

function split(bytes: Buffer, size: number): Buffer[] {
  return Array.from({ length: Math.ceil(bytes.length / size) }, (_, at) =>
    bytes.subarray(at * size, (at + 1) * size),
  );
}

test("every certificate is checked, however messages and records are split", () => {
  for (const isTls13 of [false, true]) {
    for (const [recordBytes, chunkBytes] of [
      [3, 9999],
      [9999, 1],
      [50, 7],
    ] as const) {
      const chunks = (...chain: Buffer[]): Buffer[] => {
        const parts = split(Buffer.concat([message(8), certificates(chain, isTls13)]), recordBytes);
        return split(
          Buffer.concat(parts.map((part, at) => (isTls13 ? sealed(part, at) : record(part)))),
          chunkBytes,
        );
      };
      assert.ok(isDoneAfter(chunks(LOOPBACK, LOOPBACK), isTls13));
      assert.ok(!isDoneAfter(chunks(LOOPBACK).slice(0, -1), isTls13));
      assert.throws(() => isDoneAfter(chunks(LOOPBACK, ...COSTLY), isTls13), RELATIVE_NAME);
    }
  }
});

test("only the usual messages may precede the certificates, and anything may follow them", () => {
  for (const [side, usual] of [
    ["client", [1]],
    ["server", [2, 8, 13]],
  ] as const) {
    for (const type of [0, 1, 2, 4, 8, 13, 20, 25]) {
      const send = () => isDoneAfter([record(message(type))], false, side);
      if (usual.some((each) => each === type)) assert.equal(send(), false);
      else assert.throws(send, /unexpected message/u);
    }
  }
  const last = record(Buffer.concat([certificates([]), message(25)]));
  assert.ok(isDoneAfter([Buffer.concat([last, record(last, 23)]), last]));
});

test("certificates in a record that OpenSSL would skip do not satisfy the filter", () => {
  const decoy = certificates([], true);
  for (const type of [20, 21, 24]) assert.ok(!isDoneAfter([record(certificates([]), type)]));
  for (const type of [21, 23]) assert.ok(!isDoneAfter([sealed(decoy, 0, type)], true));
  assert.ok(isDoneAfter([sealed(Buffer.of(), 0), sealed(decoy, 1)], true));
  assert.throws(() => isDoneAfter([record(Buffer.of(), 23)]), /unexpected record/u);
  assert.throws(() => isDoneAfter([sealed(Buffer.of(), 0, 0)], true), /without a content type/u);
  for (const unreadable of [sealed(decoy, 1), record(certificates([LOOPBACK], true))]) {
    assert.throws(() => isDoneAfter([unreadable], true), /authenticate/u);
  }
});

test("the filter knows where the current record ends", () => {
  const filter = new CertificateFilter("client");
  const missing = split(record(message(1)), 1).map((byte) => {
    filter.push(byte);
    return filter.missingBytes;
  });
  assert.deepEqual(missing, [4, 3, 2, 1, 4, 3, 2, 1, 5]);
});
