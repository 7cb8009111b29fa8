import assert from "node:assert/strict";
import { createPrivateKey, randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { Duplex } from "node:stream";
import { after, test } from "node:test";
import tls from "node:tls";
import { needs } from "../../../base/testing/needs.ts";
import { HANDSHAKE_BYTES_MAX } from "../../../x509/handshake/metered-input.ts";
import { pemText } from "../../../x509/pem.ts";
import type { ByteSocket } from "../../network.ts";
import { CIPHER_SUITES, type TlsConfig, TlsFileError } from "../../tls.ts";
import { HANDSHAKE_TIMEOUT_MS, QUEUE_WAIT_MS_MAX } from "./handshake.ts";
import { TestAuthority } from "../testing/authority.ts";
import { networkOf, testOfBothNetworks } from "../testing/implementations.ts";
import { attach, TlsRig } from "../testing/tls-rig.ts";

const both = testOfBothNetworks();
const dir = mkdtempSync(path.join(tmpdir(), "skein-tls-"));
after(() => rmSync(dir, { recursive: true }));

function file(content: string | Buffer): string {
  const name = path.join(dir, randomBytes(8).toString("hex"));
  writeFileSync(name, content);
  return name;
}

const ca = await TestAuthority.create(dir);
// The same name as the real CA, so that only the signature differs.
const otherCa = await TestAuthority.create(dir);
const intermediate = new TestAuthority(await ca.issue("intermediate", { isAuthority: true }));
const good = await ca.issue("good");
const stranger = await otherCa.issue("good");
const leaf = await intermediate.issue("leaf");
const chained = { key: leaf.key, cert: leaf.cert + intermediate.own.cert };
const MUTUAL = { ...(await ca.issue("server")), trustedCaFile: ca.own.certFile };

function connect({ port }: TlsRig, options: tls.ConnectionOptions): tls.TLSSocket {
  return tls.connect({ host: "127.0.0.1", port, ca: ca.own.cert, ...options });
}

/** Whether the server answers before the connection closes. */
function echoes(socket: net.Socket): Promise<boolean> {
  return new Promise((resolve) => {
    if (socket.destroyed) return resolve(false);
    socket.once("data", () => resolve(true)).once("close", () => resolve(false));
    socket.on("error", () => socket.destroy()).write("ping");
  });
}

type Pair = { cert: string; key: string };
const REJECTED: readonly [string, Pair, TlsConfig, RegExp][] = [
  ["a wrong CA", stranger, {}, /unknown authority/],
  ["an expired certificate", await ca.issue("old", { days: -1 }), {}, /has expired/],
  ["a revoked certificate", good, { crlFile: file(await ca.revoke(leaf, good)) }, /revoked/],
  [
    "a revoked intermediate CA",
    chained,
    { crlFile: file(await ca.revoke(intermediate.own)) },
    /revoked/,
  ],
  [
    "a wrong SAN",
    await ca.issue("127.0.0.1", { hosts: ["10.0.0.1"] }),
    {},
    /valid for 10.0.0.1, not 127.0.0.1/,
  ],
  [
    "a CN that is not allowed",
    good,
    { allowedCommonNames: ["goo", "Good"] },
    /authentication failed/,
  ],
  [
    "a host that is not allowed",
    good,
    { allowedHostnames: ["good", "::1"] },
    /authentication failed/,
  ],
];

for (const maxVersion of ["TLS1.2", "TLS1.3"] as const) {
  for (const [name, pair, config, reason] of REJECTED) {
    both(`${maxVersion}: ${name} is rejected when accepting and when dialling`, async (t) => {
      const rig = await TlsRig.open(
        t,
        { ...MUTUAL, ...config, maxVersion },
        { checksRemoteAddress: true },
      );
      assert.equal(await echoes(connect(rig, pair)), false);
      assert.match(await rig.nextWarning(), reason);
      assert.deepEqual(rig.accepted, []);
      const remote = await TlsRig.open(t, { certFile: file(pair.cert), keyFile: file(pair.key) });
      assert.ok((await rig.dial(remote.port)) instanceof Error);
      assert.match(await rig.nextWarning(), reason);
    });
  }

  both(`${maxVersion}: a trusted CA alone requires a certificate for clients`, async (t) => {
    const rig = await TlsRig.open(t, { ...MUTUAL, maxVersion });
    assert.equal(await echoes(connect(rig, {})), false);
    assert.match(await rig.nextWarning(), /^rejected connection on peer endpoint.*didn't provide/);
    const serverOnly = await ca.issue("server", { usages: ["serverAuth"] });
    assert.equal(await echoes(connect(rig, serverOnly)), false);
    assert.match(await rig.nextWarning(), /incompatible key usage/);
  });

  both(
    `${maxVersion}: a handshake's size is limited, but not the data behind it`,
    needs("descriptors for sockets"),
    async (t) => {
      const rig = await TlsRig.open(t, { ...MUTUAL, maxVersion });
      const padded = (share: number): Pair => {
        const copies = (share * HANDSHAKE_BYTES_MAX.client) / leaf.certificate.rawData.byteLength;
        return { key: good.key, cert: good.cert + leaf.cert.repeat(copies) };
      };
      assert.equal(await echoes(connect(rig, padded(1))), false);
      assert.match(await rig.nextWarning(), /handshake is larger/);
      const data = randomBytes(8 * HANDSHAKE_BYTES_MAX.client);
      const echoed = await connect(rig, padded(0.7)).end(data).toArray();
      assert.ok(Buffer.concat(echoed).equals(data));
    },
  );

  both(`${maxVersion}: a saved session does not bypass a new CRL or CA`, async (t) => {
    const files = { crlFile: file(await ca.revoke()), trustedCaFile: file(ca.own.cert) };
    const rig = await TlsRig.open(t, { ...MUTUAL, ...files, maxVersion });
    let session: Buffer | undefined;
    const first = connect(rig, good).on("session", (ticket) => void (session = ticket));
    assert.ok(await echoes(first));
    const second = connect(rig, { ...good, session });
    assert.ok(await echoes(second));
    assert.equal(second.isSessionReused(), false);
    const list = (await ca.revoke(good)).toString("base64");
    writeFileSync(files.crlFile, `-----BEGIN X509 CRL-----\n${list}\n-----END X509 CRL-----\n`);
    assert.equal(await echoes(connect(rig, { ...good, session })), false);
    writeFileSync(files.crlFile, await ca.revoke());
    writeFileSync(files.trustedCaFile, otherCa.own.cert);
    assert.equal(await echoes(connect(rig, { ...good, session })), false);
    assert.ok(await echoes(connect(rig, stranger)));
    assert.equal(await echoes(first), false, "the CRL has listed its certificate");
  });

  both(`${maxVersion}: peers that reject each other learn the reason`, async (t) => {
    const strict = await TlsRig.open(t, { ...MUTUAL, maxVersion, allowedCommonNames: ["x"] });
    const other = await TlsRig.open(t, MUTUAL);
    await (maxVersion === "TLS1.3" ? strict.dial(other.port) : other.dial(strict.port));
    assert.match(await other.nextWarning(), /remote error: tls: bad certificate/);
  });
}

both("certificates that etcd accepts are accepted", async (t) => {
  const cases: [Pair, TlsConfig][] = [
    [chained, { crlFile: file(await ca.revoke(good)) }],
    [leaf, { trustedCaFile: intermediate.own.certFile }],
    [good, { allowedCommonNames: ["other", "good"] }],
    [await ca.issue("no SAN", { hosts: [] }), {}],
    [await ca.issue("by DNS", { hosts: ["10.0.0.1", "localhost"] }), {}],
    [
      await ca.issue("wildcard", { hosts: ["*.test"] }),
      { allowedHostnames: ["x", "A.test"], skipClientSanVerification: true },
    ],
  ];
  for (const [pair, config] of cases) {
    const rig = await TlsRig.open(t, { ...MUTUAL, ...config }, { checksRemoteAddress: true });
    assert.ok(await echoes(connect(rig, pair)), rig.warnings.join());
  }
});

both("a server names its CAs, but sends only the certificates of its own file", async (t) => {
  const rig = await TlsRig.open(t, {
    ...MUTUAL,
    maxVersion: "TLS1.2",
    trustedCaFile: file(ca.own.cert + intermediate.own.cert),
  });
  const raw = net.connect(rig.port, "127.0.0.1");
  let received = "";
  const socket = new Duplex({
    read: () => {},
    write: (chunk: Buffer, _, done) => void raw.write(chunk, done),
  });
  raw.on("data", (chunk: Buffer) => {
    received += chunk.toString("latin1");
    socket.push(chunk);
  });
  const client = connect(rig, { ...good, socket });
  assert.ok(await echoes(client));
  assert.match(received, /intermediate/);
  assert.equal(client.getPeerX509Certificate()!.issuerCertificate, undefined);
});

test("on an older Node, chains are read without the call that leaks them", async (t) => {
  const pretend = (value: string) => Object.defineProperty(process.versions, "node", { value });
  const real = process.versions.node;
  t.after(() => pretend(real));
  pretend("26.0.0");
  const leaking = t.mock.method(tls.TLSSocket.prototype, "getPeerX509Certificate");
  const rig = await TlsRig.open(t, MUTUAL);
  assert.ok(await echoes(connect(rig, { ...chained, cert: chained.cert + ca.own.cert })));
  assert.equal(await echoes(connect(rig, { ...stranger, cert: stranger.cert + good.cert })), false);
  assert.equal(leaking.mock.callCount(), 0);
});

both("a DNS SAN must match the remote address, and a wildcard one dialled label", async (t) => {
  const wildcard = await ca.issue("localhost", { hosts: ["*.test"] });
  const rig = await TlsRig.open(t, { ...MUTUAL, ...wildcard }, { checksRemoteAddress: true });
  assert.equal(await echoes(connect(rig, { ...wildcard, rejectUnauthorized: false })), false);
  assert.match(await rig.nextWarning(), /does not match any of DNSNames/);
  for (const name of ["a.b.test", "test", "localhost"]) {
    assert.ok((await rig.dial(rig.port, name)) instanceof Error, name);
  }
});

both("only a verified certificate under client-cert-auth is an identity", async (t) => {
  const odd = await ca.issue("ann, CN=root");
  const cases: [Pair, TlsConfig, string | null][] = [
    [odd, { clientCertAuth: true }, "ann, CN=root"],
    [await ca.issue(""), { clientCertAuth: true }, ""],
    [good, {}, null],
    [stranger, { trustedCaFile: "" }, null],
  ];
  for (const [pair, config, commonName] of cases) {
    const rig = await TlsRig.open(t, { ...MUTUAL, ...config });
    assert.ok(await echoes(connect(rig, pair)));
    assert.deepEqual(rig.accepted[0]!.tls, { commonName });
  }
});

both("dialling uses the separate client certificate", async (t) => {
  const rig = await TlsRig.open(t, {
    ...MUTUAL,
    clientCertAuth: true,
    clientCertFile: good.certFile,
    clientKeyFile: good.keyFile,
  });
  const accepted = new Promise<ByteSocket>((resolve) => void (rig.serve = resolve));
  const dialled = (await rig.dial(rig.port, "localhost")) as ByteSocket;
  attach(dialled, {});
  assert.equal(dialled.tls?.commonName, "server");
  assert.equal((await accepted).tls?.commonName, "good");
});

both("plaintext to a TLS port and the reverse fail, with a rate-limited log", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL);
  for (let i = 0; i < 5; i++) assert.equal(await echoes(net.connect(rig.port, "127.0.0.1")), false);
  assert.match(await rig.nextWarning(), /does not look like a TLS handshake/);
  await t.io?.flush();
  assert.match(rig.metrics.expose(), /rejected_connections_total\{endpoint="peer"\} 5/);
  const plain = net.createServer((socket) =>
    socket
      .on("error", () => {})
      .resume()
      .end("HTTP/1.1 400 Bad Request\r\n\r\n"),
  );
  await once(plain.listen(0, "127.0.0.1"), "listening");
  t.after(() => plain.close());
  assert.ok((await rig.dial((plain.address() as net.AddressInfo).port)) instanceof Error);
  assert.match(await rig.nextWarning(), /with peer.*does not look like/);
  assert.equal(
    await echoes(tls.connect({ port: rig.port, host: "127.0.0.1", rejectUnauthorized: false })),
    false,
  );
  assert.match(await rig.nextWarning(), /provide a certificate.*"omitted-lines":4/);
});

both("versions, cipher suites and ALPN are enforced, and renegotiation is refused", async (t) => {
  for (const name of Object.values(CIPHER_SUITES)) {
    assert.ok(name === null || tls.getCiphers().includes(name.toLowerCase()), String(name));
  }
  const old = { ...good, maxVersion: "TLSv1.2" } as const;
  const modern = await TlsRig.open(t, { ...MUTUAL, minVersion: "TLS1.3" });
  assert.equal(await echoes(connect(modern, old)), false);
  const only13 = await TlsRig.open(t, { ...MUTUAL, cipherSuites: ["TLS_AES_128_GCM_SHA256"] });
  assert.equal(await echoes(connect(only13, old)), false);
  assert.ok(await echoes(connect(only13, good)));
  const cipherSuites = ["TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"];
  const rig = await TlsRig.open(
    t,
    { ...MUTUAL, cipherSuites, maxVersion: "TLS1.2" },
    { offersHttp2: true },
  );
  const socket = connect(rig, { ...good, ALPNProtocols: ["http/1.1", "h2"] });
  assert.ok(await echoes(socket));
  assert.equal(socket.getCipher().standardName, cipherSuites[0]);
  assert.equal(socket.alpnProtocol, "h2");
  assert.ok(
    await new Promise((resolve) => void socket.on("error", resolve).renegotiate({}, resolve)),
  );
});

both("invalid files keep the previous ones, and do not delay a revocation", async (t) => {
  const files = {
    certFile: file(MUTUAL.cert),
    keyFile: file(MUTUAL.key),
    trustedCaFile: file(ca.own.cert),
    crlFile: file(await ca.revoke()),
  };
  const rig = await TlsRig.open(t, files);
  const established = connect(rig, good);
  // Each handshake reads the files, so one that is under way could see a half-written file.
  assert.ok(await echoes(established));
  const served = async (): Promise<unknown> => {
    const socket = connect(rig, good);
    assert.ok((await echoes(socket)) && (await echoes(established)));
    return socket.getPeerCertificate().subject.CN;
  };
  writeFileSync(files.certFile, good.cert);
  writeFileSync(files.trustedCaFile, otherCa.own.cert + ca.own.cert.slice(0, 200));
  writeFileSync(files.crlFile, await intermediate.revoke(leaf));
  assert.equal(await served(), "server");
  assert.equal(await echoes(connect(rig, chained)), false);
  writeFileSync(files.keyFile, good.key);
  assert.equal(await served(), "good");
  assert.match(rig.metrics.expose(), /reload_failures_total\{endpoint="peer"\} 2/);
});

both("a CA that is commented out is no longer trusted, even if it was the only one", async (t) => {
  const trustedCaFile = file(ca.own.cert);
  const rig = await TlsRig.open(t, { ...MUTUAL, trustedCaFile });
  assert.ok(await echoes(connect(rig, good)));
  writeFileSync(trustedCaFile, ca.own.cert.replace(/^/gmu, "# "));
  assert.equal(await echoes(connect(rig, good)), false);
  await t.io?.flush();
  assert.match(rig.warnings.join(), /no certificate is trusted.*unknown authority/);
});

test("an unusable file is named with its flag and a remedy", async (t) => {
  const encrypted = createPrivateKey(MUTUAL.key).export({
    type: "pkcs8",
    format: "pem",
    cipher: "aes-128-cbc",
    passphrase: "secret",
  });
  const list = pemText({ label: "X509 CRL", der: await ca.revoke(good) });
  const cases = [
    ["crlFile", file(`${list} ${list}`), /incomplete/],
    ["crlFile", file(Buffer.concat([Buffer.from(list), await ca.revoke()])), /binary data/],
    ["crlFile", file(Buffer.concat([await ca.revoke(), await ca.revoke(good)])), /binary data/],
    ["certFile", path.join(dir, "missing"), /--peer-cert-file .*no such file/],
    ["certFile", good.keyFile, /no PEM certificate/],
    ["keyFile", good.certFile, /--peer-key-file .*no PEM private key/],
    ["keyFile", good.keyFile, /does not match/],
    ["keyFile", file(encrypted), /is encrypted/],
    ["trustedCaFile", file(""), /--peer-trusted-ca-file/],
    ["crlFile", file(""), /--peer-crl-file/],
    ["crlFile", file(Buffer.from(good.certificate.rawData)), /--peer-crl-file/],
    ["crlFile", file((await ca.revoke(good)).subarray(0, -1)), /--peer-crl-file/],
  ] as const;
  for (const [field, name, reason] of cases) {
    await assert.rejects(TlsRig.open(t, { ...MUTUAL, [field]: name }), (error) => {
      assert.ok(error instanceof TlsFileError);
      assert.match(error.message, reason);
      return error.message.includes(name) && error.remedy !== "";
    });
  }
});

both("stalled handshakes are evicted or time out, and established connections stay", async (t) => {
  const rig = await TlsRig.open(t, { ...MUTUAL, pendingMax: () => 3 });
  const closed: Promise<unknown>[] = [];
  for (const start of ["", "\u0016", "", "\u0016\u0003\u0001"]) {
    const socket = net.connect(rig.port, "127.0.0.1").on("error", () => {});
    socket.resume().write(start);
    closed.push(new Promise((resolve) => void socket.on("close", resolve)));
    await once(rig.events, "connection");
  }
  const client = connect(rig, good);
  assert.ok(await echoes(client));
  await Promise.all(closed.slice(0, 2));
  assert.match(rig.warnings.join(), /too many handshakes/);
  // The rig has no control of the clock of an I/O thread, so the main thread's later limit acts.
  await rig.advance(HANDSHAKE_TIMEOUT_MS + (t.io === undefined ? 0 : QUEUE_WAIT_MS_MAX));
  await Promise.all(closed);
  assert.match(rig.warnings.join(), /too many handshakes.*timed out/);
  assert.match(rig.limits.join(), /too many handshakes.*timed out/);
  assert.ok(await echoes(client));
});

both(
  "a change of a file is logged once, and holds everywhere after the file is lost",
  async (t) => {
    const crlFile = file(await ca.revoke());
    const rig = await TlsRig.open(t, { ...MUTUAL, crlFile });
    writeFileSync(crlFile, await ca.revoke(good));
    assert.ok(await echoes(connect(rig, chained)));
    rmSync(crlFile);
    for (let i = 0; i < 2; i++) assert.equal(await echoes(connect(rig, good)), false);
    await t.io?.flush();
    assert.equal(rig.warnings.filter((line) => line.startsWith("failed to reload")).length, 1);
  },
);

both("a valid CRL closes the connections that it lists, and an unusable one none", async (t) => {
  const crlFile = file(await ca.revoke());
  const rig = await TlsRig.open(t, { ...MUTUAL, crlFile });
  const revoked = connect(rig, good);
  const kept = connect(rig, chained);
  const poll = async (): Promise<void> => {
    await rig.advance(10_000);
    await t.io?.flush();
  };
  assert.ok(await echoes(revoked));
  assert.ok(await echoes(kept));
  const list = await ca.revoke(good);
  writeFileSync(crlFile, list.subarray(0, -1));
  await poll();
  assert.ok(await echoes(revoked), "the list is cut off");
  writeFileSync(crlFile, list);
  await poll();
  assert.equal(await echoes(revoked), false);
  assert.ok(await echoes(kept));
});

both("nobody gets in while the CRL is missing or cut off", async (t) => {
  const list = await ca.revoke(good);
  const crlFile = file(list);
  const rig = await TlsRig.open(t, { ...MUTUAL, crlFile });
  const lose = () => rmSync(crlFile);
  const cut = () => writeFileSync(crlFile, list.subarray(0, -1));
  for (const accidents of [[lose], [cut], [cut, lose], [lose, cut]]) {
    for (const accident of accidents) {
      accident();
      for (let i = 0; i < 2; i++) assert.equal(await echoes(connect(rig, chained)), false);
    }
    writeFileSync(crlFile, list);
    assert.ok(await echoes(connect(rig, chained)));
  }
});

both("a port that allows plaintext serves both, and only TLS has a session", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL, { allowsPlaintext: true });
  assert.ok(await echoes(net.connect(rig.port, "127.0.0.1")));
  assert.ok(await echoes(connect(rig, good)));
  assert.deepEqual(
    rig.accepted.map((socket) => socket.tls),
    [undefined, { commonName: null }],
  );
});

both("output that no longer counts as queued survives destroy", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL);
  const accepted = new Promise<ByteSocket>((resolve) => void (rig.serve = resolve));
  const received = connect(rig, good).toArray();
  const socket = await accepted;
  attach(socket, {});
  for (const text of ["a", "b", "c"]) socket.write(Buffer.from(text));
  while (socket.queuedBytes() > 0) await new Promise(setImmediate);
  socket.destroy();
  assert.equal((await received).join(""), "abc");
});

both("connections that are reset before they have a handler or a handshake all end", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL);
  const network = networkOf(t);
  const resetter = net.createServer((socket) => socket.resetAndDestroy());
  await once(resetter.listen(0, "127.0.0.1"), "listening");
  t.after(() => resetter.close());
  const { port } = resetter.address() as net.AddressInfo;
  const dialAndWait = (onClose: (error: unknown) => void): void => {
    const attachLate = async (socket: ByteSocket): Promise<void> => {
      await t.io?.flush();
      attach(socket, { onClose });
    };
    network.connect(
      { kind: "tcp", host: "127.0.0.1", port },
      (socket) => void attachLate(socket),
      onClose,
    );
  };
  const round = async (): Promise<void> => {
    const socket = net.connect(rig.port, "127.0.0.1", () => socket.resetAndDestroy());
    assert.ok((await rig.dial(port)) instanceof Error);
    await new Promise(dialAndWait);
  };
  await Promise.all(Array.from({ length: 20 }, round));
  const client = connect(rig, good);
  assert.ok(await echoes(client));
  client.destroy();
  while (t.io?.links.some(({ sockets }) => sockets.size > 0)) await t.io.flush();
  assert.doesNotMatch(rig.warnings.join(), /timed out/);
});

both("a forged record closes the connection", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL);
  const socket = net.connect(rig.port, "127.0.0.1");
  connect(rig, { ...good, socket }).on("error", () => {});
  const error = await new Promise((resolve) => {
    rig.serve = (accepted) => {
      attach(accepted, { onClose: resolve });
      socket.write(Buffer.concat([Buffer.of(23, 3, 3, 0, 32), Buffer.alloc(32)]));
    };
  });
  assert.match(String(error), /bad record mac/);
});

both("data survives backpressure and the reuse of written buffers", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL);
  const accepted = new Promise<ByteSocket>((resolve) => void (rig.serve = resolve));
  const writer = (await rig.dial(rig.port)) as ByteSocket;
  const reader = await accepted;
  const sent: Buffer[] = [];
  const received: Uint8Array[] = [];
  const closed = new Promise((onClose) =>
    attach(reader, { onData: (chunk) => void received.push(chunk.slice()), onClose }),
  );
  reader.pause();
  attach(writer, { onDrain: () => writer.end() });
  let reused = 0;
  for (let hasCapacity = true; hasCapacity;) {
    const bytes = randomBytes(1 + ((sent.length * 7919) % 90_000));
    sent.push(Buffer.from(bytes));
    hasCapacity = writer.write(bytes);
    if (writer.queuedBytes() === 0) reused += bytes.fill(0).length;
    if (hasCapacity && sent.length % 2 === 0) await new Promise(setImmediate);
    assert.ok(sent.length < 2000, "a paused reader must stop the writer");
  }
  assert.ok(reused > 0 && received.length === 0);
  reader.resume();
  assert.equal(await closed, null);
  assert.ok(Buffer.concat(received).equals(Buffer.concat(sent)));
});

both(
  "a rejected client that resets its connection does not crash the process",
  needs("sockets that keep their input after a reset"),
  async (t) => {
    const rig = await TlsRig.open(t, { ...MUTUAL, maxVersion: "TLS1.2" });
    for (let i = 0; i < 10; i++) {
      const raw = net.connect(rig.port, "127.0.0.1");
      let flights = 0;
      // The reset directly follows the certificate, so that the server's alert cannot be written.
      const socket = new Duplex({
        read: () => {},
        writev: (chunks, done) => {
          raw.write(Buffer.concat(chunks.map(({ chunk }) => chunk as Buffer)));
          if (++flights === 2) raw.resetAndDestroy();
          done();
        },
      });
      raw.on("data", (chunk) => socket.push(chunk));
      connect(rig, { ...stranger, socket });
      assert.match(await rig.nextWarning(), /unknown authority/);
      await rig.advance(60_000);
    }
    assert.ok(await echoes(connect(rig, good)));
  },
);

test("a network counts the writes and the successful handshakes of its clients", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL);
  assert.equal(await echoes(connect(rig, stranger)), false);
  const client = connect(rig, good);
  assert.ok(await echoes(client));
  assert.ok(await echoes(client));
  assert.equal(rig.traffic!.handshakes, 1);
  assert.equal(rig.traffic!.writes, 2);
});
