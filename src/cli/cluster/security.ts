import { existsSync, writeFileSync } from "node:fs";
import path from "node:path";
import type { TlsOptions } from "../../client/index.ts";

/** The CA's key is not saved, so the certificates must outlast any local experiment. */
const VALIDITY_DAYS = 3650;

/** How members and clients of a local cluster connect. */
export interface Security {
  readonly scheme: "http" | "https";
  readonly serverFlags: readonly string[];
  /** For the calls between a primary and its standby. */
  readonly federationFlags: readonly string[];
  readonly clientFlags: readonly string[];
  readonly clientTls?: TlsOptions;
}

/** With `usesTls`, creates a CA and certificates in `dir/tls` unless they exist. */
export async function prepareSecurity(dir: string, usesTls: boolean): Promise<Security> {
  const file = (name: string): string => path.resolve(dir, "tls", name);
  if (!usesTls) return { scheme: "http", serverFlags: [], federationFlags: [], clientFlags: [] };
  if (!existsSync(file("ca.crt"))) await createCertificates(file);
  return {
    scheme: "https",
    serverFlags: ["--", "--peer-"].flatMap((prefix) => [
      `${prefix}cert-file=${file("member.crt")}`,
      `${prefix}key-file=${file("member.key")}`,
      `${prefix}trusted-ca-file=${file("ca.crt")}`,
      `${prefix}client-cert-auth`,
    ]),
    federationFlags: [
      `--federation-trusted-ca-file=${file("ca.crt")}`,
      `--federation-cert-file=${file("root.crt")}`,
      `--federation-key-file=${file("root.key")}`,
    ],
    clientTls: { caFile: file("ca.crt"), certFile: file("root.crt"), keyFile: file("root.key") },
    clientFlags: [
      `--cacert=${file("ca.crt")}`,
      `--cert=${file("root.crt")}`,
      `--key=${file("root.key")}`,
    ],
  };
}

async function createCertificates(file: (name: string) => string): Promise<void> {
  const { issueCertificate, saveCertificate } = await import("../../platform/node/tls/generate.ts");
  const days = VALIDITY_DAYS;
  const ca = await issueCertificate({ commonName: "Local cluster CA", days, isAuthority: true });
  for (const commonName of ["member", "root"]) {
    const issued = await issueCertificate(
      { commonName, days, hosts: ["localhost", "127.0.0.1"] },
      ca,
    );
    saveCertificate(issued, file(`${commonName}.crt`), file(`${commonName}.key`));
  }
  writeFileSync(file("ca.crt"), ca.cert);
}
