// The chains of chains.ts in real handshakes: with a member that accepts, a member that dials, the
// client library and the tools' HTTPS requests. A chain counts as trusted if any data gets through.

import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import https from "node:https";
import { type AddressInfo, connect } from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { Duplex } from "node:stream";
import { setImmediate } from "node:timers/promises";
import tls from "node:tls";
import { connectVerified, httpsOptions, socketErrorText } from "../../../src/client/tls.ts";
import { STRAY_ERROR_REMEDY } from "../../../src/platform/node/tls/failures.ts";
import { issueCertificate } from "../../../src/platform/node/tls/generate.ts";
import { attach, type Scope, TlsRig } from "../../../src/platform/node/testing/tls-rig.ts";
import { ECDSA_USAGE_REMEDY, privateKeyPem } from "../../../src/x509/openssl.ts";
import { parseCertificate, parseRoots, pemText } from "../../../src/x509/pem.ts";
import { type Chain, CHAINS } from "./chains.ts";
import type { Choices } from "./choices.ts";
import type { Reader } from "./comparison.ts";
import { KEYS } from "./keys.ts";

interface Handshake extends Chain {
  readonly verifier: "accepting member" | "dialling member" | "client" | "https";
  readonly maxVersion: tls.SecureVersion;
}

/** A part of the Finished message, which follows the certificates. */
const LATE_BYTES = 40;
const OWN = await issueCertificate({ days: 1 });

function generate(c: Choices): Handshake {
  const chain = CHAINS.generate(c);
  const isServer = chain.usage === "serverAuth";
  return {
    ...chain,
    host: isServer ? chain.host || "a.test" : "",
    nowMs: Date.now(),
    verifier: isServer ? c.pick(["dialling member", "client", "https"]) : "accepting member",
    maxVersion: c.pick(["TLSv1.2", "TLSv1.3"]),
  };
}

function pem(certificates: readonly string[]): string {
  return certificates
    .map((text) => pemText({ label: "CERTIFICATE", der: Buffer.from(text, "base64") }))
    .join("");
}

/** The options of the remote side, which presents the chain and checks nothing. */
function presenter({ sent, key, maxVersion }: Handshake): tls.SecureContextOptions {
  const ciphers = "DEFAULT:@SECLEVEL=0";
  return {
    cert: pem(sent),
    key: privateKeyPem(KEYS[key]!.privateKey),
    ca: [],
    ciphers,
    maxVersion,
  };
}

function openMember(scope: Scope, { roots }: Handshake): Promise<TlsRig> {
  const dir = mkdtempSync(path.join(tmpdir(), "skein-handshake-"));
  scope.after(() => rmSync(dir, { recursive: true }));
  const files = { certFile: `${dir}/cert`, keyFile: `${dir}/key`, trustedCaFile: `${dir}/ca` };
  writeFileSync(files.certFile, OWN.cert);
  writeFileSync(files.keyFile, OWN.key);
  writeFileSync(files.trustedCaFile, pem(roots));
  return TlsRig.open(scope, { ...files, clientCertAuth: true });
}

/** A connection on which the server reads a handshake in several parts, as on a real network. */
function fragmenting(scope: Scope, port: number): Duplex {
  const raw = connect({ port, host: "127.0.0.1", noDelay: true }).on("error", () => {});
  scope.after(() => raw.destroy());
  const send = async (chunk: Buffer): Promise<void> => {
    raw.write(chunk.subarray(0, -LATE_BYTES));
    await setImmediate().then(() => setImmediate());
    raw.write(chunk.subarray(-LATE_BYTES));
  };
  const stream = new Duplex({
    read: () => {},
    write: (chunk: Buffer, _, done) => void send(chunk).then(() => done()),
  });
  raw.on("data", (chunk) => stream.push(chunk)).on("close", () => stream.destroy());
  return stream;
}

async function presentAsClient(scope: Scope, input: Handshake): Promise<unknown> {
  const rig = await openMember(scope, input);
  const options = { ...presenter(input), rejectUnauthorized: false };
  const socket = tls.connect({ ...options, socket: fragmenting(scope, rig.port) });
  socket
    .on("error", () => socket.destroy())
    .on("data", () => socket.destroy())
    .write("ping");
  await new Promise((resolve) => void socket.on("close", resolve));
  if (rig.accepted.length > 0) return rig.accepted[0]!.tls!.commonName;
  throw new Error(/"error":"(.*)"/u.exec(rig.warnings.join())?.[1]);
}

/**
 * Writes as early as the API allows. Resolves with the error text when the connection has ended.
 */
async function dial(scope: Scope, input: Handshake, port: number): Promise<string> {
  const target = { kind: "tcp", host: "127.0.0.1", port } as const;
  if (input.verifier === "dialling member") {
    const socket = await (await openMember(scope, input)).dial(port, input.host);
    if (socket instanceof Error) return socket.message;
    socket.write(Uint8Array.of(1));
    return new Promise((resolve) => attach(socket, { onClose: (error) => resolve(error ?? "") }));
  }
  const options = { ca: pem(input.roots), serverName: input.host };
  // The client library would replace the error of a parser with its own.
  parseRoots(options.ca);
  const stream =
    input.verifier === "client"
      ? connectVerified(target, options, "h2").end("secret").resume()
      : https.get({ ...target, ...httpsOptions(options) });
  return once(stream, "close").then(() => "", socketErrorText);
}

async function presentAsServer(scope: Scope, input: Handshake): Promise<unknown> {
  let hasData = false;
  const server = tls.createServer(presenter(input), (socket) => {
    socket.on("error", () => socket.destroy());
    socket.once("data", () => {
      hasData = true;
      socket.end();
    });
  });
  let ownError = "";
  server.on("tlsClientError", ({ message }) => void (ownError = `the test's server: ${message}`));
  scope.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const error = await dial(scope, input, (server.address() as AddressInfo).port);
  await once(server.close(), "close");
  if (!hasData) throw new Error(error || ownError);
  return commonName(input);
}

/** Never throws: an error would hide that data has reached an invalid server. */
function commonName({ sent }: Handshake): string | null {
  try {
    return parseCertificate(Buffer.from(sent[0]!, "base64")).commonName;
  } catch {
    return null;
  }
}

function hasWrongIssuer({ sent }: Handshake): boolean {
  const all = sent.map((text) => new X509Certificate(pem([text])));
  const fold = (name = ""): string => name.toLowerCase().replace(/\\? /gu, "");
  return all.some((child) =>
    all.some(
      (other) =>
        other !== child &&
        fold(other.subject) === fold(child.issuer) &&
        !child.verify(other.publicKey),
    ),
  );
}

/** Compares the verdict and, at an accepting member, the identity. */
export const HANDSHAKES: Reader<Handshake> = {
  kind: "chains",
  generate,
  async read(input) {
    const cleanups: (() => unknown)[] = [];
    const present = input.usage === "clientAuth" ? presentAsClient : presentAsServer;
    try {
      return await present({ after: (cleanup) => void cleanups.push(cleanup) }, input);
    } finally {
      for (const cleanup of cleanups) cleanup();
    }
  },
  reasonFor(ours, theirs, input) {
    const { error = "" } = ours;
    const isElliptic = KEYS[input.key]!.privateKey.asymmetricKeyType !== "rsa";
    const isOld = input.maxVersion === "TLSv1.2" && input.usage === "serverAuth";
    if (isElliptic && isOld && /handshake failure|digitalSignature/u.test(error))
      return ECDSA_USAGE_REMEDY;
    if (
      error.includes(STRAY_ERROR_REMEDY) &&
      (!/signature|padding/u.test(error) || hasWrongIssuer(input))
    ) {
      return "OpenSSL fails on a wrong issuer that was sent, or on a malformed extension";
    }
    if (/^the test's server: .*decode error/u.test(error))
      return "the test's server cannot present a key that OpenSSL does not know";
    if (error.includes("key values mismatch"))
      return "the test has no private key for the damaged public key";
    return CHAINS.reasonFor(ours, theirs, input);
  },
};
