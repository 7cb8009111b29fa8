// The side of a listener. dial.test.ts has the other side.
import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { test } from "node:test";
import tls from "node:tls";
import { needs } from "../../base/testing/needs.ts";
import { certificate, extension } from "../testing/certificates.ts";
import { COSTLY_CHAINS, LOOPBACK, presenting } from "../testing/costly.ts";
import { record } from "../testing/raw-tls.ts";
import { missingHandleMembers } from "./handle.ts";
import { HANDSHAKE_BYTES_MAX, meterHandshake } from "./metered-input.ts";

const secureContext = tls.createSecureContext(presenting([LOOPBACK]));

/** The first data of a client, or why its handshake was refused. */
async function outcomeOf(client: Buffer | tls.SecureContextOptions): Promise<string> {
  await using server = net.createServer();
  await once(server.listen(0, "127.0.0.1"), "listening");
  const address = { host: "127.0.0.1", port: (server.address() as net.AddressInfo).port };
  const isRaw = Buffer.isBuffer(client);
  const socket = isRaw
    ? net.connect(address)
    : tls.connect({ ...address, ...client, rejectUnauthorized: false });
  socket
    .on("error", () => {})
    .resume()
    .write(isRaw ? client : "data");
  const [raw] = (await once(server, "connection")) as [net.Socket];
  const [hello] = (await once(raw, "data")) as [Buffer];
  raw.pause().unshift(hello);
  const stream = new tls.TLSSocket(raw, { isServer: true, secureContext, requestCert: true });
  meterHandshake(stream, {
    remote: "client",
    hello,
    takeTurn: setImmediate,
    fail: (error) => stream.destroy(error),
  });
  const outcome = await once(stream, "data").then(String, String);
  const listeners = stream.destroyed ? 0 : stream.listenerCount("keylog");
  stream.destroy();
  assert.equal(listeners, 0, "an established connection does not keep the filter");
  return outcome;
}

for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
  test(
    `${maxVersion}: a client's certificates must be cheap and fit into 16 KiB`,
    needs("descriptors for sockets"),
    async () => {
      const present = (...chain: Buffer[]) => outcomeOf({ ...presenting(chain), maxVersion });
      const padded = (bytes: number) =>
        certificate({ extensions: [extension("unknown", Buffer.alloc(bytes))] });
      assert.equal(await present(padded(13_000)), "data");
      assert.match(await present(padded(16_000)), /larger than 16384 bytes \(the remote/u);
      assert.match(
        await present(...COSTLY_CHAINS[0]![1]),
        /client certificate: x509: invalid CRL/u,
      );
    },
  );
}

test("the first bytes are counted and filtered too, and may have no certificates", async () => {
  assert.match(await outcomeOf(record(Buffer.alloc(HANDSHAKE_BYTES_MAX.client - 5))), /larger/u);
  assert.match(await outcomeOf(record(Buffer.of(25, 0, 0, 0))), /certificate: unexpected message/u);
  assert.match(
    await outcomeOf(record(Buffer.of(11, 0, 0, 3, 0, 0, 0))),
    /tls: unexpected message/u,
  );
});

test("a socket without a handle lacks every private member", () => {
  const missing = missingHandleMembers(new net.Socket() as tls.TLSSocket);
  const members = ["fd", "_parent", "readStart", "readStop", "receive", "enableKeylogCallback"];
  assert.deepEqual(
    missing,
    members.map((member) => `_handle.${member}`),
  );
});
