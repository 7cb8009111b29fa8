import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";
import type tls from "node:tls";
import { needs } from "../../base/testing/needs.ts";
import { altNames, certificate, pem } from "../testing/certificates.ts";
import { COSTLY_CHAINS, echoServer, LOOPBACK, presenting } from "../testing/costly.ts";
import { dialTls } from "./dial.ts";
import { HANDSHAKE_BYTES_MAX, pauseAfterMs } from "./metered-input.ts";

const [RELATIVE_NAME, COSTLY] = COSTLY_CHAINS[0]!;
const DATA = randomBytes(2 * HANDSHAKE_BYTES_MAX.server);

function dial(port: number, options: tls.ConnectionOptions = {}): tls.TLSSocket {
  return dialTls({ host: "127.0.0.1", port, ca: [], ...options });
}

async function echo(options: tls.TlsOptions, connect = dial): Promise<void> {
  await using server = await echoServer(options);
  assert.ok(Buffer.concat(await connect(server.port).end(DATA).toArray()).equals(DATA));
}

const SERVERS: Readonly<Record<string, tls.TlsOptions>> = {
  "TLS 1.2": { maxVersion: "TLSv1.2" },
  "AES-128": { ciphers: "TLS_AES_128_GCM_SHA256" },
  "AES-256": { ciphers: "TLS_AES_256_GCM_SHA384" },
  ChaCha20: { ciphers: "TLS_CHACHA20_POLY1305_SHA256" },
  "a second hello": { ecdhCurve: "P-384" },
  "a request for a certificate": { requestCert: true, rejectUnauthorized: false },
};

for (const [name, options] of Object.entries(SERVERS)) {
  test(
    `with ${name}, a costly certificate is refused and an ordinary one passes`,
    needs("descriptors for sockets"),
    async () => {
      await echo({ ...presenting([LOOPBACK]), ...options });
      await assert.rejects(
        echo({ ...presenting([LOOPBACK, ...COSTLY]), ...options }),
        RELATIVE_NAME,
      );
    },
  );
}

test(
  "a server may have thousands of names and many CAs, up to a limit",
  needs("descriptors for sockets"),
  async () => {
    const names = altNames(
      ...Array.from({ length: 4000 }, (_, at) => `dns:host-${at}.example.com`),
    );
    const large = presenting([certificate({ extensions: [names] })]);
    for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
      const naming = (bytes: number): Promise<void> => {
        const ca = pem(certificate({ subject: "a".repeat(bytes) }));
        return echo({ ...large, maxVersion, ca, requestCert: true, rejectUnauthorized: false });
      };
      await naming(30_000);
      await assert.rejects(naming(50_000), /handshake is larger than 131072 bytes/u);
    }
  },
);

test(
  "the bound holds at the second address of a host",
  needs("descriptors for sockets"),
  async () => {
    const addresses = ["::1", "127.0.0.1"].map((address) => ({
      address,
      family: net.isIP(address),
    }));
    const lookup: net.LookupFunction = (_host, _options, done) =>
      void setImmediate(done, null, addresses);
    await assert.rejects(
      echo(presenting(COSTLY), (port) => dial(port, { host: "a.test", lookup })),
      RELATIVE_NAME,
    );
  },
);

test(
  "a server whose cipher suite the filter cannot read is refused",
  needs("descriptors for sockets"),
  async () => {
    const ciphers = "TLS_AES_128_CCM_SHA256";
    await assert.rejects(
      echo({ ...presenting([LOOPBACK]), ciphers }, (port) => dial(port, { ciphers })),
      /unexpected record/u,
    );
  },
);

test("without Node's private handles, a client connects without the bound", async () => {
  for (const [member, value] of [
    ["receive", undefined],
    ["fd", -1],
  ] as const) {
    await echo(presenting(COSTLY), (port) => {
      const socket = dial(port);
      Object.defineProperty(Reflect.get(socket, "_handle"), member, { value });
      return socket;
    });
  }
});

test("a server that closes, resets or speaks plaintext fails the handshake", async () => {
  const cases: [(socket: net.Socket) => unknown, RegExp][] = [
    [(socket) => socket.end(), /before secure TLS connection/u],
    [(socket) => socket.resetAndDestroy(), /ECONNRESET/u],
    [(socket) => socket.write("HTTP/1.1 400 Bad Request\r\n"), /wrong version|length too long/u],
  ];
  for (const [answer, reason] of cases) {
    await using server = net.createServer((socket) =>
      socket.on("error", () => {}).once("data", () => answer(socket)),
    );
    await once(server.listen(0, "127.0.0.1"), "listening");
    await assert.rejects(
      once(dial((server.address() as net.AddressInfo).port), "secureConnect"),
      reason,
    );
  }
});

test(
  "no two handshakes are examined in one event-loop iteration",
  needs("descriptors for sockets"),
  async () => {
    await using server = await echoServer(presenting([LOOPBACK]));
    let iteration = 0;
    let counter = setImmediate(function count() {
      iteration += 1;
      counter = setImmediate(count);
    });
    const sockets = Array.from({ length: 10 }, () => dial(server.port).end().resume());
    const seen = await Promise.all(
      sockets.map((socket) => once(socket, "secureConnect").then(() => iteration)),
    ).finally(() => clearImmediate(counter));
    assert.equal(new Set(seen).size, sockets.length);
  },
);

test("long work is followed by a pause as long, up to half a second", () => {
  assert.equal(pauseAfterMs(19), 0);
  assert.equal(pauseAfterMs(20), 20);
  assert.equal(pauseAfterMs(300), 300);
  assert.equal(pauseAfterMs(9000), 500);
});
