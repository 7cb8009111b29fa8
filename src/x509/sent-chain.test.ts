import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import tls from "node:tls";
import { secureOptions, SECURITY_LEVEL } from "./openssl.ts";
import { readSentChain } from "./sent-chain.ts";
import { AUTHORITY, certificate } from "./testing/certificates.ts";
import { echoServer, LOOPBACK, presenting } from "./testing/costly.ts";

const [UNUSED, ROOT] = ["unused", "root"].map((subject) =>
  certificate({ subject, extensions: [AUTHORITY] }),
);

async function connect(port: number): Promise<tls.TLSSocket> {
  const ciphers = `${tls.DEFAULT_CIPHERS}:${SECURITY_LEVEL}`;
  const socket = tls.connect(port, "127.0.0.1", { ciphers, ca: [], rejectUnauthorized: false });
  await once(socket, "secureConnect");
  return socket.resume();
}

test("all certificates are read, but before Node 26.10 only those of one path", async () => {
  const cases = [
    [[LOOPBACK, UNUSED!, ROOT!], ["26.10.0", "27.0.0"], "leaf,unused,root"],
    [[LOOPBACK, UNUSED!, ROOT!], ["26.9.0", "26.0.0"], "leaf,root"],
    [[LOOPBACK], ["26.10.0", "26.0.0"], "leaf"],
  ] as const;
  for (const [chain, versions, names] of cases) {
    await using server = await echoServer(presenting(chain));
    for (const version of versions) {
      const sent = readSentChain((await connect(server.port)).end(), version);
      assert.equal(sent.map(({ commonName }) => commonName).join(), names, version);
    }
  }
});

test("a certificate may come as a plain Uint8Array, as in Deno", async () => {
  await using server = await echoServer(presenting([LOOPBACK]));
  const raw = new Uint8Array((await connect(server.port)).end().getPeerCertificate().raw);
  const socket = { getPeerCertificate: () => ({ raw }) } as unknown as tls.TLSSocket;
  assert.equal(readSentChain(socket, "26.5.1")[0]?.commonName, "leaf");
});

test("the certificates can neither change by renegotiation nor be compressed", async () => {
  const options = { ...presenting([LOOPBACK]), secureOptions: secureOptions() };
  await using server = await echoServer({ ...options, maxVersion: "TLSv1.2" });
  const socket = await connect(server.port);
  const error = await new Promise((resolve) =>
    socket.on("error", resolve).renegotiate({}, resolve),
  );
  socket.destroy();
  assert.match(String(error), /no renegotiation/u);
  // Node's own OpenSSL does not compress by default, so only the bit can be checked.
  assert.equal(BigInt(secureOptions()) >> 33n, 1n);
});
