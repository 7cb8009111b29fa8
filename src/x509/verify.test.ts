import assert from "node:assert/strict";
import { generateKeyPairSync, hash, type KeyObject, sign } from "node:crypto";
import { test } from "node:test";
import type { Certificate } from "./certificate.ts";
import { Tag } from "./der.ts";
import { DISTRUSTED_KEYS } from "./distrusted-keys.ts";
import { parseCertificate } from "./pem.ts";
import { element, integer, oid, sequence } from "./testing/asn1.ts";
import {
  altNames,
  AUTHORITY,
  certificate,
  constraints,
  extension,
  type Fields,
  keyInfoOf,
  keyOf,
  name,
  publicKey,
  rsaKey,
  TRUE,
} from "./testing/certificates.ts";
import { chainError, type Trust } from "./verify.ts";

const NOW_MS = Date.UTC(2030, 0, 1);
const UNKNOWN =
  /^tls: failed to verify certificate: x509: certificate signed by unknown authority$/u;
const PLACES = ["leaf", "middle", "root"] as const;
type Place = (typeof PLACES)[number];
type Changes = Partial<Record<Place, Fields>>;

const issue = (subject: string, issuer: string, fields?: Fields): Certificate =>
  parseCertificate(certificate({ subject, issuer, extensions: [AUTHORITY], ...fields }));
const LEAF = issue("leaf", "middle", { extensions: [] });
const MIDDLE = issue("middle", "root");
const ROOT = issue("root", "root");

function verdict(sent: Certificate[], roots = [ROOT], trust: Partial<Trust> = {}): string {
  return chainError(sent, { roots, usage: "serverAuth", nowMs: NOW_MS, ...trust }) ?? "trusted";
}

/** The verdict on the ordinary path with these changes. */
function verdictWith({ leaf, middle, root }: Changes, trust?: Partial<Trust>): string {
  const sent = [
    leaf ? issue("leaf", "middle", leaf) : LEAF,
    middle ? issue("middle", "root", middle) : MIDDLE,
  ];
  return verdict(sent, [root ? issue("root", "root", root) : ROOT], trust);
}

function decides(reason: RegExp, accepted: Changes, refused: Changes): void {
  assert.equal(verdictWith(accepted), "trusted");
  assert.match(verdictWith(refused), reason);
}

const having = (...extensions: Buffer[]): Fields => ({ extensions: [AUTHORITY, ...extensions] });
const usages = (...ids: string[]): Fields =>
  having(extension("extendedUsages", sequence(...ids.map(oid))));
const keyUsage = (bits: string): Fields =>
  having(extension("keyUsage", element(Tag.bitString, "\0", bits)));
const basic = (...fields: Buffer[]): Fields => ({
  extensions: [extension("basicConstraints", sequence(...fields))],
});
const TIME = element(Tag.utcTime, "300101000000Z");
const FORGED: Fields = { sign: (signed) => sign(null, signed, keyOf("forger")) };
const OTHER_KEY: Fields = { keyInfo: keyInfoOf(keyOf("forger")) };
const SERVER = "1.3.6.1.5.5.7.3.1";
const CLIENT = "1.3.6.1.5.5.7.3.2";

for (const place of PLACES) {
  test(`the ${place} certificate is valid from its first to its last millisecond`, () => {
    const at = (nowMs: number) =>
      verdictWith({ [place]: { notBefore: TIME, notAfter: TIME } }, { nowMs });
    assert.equal(at(NOW_MS), "trusted");
    for (const nowMs of [NOW_MS - 1, NOW_MS + 1]) assert.match(at(nowMs), /has expired or is not/u);
  });

  test(`the ${place} certificate has no unknown critical extension`, () => {
    const unknown = (isCritical: boolean) => ({
      [place]: having(extension("unknown", TRUE, isCritical)),
    });
    decides(/unhandled critical/u, unknown(false), unknown(true));
  });

  test(`the extended key usages of the ${place} certificate must allow the role`, () => {
    decides(
      /incompatible key usage/u,
      { [place]: usages(CLIENT, SERVER) },
      { [place]: usages(CLIENT) },
    );
    decides(
      /incompatible key usage/u,
      { [place]: usages("2.5.29.37.0") },
      { [place]: usages("1.2.3") },
    );
    assert.equal(verdictWith({ [place]: usages(CLIENT) }, { usage: "clientAuth" }), "trusted");
    assert.match(verdictWith({ [place]: usages(SERVER) }, { usage: "clientAuth" }), /key usage/u);
  });
}

for (const place of ["middle", "root"] as const) {
  test(`the ${place} certificate must be a CA that may sign certificates`, () => {
    decides(/needs CA:TRUE/u, { [place]: basic(TRUE) }, { [place]: basic() });
    decides(/needs CA:TRUE/u, { leaf: keyUsage("\x01") }, { [place]: { extensions: [] } });
    decides(/keyCertSign/u, { [place]: keyUsage("\x04") }, { [place]: keyUsage("\xfb") });
  });

  test(`the name constraints of the ${place} certificate bind the leaf, but not itself`, () => {
    const path = (host: string): Changes => ({
      leaf: having(altNames("dns:corp.com", `dns:${host}`)),
      [place]: having(constraints(["dns:corp.com"], ["dns:db.corp.com"]), altNames("dns:own")),
    });
    decides(
      /not authorized to sign for this name: evilcorp/u,
      path("a.corp.com"),
      path("evilcorp.com"),
    );
    assert.match(verdictWith(path("db.corp.com")), /not authorized/u);
  });
}

test("name constraints bind an intermediate CA, which cannot widen them", () => {
  const root = having(constraints(["dns:a"]));
  const middle = having(constraints(["dns:a", "dns:b"]));
  const a = having(altNames("dns:a"));
  const b = having(altNames("dns:b"));
  decides(/this name: b/u, { root, middle: a }, { root, middle: b });
  decides(/this name: b/u, { root, middle, leaf: a }, { root, middle, leaf: b });
});

test("a path has at most 50,000 pairs of a name and a constraint", () => {
  const many = (count: number, text: string): string[] => Array.from({ length: count }, () => text);
  const path = {
    root: having(constraints(many(240, "dns:a"), many(10, "dns:b"))),
    leaf: having(altNames(...many(200, "dns:a"))),
  };
  decides(/too many names/u, path, { ...path, middle: having(altNames("dns:a")) });
});

test("before version 3, only a root counts as a CA", () => {
  for (const version of [1, 2])
    decides(/needs CA:TRUE/u, { root: { version } }, { middle: { version } });
});

test("a path length counts the intermediate CAs below its certificate", () => {
  const none = basic(TRUE, integer(0));
  const one = basic(TRUE, integer(1));
  decides(/path length/u, { root: one, middle: none }, { root: none });
  assert.match(
    verdict([LEAF, issue("middle", "upper"), issue("upper", "root", none)]),
    /path length/u,
  );
});

test("a required policy must reach the leaf", () => {
  const policy = extension("policies", sequence(sequence(oid("1.2.3"))));
  const middle = having(policy, extension("policyConstraints", sequence(integer(0, Tag.field))));
  decides(/invalid policies/u, { middle, leaf: having(policy) }, { middle });
});

test("each certificate but the root needs the signature and the exact name of its issuer", () => {
  for (const refused of [{ leaf: FORGED }, { middle: FORGED }])
    decides(UNKNOWN, { root: FORGED }, refused);
  const named = (tag: number): Changes => ({
    root: { subject: name(element(tag, "root")), keyInfo: keyInfoOf(keyOf("root")) },
  });
  decides(UNKNOWN, named(Tag.utf8String), named(Tag.printableString));
});

test("a signature with SHA-1 or by a short key does not count", () => {
  const [long, short] = [1024, 512].map(
    (modulusLength) => generateKeyPairSync("rsa", { modulusLength }).privateKey,
  );
  for (const [child, issuer] of [
    ["leaf", "middle"],
    ["middle", "root"],
  ] as const) {
    const signedBy = (key: KeyObject, hash: string): Changes => ({
      [issuer]: { keyInfo: keyInfoOf(key) },
      [child]: {
        algorithm: sequence(oid(`1.2.840.113549.1.1.${hash === "sha1" ? 5 : 11}`)),
        sign: (signed: Buffer) => sign(hash, signed, key),
      },
    });
    decides(/insecure algorithm/u, signedBy(long!, "sha256"), signedBy(long!, "sha1"));
    assert.match(verdictWith(signedBy(short!, "sha256")), UNKNOWN);
  }
});

test("the leaf's key must suit TLS, and no key that was sent may be oversized", () => {
  const rsa = (bits: bigint): Fields => ({ keyInfo: rsaKey(2n ** bits - 1n) });
  const unknown = { keyInfo: publicKey("a", oid("1.2.3")) };
  const p224 = {
    keyInfo: keyInfoOf(generateKeyPairSync("ec", { namedCurve: "P-224" }).privateKey),
  };
  for (const leaf of [rsa(1023n), rsa(8193n), unknown, p224])
    decides(/size of public key/u, { leaf: rsa(8192n) }, { leaf });
  assert.equal(verdict([LEAF, issue("middle", "root", unknown), MIDDLE]), "trusted");
  assert.match(verdict([LEAF, MIDDLE, issue("unused", "root", rsa(8193n))]), /size of public key/u);
});

test("any certificate of the bundle is an anchor, and none that was only sent", () => {
  for (const anchor of [LEAF, MIDDLE]) assert.equal(verdict([LEAF], [ROOT, anchor]), "trusted");
  assert.match(verdict([LEAF]), UNKNOWN);
  assert.match(verdict([LEAF, MIDDLE, ROOT], []), UNKNOWN);
  assert.match(verdict([issue("leaf", "leaf"), ROOT]), UNKNOWN);
  for (const fields of [OTHER_KEY, {}])
    assert.match(verdict([issue("leaf", "middle", fields)], [LEAF]), UNKNOWN);
  assert.match(verdict([]), /no certificate was sent/u);
});

test("a leaf that is an anchor must still be current and have the usage", () => {
  const leaf = issue("leaf", "middle", usages(CLIENT));
  assert.match(verdict([leaf], [leaf]), /key usage/u);
  assert.match(verdict([LEAF], [LEAF], { nowMs: 0 }), /not yet valid/u);
});

test("one valid path is enough, in whichever order the CAs of one name come", () => {
  for (const fields of [OTHER_KEY, basic(), usages(CLIENT)]) {
    const middle = issue("middle", "root", fields);
    const root = issue("root", "root", fields);
    assert.equal(verdict([LEAF, middle, MIDDLE], [root, ROOT]), "trusted");
    assert.equal(verdict([LEAF, MIDDLE, middle], [ROOT, root]), "trusted");
  }
});

test("a path has no two certificates with the same subject, key and SANs", () => {
  assert.equal(verdict([LEAF, issue("root", "middle"), MIDDLE]), "trusted");
  const twin = (fields: Fields): Certificate =>
    issue("root", "root", { ...fields, serial: integer(2) });
  const a = having(altNames("dns:a"));
  const b = having(altNames("dns:b"));
  assert.match(verdict([twin({})]), UNKNOWN);
  assert.match(verdict([twin(a)], [issue("root", "root", a)]), UNKNOWN);
  assert.equal(verdict([twin(a)], [twin(b)]), "trusted");
  const renamed = { subject: "other", keyInfo: keyInfoOf(keyOf("root")) };
  for (const fields of [OTHER_KEY, a, renamed]) assert.equal(verdict([twin(fields)]), "trusted");
  // Like Go, the search misses a loop behind a pair of which only one has SANs.
  assert.match(verdict([twin(a), twin(b)], []), UNKNOWN);
  assert.match(verdict([twin(a), ROOT], []), /attempts limit/u);
  assert.match(verdict([ROOT, twin(a)], []), /attempts limit/u);
});

test("a search considers at most 100 different issuers", () => {
  const decoys = Array.from({ length: 100 }, (_, at) =>
    issue("root", "root", { ...OTHER_KEY, sign: () => Buffer.of(at) }),
  );
  assert.equal(verdict([MIDDLE], [...decoys.slice(1), ROOT, ROOT, LEAF]), "trusted");
  assert.match(verdict([MIDDLE], [...decoys, ROOT]), /attempts limit/u);
});

test("a key's hash covers its whole SubjectPublicKeyInfo, as in the lists of Go and Node", () => {
  const keyInfo = ROOT.x509.publicKey.export({ type: "spki", format: "der" });
  assert.equal(ROOT.keyHash, hash("sha256", keyInfo));
});

test("a path with a distrusted key is refused, and other paths still count", () => {
  for (const keyHash of DISTRUSTED_KEYS) {
    const leaf = { ...LEAF, keyHash };
    assert.match(verdict([leaf, MIDDLE]), /compromised/u);
    assert.match(verdict([leaf], [leaf]), /compromised/u);
    assert.match(verdict([LEAF, { ...MIDDLE, keyHash }]), /compromised/u);
    assert.match(verdict([LEAF, MIDDLE], [{ ...ROOT, keyHash }]), /compromised/u);
    const roots = [{ ...issue("other", "other"), keyHash }, ROOT];
    assert.equal(verdict([LEAF, issue("middle", "other"), MIDDLE], roots), "trusted");
  }
});
