// Reads the expiry of the certificates that members send, and of those in the user's files.

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import type { TlsOptions } from "../../client/platform.ts";
import { connectVerified, loadCertificates } from "../../client/tls.ts";
import type { Endpoint } from "../../client/transport/endpoint.ts";
import { throwIfBug } from "../bugs.ts";
import type { CertificateFacts, Facts } from "../facts.ts";

/** A TLS listener of a member. */
export interface Listener {
  readonly use: "server" | "peer";
  readonly endpoint: Endpoint;
}

/** The chain that a listener sends, leaf first; empty if the handshake fails. */
async function sentChain({ target }: Endpoint, tls: TlsOptions, timeoutMs: number) {
  // An expired certificate must be readable too. Nothing is sent on this connection.
  const socket = connectVerified(target, { ...tls, insecureSkipVerify: true }, "http/1.1");
  const chain: X509Certificate[] = [];
  try {
    socket.on("error", () => {});
    await once(socket, "secureConnect", { signal: AbortSignal.timeout(timeoutMs) });
    for (let each = socket.getPeerCertificate(true); each?.raw; each = each.issuerCertificate) {
      chain.push(new X509Certificate(each.raw));
      if (each.issuerCertificate === each) break;
    }
    // The member would log a warning if it did not get the end of the handshake.
    await once(socket.end(), "finish", { signal: AbortSignal.timeout(timeoutMs) });
  } catch (error) {
    // The caller reports an empty chain as not checked.
    throwIfBug(error);
  } finally {
    socket.destroy();
  }
  return chain;
}

function parseAll(pem = ""): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new X509Certificate(block));
}

/** Lists each certificate once, even if several members share it. */
export async function readCertificates(
  listeners: readonly Listener[],
  tls: TlsOptions,
  timeoutMs: number,
): Promise<Pick<Facts, "certificates" | "unreadCertificates">> {
  const found = new Map<string, CertificateFacts>();
  const add = (chain: X509Certificate[], use: CertificateFacts["use"], place: string): void => {
    for (const [at, { fingerprint256, subject, validTo }] of chain.entries()) {
      if (found.has(fingerprint256)) continue;
      found.set(fingerprint256, {
        use: at === 0 ? use : "CA",
        subject: /^CN=(.+)$/m.exec(subject)?.[1] ?? "without a name",
        place,
        isFile: use === "client" || use === "CA",
        expiresAtMs: Date.parse(validTo),
      });
    }
  };
  const chains = await Promise.all(
    listeners.map((each) => sentChain(each.endpoint, tls, timeoutMs)),
  );
  const files = loadCertificates(tls);
  const own = parseAll(files.cert);
  // A bundle may hold CAs that nothing uses any more, and a CA beside its renewed copy.
  const roots = parseAll(files.ca).sort((a, b) => Date.parse(b.validTo) - Date.parse(a.validTo));
  for (const last of [...chains, own].flatMap((chain) => chain.slice(-1))) {
    const root = roots.find((each) => last.checkIssued(each));
    if (root !== undefined) add([root], "CA", tls.caFile ?? "");
  }
  listeners.forEach(({ use, endpoint }, at) => add(chains[at]!, use, endpoint.authority));
  add(own, "client", tls.certFile ?? "");
  const unread = listeners.filter((_, at) => chains[at]!.length === 0);
  return {
    certificates: [...found.values()],
    unreadCertificates: unread.map(({ endpoint }) => endpoint.authority),
  };
}
