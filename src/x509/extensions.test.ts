import assert from "node:assert/strict";
import { test } from "node:test";
import { Der, Tag } from "./der.ts";
import { type Extensions, readExtensions } from "./extensions.ts";
import { element, field, integer, oid, sequence } from "./testing/asn1.ts";
import { extension, type ExtensionName, generalName, TRUE } from "./testing/certificates.ts";

const read = (...list: Buffer[]): Extensions => readExtensions(new Der(Buffer.concat(list)).rest());
const bits = (hex: string): Buffer => element(Tag.bitString, Buffer.from(hex, "hex"));
const A = oid("1.2.3");
const B = oid("1.2.4");
const DNS = generalName("dns:a");
const URI = generalName("uri:x://a");
const DIRECTORY_NAME = field(4, sequence());
const NONE = { dns: [], emails: [], uris: [], ips: [] };
const ONLY_A = { ...NONE, dns: ["a"] };
const NEVER_CRITICAL = ["subjectKeyId", "authorityKeyId", "infoAccess"];

const VALID: readonly [ExtensionName, Buffer, Partial<Extensions>][] = [
  ["keyUsage", bits("0204"), { maySignCertificates: true }],
  ["keyUsage", bits("00fb"), { maySignCertificates: false }],
  ["keyUsage", bits("070080"), { maySignCertificates: false }],
  ["keyUsage", bits("00"), { maySignCertificates: true }],
  [
    "altNames",
    sequence(DNS, DIRECTORY_NAME),
    { altNames: ONLY_A, altNamesHex: "3007820161a4023000" },
  ],
  ["basicConstraints", sequence(), { isAuthority: false, pathLengthMax: Infinity }],
  [
    "basicConstraints",
    sequence(element(Tag.boolean, "\0"), integer(2)),
    { isAuthority: false, pathLengthMax: 2 },
  ],
  ["basicConstraints", sequence(TRUE, integer(0)), { isAuthority: true, pathLengthMax: 0 }],
  [
    "nameConstraints",
    sequence(field(0, sequence(DNS))),
    { nameConstraints: { permitted: ONLY_A, excluded: NONE } },
  ],
  [
    "nameConstraints",
    sequence(field(1, sequence(DNS))),
    { nameConstraints: { permitted: NONE, excluded: ONLY_A } },
  ],
  ["distributionPoints", sequence(sequence(), sequence(field(0, field(0, URI, DNS)))), {}],
  [
    "policies",
    sequence(sequence(A), sequence(oid("1.2.2147483648"))),
    { policies: ["2a03", "2a8880808000"] },
  ],
  ["policyMappings", sequence(sequence(A, B)), { policyMappings: [["2a03", "2a04"]] }],
  [
    "policyConstraints",
    sequence(integer(0, Tag.field)),
    { requireExplicitPolicy: 0, inhibitPolicyMapping: Infinity },
  ],
  [
    "policyConstraints",
    sequence(integer(2, Tag.field + 1)),
    { requireExplicitPolicy: Infinity, inhibitPolicyMapping: 2 },
  ],
  ["inhibitAnyPolicy", integer(1), { inhibitAnyPolicy: 1 }],
  ["inhibitAnyPolicy", integer(-1), { inhibitAnyPolicy: Infinity }],
  ["extendedUsages", sequence(A, B), { extendedUsages: ["1.2.3", "1.2.4"] }],
  ["subjectKeyId", element(Tag.octetString), {}],
  ["authorityKeyId", sequence(element(Tag.field)), {}],
  ["infoAccess", sequence(sequence(A, URI)), {}],
];

test("each known extension is read, and all but three may be critical", () => {
  for (const [name, value, fields] of VALID) {
    const expected = { altNames: NONE, hasUnhandledCritical: false, ...fields };
    assert.deepEqual(read(extension(name, value)), expected);
    const critical = extension(name, value, true);
    if (NEVER_CRITICAL.includes(name)) assert.throws(() => read(critical), /marked critical/u);
    else assert.deepEqual(read(critical), expected);
  }
});

test("an extension may occur only once, and must have its type", () => {
  for (const [name, value] of VALID) {
    assert.throws(() => read(extension(name, value), extension(name, value)), /duplicate/u);
    assert.throws(() => read(extension(name, element(Tag.null))), /malformed/u, name);
  }
});

test("malformed content is refused, even if no rule uses it", () => {
  const subtrees = field(0, sequence(DNS));
  const cutOff = URI.subarray(0, -1);
  const invalid: [ExtensionName, Buffer][] = [
    ["basicConstraints", sequence(TRUE, integer(-1))],
    ["nameConstraints", sequence(field(0), field(1))],
    ["nameConstraints", sequence(subtrees, subtrees)],
    ["nameConstraints", Buffer.concat([sequence(subtrees), TRUE])],
    ["distributionPoints", sequence(sequence(field(0, field(1))))],
    ["distributionPoints", sequence(sequence(field(0, field(0, URI, cutOff))))],
    ["policies", sequence(sequence(A), sequence(A))],
    ["policies", sequence(sequence(element(Tag.oid)))],
    ["policyMappings", sequence(sequence(A))],
    ["extendedUsages", sequence(A, integer(1))],
    ["authorityKeyId", sequence("\x80\x01")],
    ["infoAccess", sequence(sequence(element(Tag.oid), URI))],
    ["infoAccess", sequence(sequence(A, cutOff))],
  ];
  for (const [name, value] of invalid)
    assert.throws(() => read(extension(name, value)), /x509: \w/u, name);
});

test("what is not understood counts only if it is critical, whichever extension follows", () => {
  const unknown: [ExtensionName, Buffer][] = [
    ["unknown", TRUE],
    ["altNames", sequence(DIRECTORY_NAME)],
    ["nameConstraints", sequence(field(0, sequence(DNS)), field(1, sequence(DIRECTORY_NAME)))],
  ];
  for (const [name, value] of unknown) {
    const next =
      name === "altNames" ? extension("unknown", TRUE) : extension("altNames", sequence(DNS));
    for (const isCritical of [true, false]) {
      assert.equal(read(extension(name, value, isCritical), next).hasUnhandledCritical, isCritical);
    }
  }
});
