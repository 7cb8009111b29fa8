// Every function that dials with TLS refuses every costly chain. test/nodes/dialing-programs.ts
// does the same with the programs that call them.
import assert from "node:assert/strict";
import { test } from "node:test";
import tls from "node:tls";
import { Client, type TlsOptions } from "../../../src/client/index.ts";
import { type Scope, TlsRig } from "../../../src/platform/node/testing/tls-rig.ts";
import { S3Target } from "../../../src/programs/backup/s3-target.ts";
import { sendHttp } from "../../../src/programs/common/http-client.ts";
import { COSTLY_CHAINS, echoServer, presenting } from "../../../src/x509/testing/costly.ts";

const UNVERIFIED = { insecureSkipVerify: true };
const AWS_KEYS = { AWS_ACCESS_KEY_ID: "id", AWS_SECRET_ACCESS_KEY: "secret" };

async function useClient(url: URL, options: TlsOptions): Promise<unknown> {
  using client = new Client({ endpoints: [url.origin], tls: options });
  return await new Promise((resolve) => {
    client.on("disconnected", ({ reason }) => resolve(reason));
    client.kv.range("a").catch(resolve);
  });
}

/** Each resolves or rejects with its error. */
const DIALERS: Readonly<Record<string, (url: URL, scope: Scope) => Promise<unknown>>> = {
  "a member": async (url, scope) => (await TlsRig.open(scope, {})).dial(Number(url.port)),
  "the client library": (url) => useClient(url, {}),
  "the client library without verification": (url) => useClient(url, UNVERIFIED),
  "an HTTPS request": (url) => sendHttp(url, {}),
  "an HTTPS request without verification": (url) => sendHttp(url, { tls: UNVERIFIED }),
  "a backup to S3": async (url) => {
    const env = { ...AWS_KEYS, AWS_ENDPOINT_URL: url.origin };
    return (await S3Target.open("s3://bucket", { env })).get("a");
  },
};

for (const [name, dial] of Object.entries(DIALERS)) {
  test(`${name} refuses costly certificates before OpenSSL examines them`, async (t) => {
    const attempts = (["TLSv1.2", "TLSv1.3"] as const).flatMap((maxVersion) =>
      COSTLY_CHAINS.map(async ([reason, chain]) => {
        const { port } = await echoServer({ ...presenting(chain), maxVersion });
        const error = String(await dial(new URL(`https://127.0.0.1:${port}`), t).catch(String));
        // Only the filter says "server certificate".
        assert.match(error, /failed to parse server certificate/u);
        assert.match(error, reason);
      }),
    );
    await Promise.all(attempts);
  });
}

test("without a private member of Node, an endpoint does not open, and says why", async (t) => {
  const socket = new tls.TLSSocket(undefined as never);
  const handles = Object.getPrototypeOf(Reflect.get(socket, "_handle")) as object;
  socket.destroy();
  const members = ["receive", "enableKeylogCallback", "readStart", "readStop", "_releaseControl"];
  for (const member of members) {
    const owner = member in handles ? handles : tls.TLSSocket.prototype;
    const real: unknown = Reflect.get(owner, member);
    Reflect.set(owner, member, undefined);
    const opened = TlsRig.open(t, {}).finally(() => Reflect.set(owner, member, real));
    await assert.rejects(opened, { message: new RegExp(`${member}$`, "u"), remedy: /Node 26/u });
  }
});
