// Reads and validates certificates, keys and revocation lists. Every function throws TlsFileError.

import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { createSecureContext } from "node:tls";
import { TlsFileError } from "../../tls.ts";

/** A file and the flag that names it. */
export interface FileName {
  readonly flag: string;
  readonly path: string;
}

/** A file with its content. */
export interface TlsFile extends FileName {
  readonly bytes: Buffer;
}

/** A certificate chain, leaf first, and the leaf's private key in PEM. */
export interface KeyPair {
  readonly chain: readonly X509Certificate[];
  readonly key: Buffer;
}

/** Reads a whole file, following symbolic links. */
export function readTlsFile(name: FileName): TlsFile {
  const remedy = "Check the path, and that the server's user may read the file.";
  return { ...name, bytes: explained(name, remedy, () => readFileSync(name.path)) };
}

/** Parses one or more PEM certificates. */
export function parseCertificates(file: TlsFile): X509Certificate[] {
  const remedy = "Provide complete certificates in PEM format (-----BEGIN CERTIFICATE-----).";
  return explained(file, remedy, () => {
    const blocks = pemBlocks(file.bytes, "CERTIFICATE");
    if (blocks.length === 0) throw new Error("the file contains no PEM certificate");
    return blocks.map((der) => new X509Certificate(der));
  });
}

/** Parses a certificate chain and its key, and checks that they belong together. */
export function parseKeyPair(certFile: TlsFile, keyFile: TlsFile): KeyPair {
  const chain = parseCertificates(certFile);
  const key = keyFile.bytes;
  const parsed = explained(keyFile, "Provide a PEM private key without a passphrase.", () => {
    if (!key.includes("PRIVATE KEY-----")) throw new Error("the file contains no PEM private key");
    if (/ENCRYPTED PRIVATE|4,ENCRYPTED/u.test(String(key))) throw new Error("the key is encrypted");
    return createPrivateKey(key);
  });
  explained(keyFile, "Provide the key of the first certificate in that file.", () => {
    if (chain[0]!.checkPrivateKey(parsed)) return;
    throw new Error(`private key does not match public key in ${certFile.path}`);
  });
  const remedy = "Issue a certificate with SHA-256 and an ECDSA, Ed25519 or 2048-bit RSA key.";
  explained(certFile, remedy, () => createSecureContext({ cert: chain.join(""), key }));
  return { chain, key };
}

/**
 * The serial numbers in one DER or several PEM revocation lists. As in etcd, the file is trusted:
 * its issuer, signature and dates are not checked.
 */
export function parseRevocations(file: TlsFile): Set<string> {
  return explained(file, "Provide a complete revocation list in DER or PEM format.", () => {
    const blocks = pemBlocks(file.bytes, "X509 CRL");
    return new Set((blocks.length > 0 ? blocks : [file.bytes]).flatMap(revokedSerials));
  });
}

/** The form in which hexadecimal serial numbers are compared. */
export function normalSerial(hex: string): string {
  return hex.toLowerCase().replace(/^0+(?=.)/u, "");
}

function explained<T>({ flag, path }: FileName, remedy: string, action: () => T): T {
  try {
    return action();
  } catch (error) {
    throw new TlsFileError(`cannot use ${flag} ${path}: ${(error as Error).message}`, remedy);
  }
}

/** Decodes the blocks with this label. OpenSSL alone would ignore a half-written last block. */
function pemBlocks(bytes: Buffer, label: string): Buffer[] {
  const [, ...blocks] = bytes.toString("latin1").split(`-----BEGIN ${label}-----`);
  return blocks.map((block) => {
    const end = block.indexOf(`-----END ${label}-----`);
    if (end < 0) throw new Error("a PEM block is incomplete");
    return Buffer.from(block.slice(0, end), "base64");
  });
}

const DER_SEQUENCE = 0x30;
const DER_LONG_LENGTH = 0x80;

/**
 * OpenSSL validates the list, but Node does not expose its entries (RFC 5280 §5.1). They are read
 * here because a reload runs on the event loop, where a general ASN.1 parser is too slow.
 */
function revokedSerials(der: Buffer): string[] {
  const lines = der.toString("base64").replace(/.{1,64}/gu, "$&\n");
  createSecureContext({
    ca: [],
    crl: `-----BEGIN X509 CRL-----\n${lines}-----END X509 CRL-----\n`,
  });
  const [list] = derElements(der);
  const [signed] = derElements(list!.content);
  // The sequences are: signature algorithm, issuer, and the entries if there are any.
  const entries = derElements(signed!.content).filter(({ tag }) => tag === DER_SEQUENCE)[2];
  if (entries === undefined) return [];
  return derElements(entries.content).map(({ content }) =>
    normalSerial(derElements(content)[0]!.content.toString("hex")),
  );
}

function derElements(bytes: Buffer): { tag: number; content: Buffer }[] {
  const elements = [];
  for (let at = 0; at < bytes.length;) {
    const first = bytes.readUInt8(at + 1);
    const lengthBytes = Math.max(0, first - DER_LONG_LENGTH);
    const start = at + 2 + lengthBytes;
    const end = start + (first < DER_LONG_LENGTH ? first : bytes.readUIntBE(at + 2, lengthBytes));
    elements.push({ tag: bytes.readUInt8(at), content: bytes.subarray(start, end) });
    at = end;
  }
  return elements;
}
