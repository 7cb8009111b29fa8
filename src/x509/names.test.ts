import assert from "node:assert/strict";
import { test } from "node:test";
import { Der } from "./der.ts";
import { countNames, forbiddenName, hostError, readAltNames, readSubtrees } from "./names.ts";
import { generalName } from "./testing/certificates.ts";

const words = (text: string): string[] => (text === "" ? [] : text.split(" "));
const entries = (text: string): Der[] =>
  words(text).map((each) => new Der(generalName(each)).next());
const V6 = "1".padStart(32, "0");
const MAPPED = "ffff0a000001".padStart(32, "0");
const ALL_ONES = "f".repeat(32);

function forbidden(names: string, permitted: string, excluded = ""): string | undefined {
  return forbiddenName(readAltNames(entries(names)), {
    permitted: readSubtrees(entries(permitted)),
    excluded: readSubtrees(entries(excluded)),
  });
}

const HOSTS: readonly [names: string, covered: string, others: string][] = [
  [
    "dns:x dns:Db.Corp.com",
    "db.corp.com DB.corp.COM db.corp.com. x x.",
    "corp.com a.db.corp.com adb.corp.com db.corp.co db.corp.com..",
  ],
  [
    "dns:*.corp.com",
    "a.corp.com A-1.corp.com. _a.corp.com *.corp.com",
    "corp.com .corp.com a.b.corp.com a.evilcorp.com -a.corp.com a!b.corp.com",
  ],
  ["dns:a*.corp.com dns:a.*.com dns:*", "*", "ab.corp.com a.corp.com com"],
  ["dns:*.a! dns:*.-a dns:b!", "b!", "b.a! b.-a b!."],
  ["dns:corp.com. dns:. dns:k", "corp.com. K", "corp.com . \u212a"],
  ["dns:10.0.0.1", "", "10.0.0.1"],
  ["ip:0a000001", "10.0.0.1 ::ffff:10.0.0.1 [10.0.0.1]", "10.0.0.10 10.1 1[0.0.0.1] [10.0.0.]1"],
  [`ip:${V6} ip:${MAPPED}`, "::1 [0::1] 10.0.0.1", "::2 1:: 0.0.0.1"],
  ["uri:https://corp.com email:corp.com", "", "corp.com"],
];

test("a host matches a SAN of its kind, and a wildcard stands for exactly one label", () => {
  for (const [names, covered, others] of HOSTS) {
    const isCovered = (host: string) => hostError(readAltNames(entries(names)), host) === null;
    assert.deepEqual([...words(covered), ...words(others)].filter(isCovered), words(covered));
  }
  assert.notEqual(hostError(readAltNames(entries("dns:")), ""), null);
});

test("the error for a host lists the SANs of its kind", () => {
  const names = readAltNames(entries("dns:a dns:b"));
  assert.equal(hostError(names, "c"), "x509: certificate is valid for a, b, not c");
  assert.match(hostError(names, "::1")!, /for ::1 because it doesn't contain any IP SANs/u);
  assert.match(hostError(readAltNames([]), "c")!, /any DNS SANs/u);
});

const SUBTREES: readonly [kind: string, subtree: string, inside: string, outside: string][] = [
  [
    "dns",
    "Corp.com",
    "corp.com CORP.com a.b.corp.com *.corp.com",
    "evilcorp.com corp.com.evil com other.com *.org",
  ],
  ["dns", ".corp.com", "a.corp.com a.b.corp.com", "corp.com evilcorp.com"],
  ["dns", "com", "com *.com", "* a*b"],
  ["dns", "a.com", "a.com", "b*.com"],
  ["dns", "", "a corp.com", ""],
  [
    "uri",
    "corp.com",
    "x://corp.com/a x://u@a.corp.com:1",
    "x://evilcorp.com x://corp.com@evil x://evil/corp.com",
  ],
  ["uri", ".corp.com", "x://a.corp.com", "x://corp.com"],
  ["email", "corp.com", "a@corp.com a.b@c.CORP.com", "a@evilcorp.com corp.com@evil"],
  [
    "email",
    "ann@Corp.com",
    "ann@corp.com ann@CORP.com",
    "Ann@corp.com joann@corp.com ann@a.corp.com",
  ],
  ["ip", "0a000000ff800000", "0a000000 0a7fffff", `0a800000 09ffffff ${V6} ${MAPPED}`],
  ["ip", "0a000001ffffffff", "0a000001", "0a000000 0a000003"],
  ["ip", "0".repeat(16), "00000000 ffffffff", `${V6} ${MAPPED}`],
  ["ip", "0".repeat(64), V6, `0a000001 ${MAPPED}`],
  ["ip", V6 + ALL_ONES, V6, ALL_ONES],
];

test("a permitted subtree allows the names inside it, and an excluded one those outside it", () => {
  for (const [kind, subtree, inside, outside] of SUBTREES) {
    // One subtree that matches is enough.
    const subtrees = `${kind}:${kind === "ip" ? "c0000000ff000000" : "unused"} ${kind}:${subtree}`;
    const allowed = (permitted: string, excluded: string): string[] =>
      [...words(inside), ...words(outside)].filter(
        (name) => forbidden(`${kind}:${name}`, permitted, excluded) === undefined,
      );
    assert.deepEqual(allowed(subtrees, ""), words(inside));
    assert.deepEqual(allowed("", subtrees), words(outside));
  }
});

test("every name must be allowed, but only by the subtrees of its own kind", () => {
  const names = "dns:a dns:b uri:x://a uri:x://c email:x@a email:x@d ip:01000000 ip:02000000";
  assert.equal(countNames(readAltNames(entries(names))), 8);
  assert.equal(forbidden(names, ""), undefined);
  assert.equal(forbidden(names, "dns:a"), "b");
  assert.equal(forbidden(names, "uri:a"), "c");
  assert.equal(forbidden(names, "email:a"), "x@d");
  assert.equal(forbidden(names, "ip:01000000ff000000"), "2.0.0.0");
});

test("an exclusion beats a permission, and also hits a wildcard that could match it", () => {
  assert.equal(forbidden("dns:db.corp.com", "dns:corp.com", "dns:db.corp.com"), "db.corp.com");
  assert.equal(forbidden("dns:*.Corp.com", "", "dns:db.corp.com"), "*.Corp.com");
  assert.equal(forbidden("email:a@*.corp.com", "", "email:db.corp.com"), "a@*.corp.com");
  assert.equal(forbidden("dns:*.corp.com", "", "dns:a.db.corp.com"), undefined);
  assert.equal(forbidden("dns:*.corp.com", "dns:db.corp.com"), "*.corp.com");
  assert.equal(forbidden("email:a@*.corp.com", "email:db.corp.com"), "a@*.corp.com");
});

test("a name that constraints cannot judge is forbidden", () => {
  const hosts = "dns:a. dns:.a dns:a..b dns:a\0 uri:urn:a uri:x://10.0.0.1 uri:x://10.0.0.1:1";
  const others = 'email:a email:@a email:a..b@c email:a@b. email:"a@b email:a@b\nc';
  for (const name of words(`${hosts} uri:x://[::1] uri:x://[fe80::1%25a]:1 ${others}`))
    assert.notEqual(forbidden(name, ""), undefined, name);
});

test("as in Go, a network with host bits permits lower addresses only if it is the lowest", () => {
  const odd = "ip:0a000009ff000000";
  const lower = "ip:01000000ff000000";
  assert.equal(forbidden("ip:0a000001", `ip:${V6}${ALL_ONES} ${odd}`), undefined);
  assert.equal(forbidden("ip:0a000009 ip:0a000008", `${odd} ${lower}`), "10.0.0.8");
});

test("malformed names and subtrees are refused", () => {
  for (const name of words(
    "ip: ip:0a00000001 dns:\xe9 email:\xe9 uri::x uri:x://a..b uri:x://a./",
  )) {
    assert.throws(() => readAltNames(entries(name)), /x509: \w/u, name);
  }
  const texts = "dns:. dns:..a dns:a. dns:a..b email:a. email:@a email:a@.b uri:a. uri:10.0.0.1";
  const networks = "ip:0a00ff00 ip:0a000000ff00ff00 ip:0a00000000ffffff ip:0a000000ff400000";
  for (const subtree of words(`${texts} ${networks}`)) {
    const all = entries(`dns:a email:a uri:a ip:0a000000fffffffe ip:0a000000fffffc00 ${subtree}`);
    readSubtrees(all.slice(0, -1));
    assert.throws(() => readSubtrees(all), /name constraint/u, subtree);
  }
});
