import assert from "node:assert/strict";
import { test } from "node:test";
import { httpUrl, memberConfig } from "../../src/replica/config.ts";
import { startMember } from "../../src/member/member.ts";
import { nodePlatform } from "../../src/platform/node/platform.ts";
import { NodeResolver } from "../../src/platform/node/resolver.ts";
import { SILENT } from "../sim/sim-member.ts";
import { DnsServer } from "./dns-server.ts";
import { withTempDir } from "./program.ts";
import { freePorts } from "./server-process.ts";

test("members that DNS names begin one cluster", async () => {
  await withTempDir(async (dir) => {
    const ports = await freePorts(3);
    const dns = await DnsServer.start({
      services: { "_etcd-server._tcp.example.test": ports.map((port) => ["localhost", port]) },
    });
    const platforms = ports.map(() => nodePlatform(SILENT));
    try {
      const starting = ports.map((port, at) => {
        const peerUrl = httpUrl("localhost", port);
        const config = memberConfig({
          name: `m${at}`,
          dataDir: `${dir}/${at}`,
          discoverySrv: "example.test",
          initialCluster: [],
          initialAdvertisePeerUrls: [peerUrl],
          listenPeerUrls: [httpUrl("127.0.0.1", port)],
          listenClientUrls: [httpUrl("127.0.0.1", 0)],
        });
        const resolver = new NodeResolver([dns.address]);
        return startMember(config, { ...platforms[at]!, resolver });
      });
      const members = await Promise.all(starting);
      const clusters = new Set(members.map((member) => member.status().clusterId));
      assert.equal(clusters.size, 1);
      await Promise.all(members.map((member) => member.close()));
    } finally {
      for (const platform of platforms) platform.close();
      dns.close();
    }
  });
});

test("the resolver says what Go's would of names that nobody knows", async () => {
  const dns = await DnsServer.start({ broken: ["b.test"] });
  try {
    const resolver = new NodeResolver([dns.address]);
    const failure = (name: string): Promise<string> =>
      new Promise((resolve) => {
        resolver.lookupServices(name, (found) => {
          resolve(found instanceof Error ? found.message : "found");
        });
      });
    assert.equal(await failure("a.test"), `lookup a.test on ${dns.address}: no such host`);
    assert.equal(await failure("b.test"), `lookup b.test on ${dns.address}: server misbehaving`);
  } finally {
    dns.close();
  }
});
