// A certificate that would keep OpenSSL busy is refused first, however the client encodes it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import net from "node:net";
import { tmpdir } from "node:os";
import path from "node:path";
import { after, test } from "node:test";
import tls from "node:tls";
import { TestAuthority } from "../../../src/platform/node/testing/authority.ts";
import { TlsRig } from "../../../src/platform/node/testing/tls-rig.ts";
import { CertificateFilter } from "../../../src/x509/handshake/certificate-filter.ts";
import { checkCost } from "../../../src/x509/cost.ts";
import { Tag } from "../../../src/x509/der.ts";
import { pemText } from "../../../src/x509/pem.ts";
import { element, field, integer, oid, sequence } from "../../../src/x509/testing/asn1.ts";
import { KEYS } from "../../compat/readers/keys.ts";
import { RawTlsClient, record, withLength } from "../../../src/x509/testing/raw-tls.ts";

const dir = mkdtempSync(path.join(tmpdir(), "skein-tls-"));
after(() => rmSync(dir, { recursive: true }));
const ca = await TestAuthority.create(dir);
const good = await ca.issue("good");
const MUTUAL = { ...good, trustedCaFile: ca.own.certFile };
/** Only the filter says "client certificate". */
const REFUSED = /failed to parse client certificate: x509: invalid CRL distribution point/u;

const points = (name: Buffer | string): Buffer =>
  element(Tag.octetString, sequence(sequence(name)));
const FULL = points(field(0, field(0)));
const RELATIVE = points(field(0, field(1)));

/** A certificate with one extension for distribution points for each of `values`. */
function certificate(values: Buffer[], version = 3, keyInfo = KEYS[0]!.keyInfo): Buffer {
  const algorithm = sequence(oid("1.3.101.112"));
  const time = element(Tag.utcTime, "200101000000Z");
  const head = [version > 1 && field(0, integer(version - 1)), integer(1), algorithm];
  const extensions = sequence(...values.map((value) => sequence(oid("2.5.29.31"), value)));
  const signed = sequence(
    ...head,
    sequence(),
    sequence(time, time),
    sequence(),
    keyInfo,
    field(3, extensions),
  );
  return sequence(signed, algorithm, element(Tag.bitString, "\0a"));
}

const message = (der: Buffer, type = 11): Buffer =>
  withLength(3, withLength(3, withLength(3, der)), type);

// OpenSSL copies the issuer's name for each CRL distribution point with a relative name, before any
// check of ours. One untrusted certificate can thus cost seconds of CPU and 200 MB.
test("no encoding hides a relative name or a slow curve", () => {
  checkCost([certificate([FULL])]);
  const odd = KEYS.find(
    ({ privateKey }) => privateKey.asymmetricKeyDetails!.namedCurve === "secp256k1",
  )!;
  const berNames = [
    "\xbf\0\x02\xa1\0",
    "\xa0\x03\xbf\x01\0",
    "\xa0\x80\xa1\0\0\0",
    "\xa0\x81\x02\xa1\0",
  ];
  for (const der of [
    certificate([RELATIVE], 1),
    certificate([FULL, RELATIVE]),
    certificate([element(Tag.octetString + 0x20, RELATIVE)]),
    certificate([FULL], 3, odd.keyInfo),
    ...berNames.map((name) => certificate([points(name)])),
  ]) {
    assert.throws(() => checkCost([der]), /x509: /u);
  }
});

test("the filter reads records of any size, and refuses those that it cannot read", () => {
  const push = (bytes: Buffer, filter = new CertificateFilter("client")): void =>
    bytes.forEach((byte) => filter.push(Buffer.of(byte)));
  const tiny = Array.from(message(certificate([RELATIVE])), (byte) => record(Buffer.of(byte)));
  assert.throws(() => push(Buffer.concat(tiny)), /distribution point/u);
  const compressed = message(certificate([]), 25);
  assert.throws(() => push(record(compressed)), /unexpected message/u);
  assert.throws(() => push(record(compressed, 23)), /unexpected record/u);
  for (const type of [22, 23]) {
    const filter = new CertificateFilter("client");
    filter.setSecret("TLS_AES_128_GCM_SHA256", Buffer.alloc(32));
    assert.throws(() => push(record(message(certificate([])), type), filter), /authenticate/u);
  }
});

for (const options of [
  { maxVersion: "TLSv1.2" },
  { ciphers: "TLS_AES_128_GCM_SHA256" },
  { ciphers: "TLS_AES_256_GCM_SHA384" },
  { ciphers: "TLS_CHACHA20_POLY1305_SHA256" },
  // The server lacks the first group, so it asks for a second hello.
  { ecdhCurve: "ffdhe4096:X25519" },
] as const) {
  test(`a listener filters certificates with ${JSON.stringify(options)}`, async (t) => {
    const rig = await TlsRig.open(t, MUTUAL);
    const present = (value: Buffer): tls.TLSSocket => {
      const cert = good.cert + pemText({ label: "CERTIFICATE", der: certificate([value]) });
      const socket = tls.connect(rig.port, "127.0.0.1", {
        ...options,
        cert,
        key: good.key,
        ca: ca.own.cert,
      });
      socket.setMaxSendFragment(512);
      return socket.on("error", () => {}).end("ping");
    };
    await once(present(FULL), "data");
    present(RELATIVE);
    assert.match(await rig.nextWarning(), REFUSED);
  });
}

test("no certificate may come with the hello", async (t) => {
  for (const [value, reason] of [
    [RELATIVE, REFUSED],
    [FULL, /tls: unexpected message/u],
  ] as const) {
    const rig = await TlsRig.open(t, MUTUAL);
    const bytes = record(Buffer.concat([message(Buffer.of(), 1), message(certificate([value]))]));
    net
      .connect(rig.port, "127.0.0.1")
      .on("error", () => {})
      .resume()
      .write(bytes);
    assert.match(await rig.nextWarning(), reason);
  }
});

// After a hello that announces early data, OpenSSL skips the records that it cannot decrypt. If the
// filter read such a record, it would accept a decoy and miss the real Certificate message.
test("no record makes the filter read other certificates than OpenSSL does", async (t) => {
  const rig = await TlsRig.open(t, MUTUAL);
  const plaintextOf = (der: Buffer): Buffer => {
    const entry = Buffer.concat([withLength(3, der), Buffer.of(0, 0)]);
    return Buffer.concat([withLength(3, withLength(3, entry, 0), 11), Buffer.of(22, 0, 0)]);
  };
  const outcome = async (records: (client: RawTlsClient) => Buffer[]): Promise<string> => {
    const client = await RawTlsClient.connect(rig.port);
    client.socket.end(Buffer.concat(records(client)));
    await new Promise((resolve) => client.socket.on("close", resolve));
    // The log suppresses a warning that is repeated sooner.
    await rig.advance(10_000);
    return rig.warnings.splice(0).join();
  };
  // OpenSSL's error for a certificate with a trailing byte proves that it was parsed.
  const marked = (value: Buffer) =>
    plaintextOf(Buffer.concat([certificate([value]), Buffer.of(0)]));
  const parsed = /cert length mismatch/u;
  assert.match(await outcome((client) => [client.seal(0, marked(FULL))]), parsed);
  const decoy = plaintextOf(certificate([FULL]));
  const contents = [[], [0], [1], [22], [23], [1, 20], [1, 23], [1, 90], [1, 90, 21]];
  for (const content of contents.map((bytes) => Buffer.from(bytes))) {
    for (const type of ["sealed", 20, 21, 22, 23, 24] as const) {
      for (const decoyAt of [0, 1]) {
        const warning = await outcome((client) => [
          type === "sealed" ? client.seal(0, content) : record(content, type),
          client.seal(decoyAt, decoy),
          client.seal(1 - decoyAt, marked(RELATIVE)),
        ]);
        assert.doesNotMatch(warning, parsed, `record ${type} with [${content.join()}]`);
      }
    }
  }
});
