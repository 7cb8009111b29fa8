import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { test } from "node:test";
import type { Certificate } from "./certificate.ts";
import { certificatesPem, privateKeyPem } from "./openssl.ts";
import {
  parseCertificate,
  parseOwnChain,
  parsePrivateKey,
  parseRoots,
  pemBlocks,
  pemText,
} from "./pem.ts";
import { oid } from "./testing/asn1.ts";
import { certificate, extension, keyOf, pem, publicKey } from "./testing/certificates.ts";

const A = certificate({ subject: "a" });
const B = certificate({ subject: "b" });
const KEY = privateKeyPem(keyOf("a"));
const BLOCK = "-----BEGIN A B-----\nYQ==\n-----END A B-----\n";
const NEXT = pemText({ label: "NEXT", der: Buffer.from("bcd") });
const blocksOf = (text: string): string =>
  pemBlocks(text)
    .map(({ label, der }) => `${label}:${String(der)}`)
    .join();
const namesOf = (list: Certificate[]): string => list.map(({ commonName }) => commonName).join();

test("a block may have headers, blanks, CRLF and text around it", () => {
  for (const text of [
    `text\n${BLOCK}text\n`,
    BLOCK.replaceAll("\n", " \t\r\n"),
    BLOCK.replace("YQ", "Name: a:b\nOther: c\n\nY\n Q"),
    `-----BEGIN CUT-----\nYQ==\n${BLOCK}`,
    `\n-----END ${BLOCK}`,
    `# -----BEGIN A-----\n-----END A:\n${BLOCK}`,
  ])
    assert.equal(blocksOf(text + NEXT), "A B:a,NEXT:bcd", text);
  assert.equal(blocksOf(BLOCK.trimEnd()), "A B:a");
  assert.equal(blocksOf(BLOCK.replace("YQ==\n", "")), "A B:");
});

test("a block that is commented out, indented or damaged is ignored, but not the next one", () => {
  const contents = [
    "YQ=",
    "Y===",
    "Y=Q=",
    "!Q==",
    "YQ==YQ==",
    "Name: a",
    "Name: -----BEGIN \nYQ==",
  ];
  for (const text of [
    `#${BLOCK}`,
    ` ${BLOCK}`,
    BLOCK.replace("-", "#"),
    BLOCK.replace("BEGIN A B", "BEGIN C A B"),
    BLOCK.replace("\n", "x\n"),
    BLOCK.replace("==\n", "=="),
    `${BLOCK.trimEnd()}x\n`,
    ...contents.map((content) => BLOCK.replace("YQ==", content)),
  ])
    assert.equal(blocksOf(text + NEXT), "NEXT:bcd", text);
});

test("as in Go, an END line that looks like a header ends the file", () => {
  for (const middle of ["\n", " \t\r\nName: ab\nOther: cd\n"]) {
    const fatal = `-----BEGIN AB-----${middle}-----END AB-----:\n`;
    assert.equal(blocksOf(BLOCK + fatal + NEXT), "A B:a");
    assert.equal(blocksOf(fatal + NEXT), "");
  }
});

test("a second BEGIN before such an END line makes Go skip only that block", () => {
  for (const middle of ["\nName: -----BEGIN X-----\n", " -----BEGIN X-----\n"]) {
    const skipped = `-----BEGIN AB-----${middle}-----END AB-----:\n`;
    assert.equal(blocksOf(skipped + NEXT), "NEXT:bcd");
  }
});

test("a certificate is exactly its bytes, even if they contain another one", () => {
  const extensions = [extension("unknown", Buffer.from(`\n${pem(B)}`))];
  assert.equal(parseCertificate(certificate({ extensions })).commonName, "leaf");
  assert.throws(() => parseCertificate(Buffer.concat([A, Buffer.of(0x30, 0)])), /malformed/u);
});

test("a bundle has certificates of any label, no invalid one, and may be commented out", () => {
  const labelled = pemText({ label: "OTHER", der: B });
  assert.deepEqual([pem(A) + KEY + labelled, labelled, `#${pem(A)}`].map(parseRoots).map(namesOf), [
    "a,b",
    "b",
    "",
  ]);
  const invalid = pemText({ label: "X509 CERTIFICATE", der: certificate({ version: 4 }) });
  assert.throws(() => parseRoots(pem(A) + invalid), /invalid version/u);
  for (const text of ["", KEY]) assert.throws(() => parseRoots(text), /no PEM certificate/u);
});

test("an own chain has the blocks labelled CERTIFICATE, and a leaf with a usable key", () => {
  const unknown = certificate({ keyInfo: publicKey("a", oid("1.2.3")) });
  const text = KEY + pemText({ label: "X509 CERTIFICATE", der: B }) + pem(A, unknown);
  assert.equal(certificatesPem(parseOwnChain(text)), pem(A, unknown));
  assert.throws(() => parseOwnChain(pem(unknown, A)), /unknown public key algorithm/u);
  assert.throws(() => parseOwnChain(KEY), /no PEM certificate/u);
});

test("the first private key counts, in any format and whatever its label says", () => {
  const keys = [
    ["pkcs8", keyOf("b")],
    ["pkcs1", generateKeyPairSync("rsa", { modulusLength: 512 }).privateKey],
    ["sec1", generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey],
  ] as const;
  for (const [type, key] of keys) {
    const block = pemText({ label: "ODD PRIVATE KEY", der: key.export({ type, format: "der" }) });
    assert.ok(parsePrivateKey(pem(A) + block + KEY).equals(key));
  }
  for (const [label, reason] of Object.entries({
    "PRIVATE KEY": /failed to parse/u,
    "ENCRYPTED PRIVATE KEY": /is encrypted/u,
    "PRIVATE KEYS": /no PEM private key/u,
    "NONPRIVATE KEY": /no PEM private key/u,
  }))
    assert.throws(() => parsePrivateKey(pemText({ label, der: A })), reason);
});
