// Certificates that a handshake must refuse before OpenSSL or Node examines them. The costly ones
// are small enough that a test fails soon if they get through.

import { once } from "node:events";
import type { AddressInfo } from "node:net";
import tls from "node:tls";
import { CERTIFICATES_MAX } from "../cost.ts";
import { Tag } from "../der.ts";
import { privateKeyPem } from "../openssl.ts";
import { element, field, oid, sequence } from "./asn1.ts";
import { altNames, certificate, constraints, extension, keyOf, name, pem } from "./certificates.ts";

/** A certificate for 127.0.0.1. */
export const LOOPBACK = certificate({ extensions: [altNames("ip:7f000001")] });

const having = (...extensions: Buffer[]): Buffer[] => [certificate({ extensions })];
const NAMES = Array.from({ length: 1000 }, () => "dns:host.test");

/** Chains for the key of "leaf", each with the reason for its refusal. */
export const COSTLY_CHAINS: readonly (readonly [reason: RegExp, chain: readonly Buffer[]])[] = [
  [
    /invalid CRL distribution point/u,
    having(extension("distributionPoints", sequence(sequence(field(0, field(1)))))),
  ],
  [/too many names and name constraints/u, having(altNames(...NAMES), constraints(NAMES))],
  [/more than 32 certificates/u, Array.from({ length: CERTIFICATES_MAX + 1 }, () => LOOPBACK)],
  [/unsupported string type/u, [certificate({ subject: name(element(Tag.sequence)) })]],
  [
    /invalid extended key usage/u,
    having(extension("extendedUsages", sequence(oid(`1.2${".3".repeat(600)}`)))),
  ],
];

/** The options with which a client or a server presents `chain`, with the key of "leaf". */
export function presenting(chain: readonly Buffer[]): tls.SecureContextOptions {
  const key = privateKeyPem(keyOf("leaf"));
  return { cert: pem(...chain), key, ca: [], ciphers: "DEFAULT:@SECLEVEL=0" };
}

/** Starts an echo server on loopback. It does not keep the process alive. */
export async function echoServer(options: tls.TlsOptions): Promise<tls.Server & { port: number }> {
  const server = tls.createServer(options, (socket) => socket.on("error", () => {}).pipe(socket));
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return Object.assign(server, { port: (server.address() as AddressInfo).port });
}
