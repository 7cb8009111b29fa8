// CA bundles and key pairs, as people and scripts edit them: commented out, indented, cut, joined.

import { isDeepStrictEqual } from "node:util";
import {
  parseAuthorities,
  parseKeyPair,
  type TlsFile,
} from "../../../src/platform/node/tls/files.ts";
import { pemText } from "../../../src/x509/pem.ts";
import { generateCertificate, generateName } from "./certificates.ts";
import { Choices } from "./choices.ts";
import type { Reader } from "./comparison.ts";
import { KEYS } from "./keys.ts";

/** One certificate for each of `KEYS`, with a subject of its own. */
const CERTIFICATES = KEYS.map((_, key) => {
  const c = new Choices(key);
  c.oddness = 0;
  const subject = { name: generateName(c, `ca-${key}`), key, isAuthority: true };
  return generateCertificate(c, subject, { ...subject, key: 0 });
});

const PIECES = [
  "",
  " ",
  "\t",
  "\r",
  "\n",
  "\v",
  "#",
  "-",
  ":",
  "=",
  "_",
  "\0",
  "\ufeff",
  "\u00a0",
  "\u2028",
];
const LINES = [
  "",
  "# old",
  "Bag Attributes",
  "Comment: x",
  "a: -----BEGIN X-----",
  "-----END X: y",
  "-----BEGIN CERTIFICATE-----",
  "-----END CERTIFICATE-----",
];
const CERTIFICATE_LABELS = [
  "X509 CERTIFICATE",
  "TRUSTED CERTIFICATE",
  "certificate",
  "X509 CRL",
  "",
];
const KEY_LABELS = ["", "RSA ", "EC ", "ED25519 ", "ENCRYPTED ", "X"].map(
  (prefix) => `${prefix}PRIVATE KEY`,
);

function edited(c: Choices, text: string): string {
  const lines = text.split("\n");
  const at = c.pick([0, 1, lines.length - 2, c.below(lines.length)]);
  return c.pick([
    text.replace(/^(?=.)/gmu, c.pick(["#", "# ", " ", "\t", "// "])),
    text.replaceAll("\n", c.pick(["\r\n", " \n", " \r\n", "\r \n", "\r", "\n\n", " ", "\\n"])),
    text.replace(/(?<!-)\n(?!-)/gu, c.pick(["", " "])),
    text.replaceAll("=", ""),
    text.slice(0, c.pick([-1, c.below(text.length + 1)])),
    lines.toSpliced(at, 1, c.mutated(lines[at] ?? "", PIECES)).join("\n"),
    lines.toSpliced(at, 1, c.pick(PIECES) + lines[at]).join("\n"),
    lines.toSpliced(at, c.below(2), c.pick(LINES)).join("\n"),
  ]);
}

function block(c: Choices, label: string, der: Buffer): string {
  let text = pemText({
    label,
    der: c.chance(0.03) ? Buffer.concat([der, Buffer.of(0x30, 0)]) : der,
  });
  while (c.chance(0.3)) text = edited(c, text);
  return text;
}

function certificateBlock(c: Choices, key = c.below(KEYS.length)): string {
  return block(c, c.usually("CERTIFICATE", CERTIFICATE_LABELS), CERTIFICATES[key]!);
}

function keyBlock(c: Choices, key = c.below(KEYS.length)): string {
  const { privateKey } = KEYS[key]!;
  const formats: Record<string, "pkcs1" | "sec1"> = { rsa: "pkcs1", ec: "sec1" };
  const type = c.pick(["pkcs8", formats[privateKey.asymmetricKeyType!] ?? "pkcs8"] as const);
  const encryption = type === "pkcs8" &&
    c.chance(0.03) && { cipher: "aes-128-cbc", passphrase: "x" };
  return block(c, c.pick(KEY_LABELS), privateKey.export({ type, format: "der", ...encryption }));
}

function surrounded(c: Choices, text: string): string {
  const other = (): string => {
    if (c.chance(0.6))
      return c.usually("", [`${c.pick(LINES)}\n`, block(c, "EC PARAMETERS", Buffer.of(5, 0))]);
    return c.isOdd() ? keyBlock(c) : certificateBlock(c);
  };
  return other() + text + other();
}

function asFile(text: string): TlsFile {
  return { flag: "--file", path: "input", bytes: Buffer.from(text) };
}

/** Compares which certificates are trusted. */
export const BUNDLES: Reader<string> = {
  kind: "bundles",
  generate: (c) => surrounded(c, certificateBlock(c)),
  read(text) {
    const roots = new Map(
      parseAuthorities(asFile(text)).map((each) => [each.x509.fingerprint256, each]),
    );
    return [...roots.values()].map(({ subject }) => subject.toString("base64"));
  },
  reasonFor(ours, theirs) {
    if (ours.error?.endsWith("no PEM certificate") && JSON.stringify(theirs.value) === "[]") {
      return "a file that is no bundle at all is an error, whereas etcd starts and trusts nobody";
    }
    if ("error" in theirs && isDeepStrictEqual(ours.value, theirs.partial)) {
      return "a block that is no certificate is skipped, whereas etcd does not start";
    }
    return undefined;
  },
};

/** Compares which certificates are presented. */
export const KEY_PAIRS: Reader<{ cert: string; key: string }> = {
  kind: "key-pairs",
  generate(c) {
    const key = c.below(KEYS.length);
    return { cert: surrounded(c, certificateBlock(c, key)), key: surrounded(c, keyBlock(c, key)) };
  },
  read: ({ cert, key }) =>
    parseKeyPair(asFile(cert), asFile(key)).chain.map(({ x509 }) => x509.raw.toString("base64")),
  reasonFor(_ours, theirs) {
    if (theirs.error === "tls: failed to parse private key") {
      return "OpenSSL reads some damaged keys; the key must still match the certificate";
    }
    return undefined;
  },
};
