// Reads and validates certificates, keys and revocation lists. Every failure is a TlsFileError.

import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { createSecureContext } from "node:tls";
import type { Certificate } from "../../../x509/certificate.ts";
import { Der, Tag } from "../../../x509/der.ts";
import { certificatesPem, privateKeyPem, SECURITY_LEVEL } from "../../../x509/openssl.ts";
import {
  parseOwnChain,
  parsePrivateKey,
  parseRoots,
  pemBlocks,
  pemText,
} from "../../../x509/pem.ts";
import { TlsFileError } from "../../tls.ts";

/** The tags of DER for an integer, a bit string and an object id. No text has these bytes. */
// oxlint-disable-next-line no-control-regex
const DER_TAG = /[\x02\x03\x06]/u;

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
  readonly chain: readonly Certificate[];
  readonly key: string;
}

/** How to repair a file in which no valid certificate was found. */
export const PEM_REMEDY =
  "Provide complete certificates in PEM format. Nothing may precede -----BEGIN CERTIFICATE----- " +
  "on its line, not even a space or a byte order mark.";

const READ_REMEDY = "Check the path, and that the server's user may read the file.";

/** Reads a whole file, following symbolic links. It blocks, so it is only for the start. */
export function readTlsFile(name: FileName): TlsFile {
  return { ...name, bytes: explained(name, READ_REMEDY, () => readFileSync(name.path)) };
}

/** Like `readTlsFile`, but does not block, and resolves with the error. */
export async function fetchTlsFile(name: FileName): Promise<TlsFile | TlsFileError> {
  try {
    return { ...name, bytes: await readFile(name.path) };
  } catch (error) {
    return fileError(name, READ_REMEDY, error as Error);
  }
}

/** Refuses a file that ends inside a PEM block, because it is probably still being written. */
export function checkComplete(file: TlsFile): void {
  explained(file, "Complete or remove the last block.", () => {
    const last = String(file.bytes)
      .split(/^-----BEGIN /mu)
      .slice(1)
      .at(-1);
    if (last !== undefined && !/END .*-----/u.test(last))
      throw new Error("a PEM block is incomplete");
  });
}

/** Parses a CA bundle. The result is empty if every certificate is commented out. */
export function parseAuthorities(file: TlsFile): Certificate[] {
  return explained(file, PEM_REMEDY, () => parseRoots(String(file.bytes)));
}

/** Parses a certificate chain and its key, and checks that they belong together. */
export function parseKeyPair(certFile: TlsFile, keyFile: TlsFile): KeyPair {
  const chain = explained(certFile, PEM_REMEDY, () => parseOwnChain(String(certFile.bytes)));
  const parsed = explained(keyFile, "Provide a PEM private key without a passphrase.", () =>
    parsePrivateKey(String(keyFile.bytes)),
  );
  const key = explained(keyFile, "Provide the key of the first certificate in that file.", () => {
    if (chain[0]!.x509.checkPrivateKey(parsed)) return privateKeyPem(parsed);
    throw new Error(`private key does not match public key in ${certFile.path}`);
  });
  const remedy = "Issue a certificate with SHA-256 and an ECDSA, Ed25519 or 2048-bit RSA key.";
  const options = { cert: certificatesPem(chain), key, ca: [], ciphers: `HIGH:${SECURITY_LEVEL}` };
  explained(certFile, remedy, () => createSecureContext(options));
  return { chain, key };
}

/**
 * The serial numbers in one DER or several PEM revocation lists. As in etcd, the file is trusted:
 * its issuer, signature and dates are not checked.
 */
export function parseRevocations(file: TlsFile): Set<bigint> {
  return explained(file, "Provide a complete revocation list in DER or PEM format.", () => {
    const text = String(file.bytes);
    const lists = pemBlocks(text).flatMap(({ label, der }) => (label === "X509 CRL" ? [der] : []));
    // To ignore a damaged list would be to trust the certificates that it revokes.
    const begun = text.match(/^[^#\n]*BEGIN X509 CRL/gmu)?.length ?? 0;
    if (lists.length < begun) throw new Error("a PEM block is incomplete");
    if (lists.length > 0 ? DER_TAG.test(text) : hasDataBehindDer(file.bytes)) {
      throw new Error("a list is followed or preceded by binary data; convert all lists to PEM");
    }
    return new Set((lists.length > 0 ? lists : [file.bytes]).flatMap(revokedSerials));
  });
}

/** True if further DER follows the first value. */
function hasDataBehindDer(bytes: Buffer): boolean {
  const { bytes: content } = new Der(bytes).next(Tag.sequence);
  const end = content.byteOffset - bytes.byteOffset + content.length;
  return DER_TAG.test(String(bytes.subarray(end)));
}

function fileError({ flag, path }: FileName, remedy: string, cause: Error): TlsFileError {
  return new TlsFileError(`cannot use ${flag} ${path}: ${cause.message}`, remedy);
}

function explained<T>(name: FileName, remedy: string, action: () => T): T {
  try {
    return action();
  } catch (error) {
    throw fileError(name, remedy, error as Error);
  }
}

/**
 * OpenSSL validates the list, but Node does not expose its entries (RFC 5280 §5.1). They are read
 * here because a reload runs on the event loop, where a general ASN.1 parser is too slow.
 */
function revokedSerials(der: Buffer): bigint[] {
  createSecureContext({ ca: [], crl: pemText({ label: "X509 CRL", der }) });
  const signed = new Der(der).next(Tag.sequence).next(Tag.sequence);
  // The sequences are: signature algorithm, issuer, and the entries if there are any.
  const entries = signed.rest().filter(({ tag }) => tag === Tag.sequence)[2];
  const serials = entries?.rest().map((entry) => entry.next(Tag.integer).asBigInt()) ?? [];
  // etcd ignores the sign.
  return serials.map((serial) => (serial < 0n ? -serial : serial));
}
