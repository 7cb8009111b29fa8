import type { TLSSocket } from "node:tls";
import { type Certificate, readCertificate } from "./certificate.ts";
import { parseCertificate } from "./pem.ts";

/** The first Node that is known to free the chain behind `getPeerX509Certificate`. */
const FREEING_NODE = { major: 26, minor: 10 };

/**
 * The certificates that the remote side sent, leaf first. Before Node 26.10, only those of the one
 * path that OpenSSL has found among them.
 * @throws Error if Go would not parse one.
 */
export function readSentChain(
  socket: TLSSocket,
  nodeVersion = process.versions.node,
): Certificate[] {
  const [major = 0, minor = 0] = nodeVersion.split(".").map(Number);
  const sent = [];
  if ((major - FREEING_NODE.major || minor - FREEING_NODE.minor) >= 0) {
    for (let each = socket.getPeerX509Certificate(); each; each = each.issuerCertificate) {
      sent.push(readCertificate(each));
    }
    return sent;
  }
  for (let each = socket.getPeerCertificate(true); each?.raw; each = each.issuerCertificate) {
    // In Deno, `raw` is a plain Uint8Array.
    sent.push(parseCertificate(Buffer.from(each.raw)));
    if (each.issuerCertificate === each) break;
  }
  return sent;
}
