import { writeFileSync } from "node:fs";
import path from "node:path";
import {
  ALGORITHM,
  type CertificateRequest,
  issueCertificate,
  type Issued,
} from "../tls/generate.ts";

/** A certificate and its key, in memory and in files. */
export interface TestCertificate extends Issued {
  readonly certFile: string;
  readonly keyFile: string;
}

/** A certificate authority that writes its files to an existing directory. */
export class TestAuthority {
  readonly own: TestCertificate;

  /** Uses a certificate that was issued with `isAuthority` as an intermediate CA. */
  constructor(own: TestCertificate) {
    this.own = own;
  }

  /** Creates a root CA. */
  static async create(dir: string, commonName = "test-ca"): Promise<TestAuthority> {
    return new TestAuthority(
      save(dir, await issueCertificate({ commonName, days: 365, isAuthority: true })),
    );
  }

  /** By default valid for a year, for servers and clients on loopback. Negative `days`: expired. */
  async issue(
    commonName: string,
    request: Partial<CertificateRequest> = {},
  ): Promise<TestCertificate> {
    const defaults = { commonName, days: 365, hosts: ["localhost", "127.0.0.1"] };
    return save(
      path.dirname(this.own.certFile),
      await issueCertificate({ ...defaults, ...request }, this.own),
    );
  }

  /** A revocation list in DER. */
  async revoke(...revoked: Issued[]): Promise<Buffer> {
    const { X509CrlGenerator } = await import("@peculiar/x509");
    const list = await X509CrlGenerator.create({
      issuer: this.own.certificate.subjectName,
      signingKey: this.own.privateKey,
      signingAlgorithm: ALGORITHM,
      entries: revoked.map(({ certificate }) => ({ serialNumber: certificate.serialNumber })),
    });
    return Buffer.from(list.rawData);
  }

  /** The server flags for mutual TLS with clients, or with peers if `prefix` is "peer-". */
  serverFlags({ certFile, keyFile }: TestCertificate, prefix: "" | "peer-" = ""): string[] {
    return [
      `--${prefix}cert-file=${certFile}`,
      `--${prefix}key-file=${keyFile}`,
      `--${prefix}trusted-ca-file=${this.own.certFile}`,
      `--${prefix}client-cert-auth`,
    ];
  }

  /** The flags for etcdctl, skeinctl and curl. */
  clientFlags({ certFile, keyFile }: TestCertificate): string[] {
    return ["--cacert", this.own.certFile, "--cert", certFile, "--key", keyFile];
  }
}

function save(dir: string, issued: Issued): TestCertificate {
  const base = path.join(dir, issued.certificate.serialNumber);
  writeFileSync(`${base}.crt`, issued.cert);
  writeFileSync(`${base}.key`, issued.key);
  return { ...issued, certFile: `${base}.crt`, keyFile: `${base}.key` };
}
