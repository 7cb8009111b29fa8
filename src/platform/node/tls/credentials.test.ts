import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempDisposableSync, readFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { test } from "node:test";
import tls from "node:tls";
import { connectVerified } from "../../../client/tls.ts";
import type { TlsEndpointOptions } from "../../tls.ts";
import { TestAuthority } from "../testing/authority.ts";
import { Credentials } from "./credentials.ts";

for (const [platform, trustsPublic] of [
  ["darwin", true],
  ["win32", true],
  ["linux", false],
] as const) {
  const verb = trustsPublic ? "supplements" : "replaces";
  test(`on ${platform}, a company's CA in the system's store ${verb} the public CAs`, async (t) => {
    using dir = mkdtempDisposableSync(`${tmpdir()}/skein-roots-`);
    const company = await TestAuthority.create(dir.path, "company");
    const publicCa = await TestAuthority.create(dir.path, "public");
    const { certFile, keyFile } = await publicCa.issue("server");
    const server = tls.createServer({ cert: readFileSync(certFile), key: readFileSync(keyFile) });
    t.after(() => void server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { port } = server.address() as AddressInfo;
    const stores = { system: [company], bundled: [publicCa], default: [publicCa], extra: [] };
    t.mock.method(tls, "getCACertificates", (store: keyof typeof stores) =>
      stores[store].map(({ own }) => readFileSync(own.certFile, "utf8")),
    );
    const socket = connectVerified({ kind: "tcp", host: "127.0.0.1", port }, {}, "h2");
    t.after(() => void socket.destroy());
    const asked = t.mock.property(process, "platform", platform);
    await once(
      socket.on("error", () => {}),
      "secureConnect",
    );
    const { roots } = new Credentials({} as TlsEndpointOptions);
    asked.mock.restore();

    assert.equal(!socket.destroyed, trustsPublic, "the client");
    const names = roots.map(({ commonName }) => commonName);
    assert.deepEqual(names, trustsPublic ? ["company", "public"] : ["company"], "a member");
  });
}
