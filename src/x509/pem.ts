// Reads PEM files as etcd does with Go's `encoding/pem` and `crypto/tls`. OpenSSL is given only
// what was decoded here, never the text of a file.

import type { KeyObject } from "node:crypto";
import { type Certificate, readCertificate } from "./certificate.ts";
import { check } from "./der.ts";
import { nodeCrypto } from "./openssl.ts";

/** The decoded content between a BEGIN line and its END line. */
export interface PemBlock {
  readonly label: string;
  readonly der: Buffer;
}

const BEGIN = "-----BEGIN ";
/** What follows `BEGIN`: the label, header lines, the content, and the END line. */
const BLOCK =
  /^([^\n]*)-----[ \t]*\r?\n((?:[^\n:]*:[^\n]*\n)*)([^:-]*\n)?-----END \1-----[ \t]*(?:\r?\n|$)/u;
/** A BEGIN line, and the header lines up to the first END line, which looks like a header too. */
const END_AS_HEADER =
  /^-----BEGIN [^\n]*-----[ \t]*\r?\n(?:[^\n:]*:[^\n]*\n)*?(?=-----END [^\n]*:)/u;

/**
 * True if Go ignores the rest of the file from this part on. It does so when it takes an END line
 * for a header, unless it has already dropped the block because of a second BEGIN.
 */
function endsFile(part: string): boolean {
  const start = END_AS_HEADER.exec(part)?.[0];
  return start !== undefined && !start.includes(BEGIN, 1);
}

/** The well-formed blocks. A block that is commented out, indented or damaged is ignored. */
export function pemBlocks(text: string): PemBlock[] {
  const parts = text.split(/(?<=\n|\n-----END )(?=-----BEGIN )/u);
  const fatal = parts.findIndex(endsFile);
  return parts.slice(0, fatal < 0 ? Infinity : fatal).flatMap((part) => {
    const block = part.startsWith(BEGIN) ? BLOCK.exec(part.slice(BEGIN.length)) : null;
    if (block === null) return [];
    const [whole, label = "", headers = "", content = ""] = block;
    if (whole.includes(BEGIN)) return [];
    const base64 = content.replace(/[ \t\r\n]/gu, "");
    const isValid = base64.length % 4 === 0 && /^[a-zA-Z\d+/]*={0,2}$/u.test(base64);
    if (!isValid || (headers !== "" && content === "")) return [];
    return [{ label, der: Buffer.from(base64, "base64") }];
  });
}

/** Encodes one block. */
export function pemText({ label, der }: PemBlock): string {
  const lines = der.toString("base64").replace(/.{1,64}/gu, "$&\n");
  return `${BEGIN}${label}-----\n${lines}-----END ${label}-----\n`;
}

/** Parses one certificate. @throws Error if OpenSSL or Go cannot parse it. */
export function parseCertificate(der: Buffer): Certificate {
  const { X509Certificate } = nodeCrypto();
  // Given DER, Node would first look for a PEM certificate inside it.
  const x509 = new X509Certificate(pemText({ label: "CERTIFICATE", der }));
  check(x509.raw.equals(der));
  return readCertificate(x509);
}

/** The certificates among `blocks`. Anything else is skipped, as Go does in the system's CAs. */
export function usableCertificates(blocks: readonly PemBlock[]): Certificate[] {
  return blocks.flatMap(({ der }) => {
    try {
      return [parseCertificate(der)];
    } catch {
      return [];
    }
  });
}

/**
 * The trust anchors of a CA bundle; none if all are commented out. As in etcd, a certificate may
 * have any label. Other blocks, such as keys, are skipped.
 * @throws Error if a certificate is invalid, or if the text is no bundle at all.
 */
export function parseRoots(text: string): Certificate[] {
  const roots = pemBlocks(text).flatMap((block) =>
    block.label.endsWith("CERTIFICATE") ? parseCertificate(block.der) : usableCertificates([block]),
  );
  if (roots.length > 0 || text.includes("END CERTIFICATE")) return roots;
  throw new Error("the file contains no PEM certificate");
}

/**
 * The certificates that one side presents, leaf first. @throws Error if none or not all are valid.
 */
export function parseOwnChain(text: string): Certificate[] {
  const blocks = pemBlocks(text).filter(({ label }) => label === "CERTIFICATE");
  if (blocks.length === 0) throw new Error("the file contains no PEM certificate");
  const chain = blocks.map(({ der }) => parseCertificate(der));
  check(chain[0]!.key !== null, "unknown public key algorithm; use RSA, ECDSA or Ed25519");
  return chain;
}

/** The first private key. Its content decides the format, not its label. @throws Error */
export function parsePrivateKey(text: string): KeyObject {
  const { createPrivateKey } = nodeCrypto();
  const block = pemBlocks(text).find(({ label }) => /(?:^| )PRIVATE KEY$/u.test(label));
  if (block === undefined) throw new Error("the file contains no PEM private key");
  for (const type of ["pkcs8", "pkcs1", "sec1"] as const) {
    try {
      return createPrivateKey({ key: block.der, format: "der", type });
    } catch {
      // The next format may fit.
    }
  }
  throw new Error(
    text.includes("ENCRYPTED") ? "the key is encrypted" : "failed to parse private key",
  );
}
