// Turns a member's configuration into the options of its TLS endpoints, by etcd's rules.

import type { Logger } from "../platform/logger.ts";
import {
  CIPHER_SUITES,
  type TlsConfig,
  type TlsEndpointOptions,
  type TlsRole,
} from "../platform/tls.ts";
import { isSecure, type MemberConfig, type MemberUrl } from "../replica/config.ts";
import { StartError } from "../replica/start-error.ts";

/** The settings, the prefix of their flags, and the listen URLs of a role (without metrics). */
function sideOf(
  config: MemberConfig,
  role: TlsRole,
): { tls: TlsConfig; prefix: string; urls: readonly MemberUrl[] } {
  if (role === "peer")
    return { tls: config.peerTls, prefix: "--peer-", urls: config.listenPeerUrls };
  const urls = [...config.listenClientUrls, ...config.listenClientHttpUrls];
  return { tls: config.clientTls, prefix: "--", urls };
}

function isSelfSigned(tls: TlsConfig): boolean {
  return tls.autoTls === true && !tls.certFile && !tls.keyFile;
}

/** Whether the role's files must be loaded at the start. A plaintext peer may still dial TLS. */
export function usesTls(config: MemberConfig, role: TlsRole): boolean {
  const { tls, urls } = sideOf(config, role);
  if (role === "client") return [...urls, ...config.listenMetricsUrls].some(isSecure);
  return urls.some(isSecure) || Boolean(tls.certFile || tls.keyFile || tls.trustedCaFile);
}

/** The options of a role's endpoint. @throws StartError if the settings contradict each other. */
export function endpointOptions(
  config: MemberConfig,
  role: TlsRole,
  pendingMax: () => number,
): TlsEndpointOptions {
  const { tls, urls } = sideOf(config, role);
  const { cipherSuites, tlsMinVersion: minVersion, tlsMaxVersion: maxVersion } = config;
  const common = { role, pendingMax, cipherSuites, minVersion, maxVersion };
  if (
    maxVersion === "TLS1.2" &&
    cipherSuites.length > 0 &&
    !cipherSuites.some((name) => CIPHER_SUITES[name])
  ) {
    throw new StartError(
      "--cipher-suites has no supported TLS 1.2 suite",
      "Add an AES or ChaCha20 suite for TLS 1.2, or remove the flag.",
    );
  }
  if (!isSelfSigned(tls)) {
    checkCombinations(config, role);
    if (!tls.certFile) checkNoSecureUrl(config, role);
    return { ...tls, ...common };
  }
  const validityYears = config.selfSignedCertValidityYears;
  if (validityYears === 0) {
    throw new StartError(
      "selfSignedCertValidity is invalid,it should be greater than 0",
      "Set --self-signed-cert-validity to a number of years.",
    );
  }
  const hosts = urls.flatMap(({ address }) => (address.kind === "tcp" && address.host) || []);
  const dir = `${config.dataDir}/fixtures/${role}`;
  const selfSigned = { hosts, validityYears };
  return { ...common, certFile: `${dir}/cert.pem`, keyFile: `${dir}/key.pem`, selfSigned };
}

function checkCombinations(config: MemberConfig, role: TlsRole): void {
  const { tls, prefix } = sideOf(config, role);
  const { certFile = "", keyFile = "", clientCertFile = "", clientKeyFile = "" } = tls;
  if ((certFile === "") !== (keyFile === "")) {
    throw new StartError(
      `KeyFile and CertFile must both be present[key: ${keyFile}, cert: ${certFile}]`,
      `Set both ${prefix}cert-file and ${prefix}key-file.`,
    );
  }
  if ((clientCertFile === "") !== (clientKeyFile === "")) {
    const files = `key: ${clientKeyFile}, cert: ${clientCertFile}`;
    throw new StartError(
      `ClientKeyFile and ClientCertFile must both be present or both absent: ${files}`,
      `Set both ${prefix}client-cert-file and ${prefix}client-key-file.`,
    );
  }
  if (tls.allowedCommonNames?.length && tls.allowedHostnames?.length) {
    throw new StartError(
      "AllowedCNs and AllowedHostnames are mutually exclusive",
      `Remove either the allowed common names or --${role}-cert-allowed-hostname.`,
    );
  }
}

function checkNoSecureUrl(config: MemberConfig, role: TlsRole): void {
  const { prefix, urls } = sideOf(config, role);
  const missing = `TLS key/cert (${prefix}cert-file, ${prefix}key-file) must be provided for`;
  const remedy = `Set these flags, or use ${prefix}auto-tls for a self-signed certificate.`;
  const url = urls.find(isSecure);
  if (url !== undefined) {
    throw new StartError(`${missing} ${role} url ${url.text} with HTTPS scheme`, remedy);
  }
  if (role === "client" && config.listenMetricsUrls.some(isSecure)) {
    throw new StartError(`client ${missing} metrics secure url`, remedy);
  }
}

/** Warns about settings that apply only in part. The parser refuses those that do not apply. */
export function warnAboutTls(config: MemberConfig, role: TlsRole, logger: Logger): void {
  const { tls, prefix, urls } = sideOf(config, role);
  const warn = (message: string, remedy: string): void => logger.log("warn", message, { remedy });
  for (const url of urls.filter((each) => !isSecure(each))) {
    if (!tls.certFile && !tls.autoTls && !tls.clientCertAuth && !tls.trustedCaFile) break;
    warn("TLS settings do not apply to a plaintext URL", `Use https or unixs for ${url.text}.`);
  }
  if (tls.autoTls && !isSelfSigned(tls))
    warn(`ignoring ${role} auto TLS since certs given`, `Remove ${prefix}auto-tls.`);
}
