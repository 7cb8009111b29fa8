// Generates the extensions of a certificate. Names come from small sets, so that they often meet.

import { Tag } from "../../../src/x509/der.ts";
import { NameTag } from "../../../src/x509/names.ts";
import { element, field, integer, oid, sequence } from "../../../src/x509/testing/asn1.ts";
import type { Choices } from "./choices.ts";

/** The extensions that most certificates of one input have, so that their rules interact. */
export type Theme = "plain" | "constraints" | "policies";

const TRUE = element(Tag.boolean, "\xff");
const V6_LOOPBACK = "1".padStart(32, "0");
const MAPPED = "ffff7f000001".padStart(32, "0");
const words = (text: string): string[] => text.split(" ");
const hex = (text: string): Buffer => Buffer.from(text, "hex");

/** Host names, for SANs and for the side that verifies. */
export const HOST_NAMES = words(
  "a.test A.Test b.a.test c.b.a.test ba.test test *.test *.a.test * b*.a.test b.*.test a.test. " +
    "*.test. .a.test a..test _x.test -x.test k.test 127.0.0.1 a.test\0.evil a,b.test",
);
const SUFFIXES = ["", ...words("test test .test a.test .a.test A.TEST b.a.test other")];
const EMAILS = words('x@a.test X@a.test x@A.test x@b.a.test x@*.test x x@ x..y@a.test "x"@a.test');
const URIS = words(
  "spiffe://a.test/x https://u:p@B.a.test:1 urn:x https://127.0.0.1 https://[::1]:1 //other " +
    "https://a.test./ https://a.test/%zz x://a:b:1 :x https://:1",
);
const IPS = ["7f000001", "7f000009", "0a000001", V6_LOOPBACK, MAPPED];
const NETWORKS = [
  ...words("7f000000ff000000 7f000001ffffffff 0a000000ff800000 0000000000000000 7f000005ff000000"),
  "0".repeat(64),
  V6_LOOPBACK + "f".repeat(32),
  MAPPED + "f".repeat(32),
];
const SERVER = "1.3.6.1.5.5.7.3.1";
const CLIENT = "1.3.6.1.5.5.7.3.2";
const USAGES = [SERVER, CLIENT, "2.5.29.37.0", "1.3.6.1.5.5.7.3.3", "2.16.840.1.113730.4.1"];
const POLICIES = ["1.2.3", "2.25.99999999999", "2.5.29.32.0"];

/** Changes one byte. */
export function damaged(c: Choices, bytes: Buffer): Buffer {
  const copy = Buffer.from(bytes);
  const at = c.below(copy.length);
  copy[at] = c.pick([copy[at]! ^ (1 << c.below(8)), copy[at]! - 1, 0, 0x80, 0xff]);
  return copy;
}

function altName(c: Choices): Buffer {
  const known = c.pick([
    element(NameTag.dns, c.pick(HOST_NAMES)),
    element(NameTag.dns, c.usually(c.pick(HOST_NAMES), ["", "é.test", "a b.test"])),
    element(NameTag.ip, hex(c.usually(c.pick(IPS), ["", NETWORKS[0]!]))),
    c.pick([element(NameTag.email, c.pick(EMAILS)), element(NameTag.uri, c.pick(URIS))]),
  ]);
  return c.usually(known, [field(4, sequence()), field(2, element(Tag.ia5String, "a.test"))]);
}

function subtree(c: Choices): Buffer {
  const suffix = c.usually(c.pick(SUFFIXES), [".", ...HOST_NAMES]);
  const known = c.pick([
    element(NameTag.dns, suffix),
    element(NameTag.uri, suffix),
    element(NameTag.email, c.pick([suffix, suffix, c.pick(EMAILS)])),
    element(NameTag.ip, hex(c.usually(c.pick(NETWORKS), ["7f000000ff00ff00", "7f000001"]))),
  ]);
  return sequence(c.usually(known, [field(4, sequence())]));
}

/** The value of each extension by its object identifier; `false` if it is absent. */
function values(c: Choices, isAuthority: boolean, theme: Theme): Record<string, Buffer | false> {
  const has = (own: Theme, share: number): boolean => (theme === own ? c.chance(share) : c.isOdd());
  const subtrees = (number: number): Buffer => field(number, ...c.several(0, 3, () => subtree(c)));
  const count = (tag?: number): Buffer => integer(c.usually(c.pick([0, 0, 1, 2, 3]), [-1]), tag);
  const policy = (): Buffer => oid(c.usually(c.pick(POLICIES.slice(0, 2)), POLICIES));
  const keyUsage = c.usually(
    isAuthority ? "0106" : c.pick(["05a0", "0430"]),
    words("00 0780 0204 070080 0107"),
  );
  const usages = c.usually([SERVER, CLIENT], [c.several(0, 2, () => c.pick(USAGES))]);
  const names = [
    ...c.usually([element(NameTag.dns, "a.test")], [[]]),
    ...c.several(0, 2, () => altName(c)),
  ];
  const uri = element(NameTag.uri, "http://a.test");
  return {
    "2.5.29.14": c.chance(0.5) && element(Tag.octetString, c.pick(["1", "2"])),
    "2.5.29.15": c.chance(0.8) && element(Tag.bitString, hex(keyUsage)),
    "2.5.29.17": isAuthority === c.isOdd() && sequence(...names),
    "2.5.29.19":
      !c.isOdd() && sequence(isAuthority !== c.isOdd() && TRUE, c.chance(0.15) && count()),
    "2.5.29.30":
      has("constraints", isAuthority ? 0.5 : 0) &&
      sequence(subtrees(0), c.chance(0.6) && subtrees(1)),
    "2.5.29.31": c.isOdd() && sequence(sequence(field(0, field(c.usually(0, [1]), uri)))),
    "2.5.29.32":
      has("policies", 0.9) &&
      sequence(...POLICIES.filter(() => c.chance(0.6)).map((id) => sequence(oid(id)))),
    "2.5.29.33":
      has("policies", 0.4) && sequence(...c.several(1, 2, () => sequence(policy(), policy()))),
    "2.5.29.35": c.chance(0.5) && sequence(element(Tag.field, c.pick(["1", "2"]))),
    "2.5.29.36":
      has("policies", 0.6) &&
      sequence(c.chance(0.8) && count(Tag.field), c.chance(0.4) && count(Tag.field + 1)),
    "2.5.29.37": c.chance(0.7) && sequence(...(c.chance(0.1) ? [c.pick(USAGES)] : usages).map(oid)),
    "2.5.29.54": has("policies", 0.3) && count(),
    "1.3.6.1.5.5.7.1.1": c.isOdd() && sequence(sequence(oid("1.3.6.1.5.5.7.48.1"), uri)),
    // Netscape's certificate type, which only OpenSSL obeys.
    "2.16.840.1.113730.1.1": c.isOdd() && element(Tag.bitString, hex("0520")),
    [c.pick(POLICIES)]: c.isOdd() && sequence(),
  };
}

/** The encoded extensions of a CA or a leaf. */
export function generateExtensions(c: Choices, isAuthority: boolean, theme: Theme): Buffer[] {
  const extensions = Object.entries(values(c, isAuthority, theme)).flatMap(([id, value]) => {
    if (value === false) return [];
    const isCritical = /^2\.5\.29\.(?:14|35)$/u.test(id) ? c.isOdd() : c.chance(0.3);
    const content = c.chance(c.oddness / 3) ? damaged(c, value) : value;
    return sequence(oid(id), isCritical && TRUE, element(Tag.octetString, content));
  });
  return c.shuffled(
    c.chance(c.oddness / 3) ? [...extensions, ...extensions.slice(-1)] : extensions,
  );
}
