import assert from "node:assert/strict";
import { Resolver } from "node:dns/promises";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import type { Harness } from "./harness.ts";

/** CoreDNS serves A and SRV records from the store, and follows changes after a leader kill. */
export async function coredns(harness: Harness): Promise<void> {
  const urls = (await harness.startCluster()).map((endpoint) => `http://${endpoint}`);
  // `freePorts` reserves a port by binding it for UDP, which CoreDNS needs.
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address() as AddressInfo;
  await once(probe.close(), "close");
  harness.write(
    "Corefile",
    `skein.test:${port} {\nbind 127.0.0.1\nerrors\netcd {\nendpoint ${urls.join(" ")}\n}\n}\n`,
  );
  harness.start("coredns", ["coredns", "-conf", "Corefile"]);
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${port}`]);
  const { kv, lease } = harness.client;
  const key = (name: string): string => `/skydns/test/skein/web/${name}`;
  const record = (host: string): string => JSON.stringify({ host, port: 8080 });
  // Only failed queries are retried: the first answer must already be current.
  const addresses = async (): Promise<string[]> =>
    (await harness.until("a DNS answer", () => resolver.resolve4("web.skein.test"))).sort();

  const { id } = await lease.grant(3600);
  await kv.put(key("a"), record("10.0.0.1"));
  await kv.put(key("b"), record("10.0.0.2"), { lease: id });
  assert.deepEqual(await addresses(), ["10.0.0.1", "10.0.0.2"]);

  await harness.killLeader();
  assert.deepEqual(await addresses(), ["10.0.0.1", "10.0.0.2"]);
  await kv.put(key("a"), record("10.0.0.3"));
  await lease.revoke(id);
  assert.deepEqual(await addresses(), ["10.0.0.3"]);
  assert.equal((await resolver.resolveSrv("web.skein.test"))[0]?.port, 8080);
  await assert.rejects(resolver.resolve4("b.web.skein.test"), { code: "ENOTFOUND" });
}
