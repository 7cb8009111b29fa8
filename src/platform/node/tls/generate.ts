// Generates certificates. The library is large, so import this module only when one is needed.

// The library needs this polyfill to be loaded first.
import "reflect-metadata";
import * as x509 from "@peculiar/x509";
import { createPrivateKey, KeyObject, type webcrypto, X509Certificate } from "node:crypto";
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { isIP } from "node:net";
import path from "node:path";
import { wallMs } from "../../../base/node/real-time.ts";

/** The algorithm of all generated keys and signatures. Every client supports it, and it is fast. */
export const ALGORITHM = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" } as const;

const DAY_MS = 86_400_000;
/** Certificates are backdated by this much, for machines whose clocks are behind. */
const CLOCK_SKEW_MS = 300_000;
/** The latest date that a certificate can hold (RFC 5280 §4.1.2.5). */
const LAST_DATE_MS = Date.UTC(9999, 11, 31);

/** A certificate and its private key. */
export interface Issued {
  readonly certificate: x509.X509Certificate;
  readonly privateKey: webcrypto.CryptoKey;
  /** PEM. */
  readonly cert: string;
  /** PEM. */
  readonly key: string;
}

/** The content of a new certificate. */
export interface CertificateRequest {
  readonly commonName?: string;
  /** Host names and IP addresses. */
  readonly hosts?: readonly string[];
  /** Days from now until it expires. */
  readonly days: number;
  /** Whether it may sign other certificates. */
  readonly isAuthority?: boolean;
  /** Default: both. */
  readonly usages?: readonly ("serverAuth" | "clientAuth")[];
}

/** Creates a key and its certificate, which is self-signed unless there is an `issuer`. */
export async function issueCertificate(
  request: CertificateRequest,
  issuer?: Issued,
): Promise<Issued> {
  const { publicKey, privateKey } = await crypto.subtle.generateKey(ALGORITHM, true, [
    "sign",
    "verify",
  ]);
  const { commonName, days } = request;
  const subject = new x509.Name([{ O: ["Skein"] }, ...(commonName ? [{ CN: [commonName] }] : [])]);
  const certificate = await x509.X509CertificateGenerator.create({
    subject,
    issuer: issuer?.certificate.subjectName ?? subject,
    ...validityOf(days, issuer),
    publicKey,
    signingKey: issuer?.privateKey ?? privateKey,
    signingAlgorithm: ALGORITHM,
    extensions: [
      ...extensionsOf(request),
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(issuer?.certificate.publicKey ?? publicKey),
    ],
  });
  const key = String(KeyObject.from(privateKey).export({ type: "pkcs8", format: "pem" }));
  return { certificate, privateKey, cert: `${certificate.toString("pem")}\n`, key };
}

/** No certificate outlasts its issuer, so that its expiry date tells when it stops working. */
function validityOf(days: number, issuer?: Issued): { notBefore: Date; notAfter: Date } {
  const lastMs = issuer?.certificate.notAfter.getTime() ?? LAST_DATE_MS;
  const endMs = Math.min(wallMs() + days * DAY_MS, lastMs);
  const notBefore = new Date(Math.min(wallMs(), endMs) - CLOCK_SKEW_MS);
  return { notBefore, notAfter: new Date(endMs) };
}

/** Reads the PEM texts of an `Issued`. @throws Error if they are no pair of `ALGORITHM`. */
export async function loadIssued(cert: string, key: string): Promise<Issued> {
  const parsed = new X509Certificate(cert);
  const keyObject = createPrivateKey(key);
  if (!parsed.checkPrivateKey(keyObject)) throw new Error("the key does not fit the certificate");
  const der = keyObject.export({ type: "pkcs8", format: "der" });
  const privateKey = await crypto.subtle.importKey("pkcs8", der, ALGORITHM, false, ["sign"]);
  return { certificate: new x509.X509Certificate(parsed.raw), privateKey, cert, key };
}

/**
 * A certificate with the key, names and usages of the PEM text `cert`, valid for `days` from now.
 * `hosts`, if given, replace its addresses.
 * @throws Error unless `issuer` has signed `cert`.
 */
export async function renewCertificate(
  cert: string,
  issuer: Issued,
  days: number,
  hosts?: readonly string[],
): Promise<{ readonly cert: string; readonly notAfter: Date }> {
  const parsed = new X509Certificate(cert);
  if (!parsed.verify(new X509Certificate(issuer.cert).publicKey)) {
    throw new Error("another CA has signed it");
  }
  const { subjectName, publicKey, extensions } = new x509.X509Certificate(parsed.raw);
  const renewed = await x509.X509CertificateGenerator.create({
    subject: subjectName,
    issuer: issuer.certificate.subjectName,
    ...validityOf(days, issuer),
    publicKey,
    signingKey: issuer.privateKey,
    signingAlgorithm: ALGORITHM,
    extensions: extensions.map((each) =>
      hosts !== undefined && each instanceof x509.SubjectAlternativeNameExtension
        ? addressExtension(hosts)
        : each,
    ),
  });
  return { cert: `${renewed.toString("pem")}\n`, notAfter: renewed.notAfter };
}

/** Writes a pair for its owner only. The certificate appears last, so it implies a complete key. */
export function saveCertificate({ cert, key }: Issued, certFile: string, keyFile: string): void {
  mkdirSync(path.dirname(certFile), { recursive: true, mode: 0o700 });
  rmSync(certFile, { force: true });
  writeAtomically(keyFile, key);
  writeAtomically(certFile, cert);
}

function writeAtomically(file: string, text: string): void {
  writeFileSync(`${file}.tmp`, text, { mode: 0o600, flush: true });
  renameSync(`${file}.tmp`, file);
}

function extensionsOf(request: CertificateRequest): x509.Extension[] {
  const { hosts = [], isAuthority = false, usages = ["serverAuth", "clientAuth"] } = request;
  const { digitalSignature, keyCertSign, cRLSign } = x509.KeyUsageFlags;
  return [
    new x509.BasicConstraintsExtension(isAuthority, undefined, true),
    new x509.KeyUsagesExtension(digitalSignature | (isAuthority ? keyCertSign | cRLSign : 0), true),
    new x509.ExtendedKeyUsageExtension(usages.map((usage) => x509.ExtendedKeyUsage[usage])),
    ...(hosts.length > 0 ? [addressExtension(hosts)] : []),
  ];
}

function addressExtension(hosts: readonly string[]): x509.Extension {
  const names = hosts.map((host) =>
    new x509.GeneralName(isIP(host) === 0 ? "dns" : "ip", host).toJSON(),
  );
  return new x509.SubjectAlternativeNameExtension(names);
}
