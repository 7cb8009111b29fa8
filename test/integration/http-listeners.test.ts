import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { withTempDir } from "./program.ts";
import { freePorts, ServerProcess } from "./server-process.ts";

/** Without `fetch`, which does not let us choose the header `host`. */
async function get(
  port: number,
  path: string,
  headers: http.OutgoingHttpHeaders = {},
): Promise<http.IncomingMessage> {
  const request = http.get({ host: "127.0.0.1", port, path, headers, agent: false });
  const [response] = (await once(request, "response")) as [http.IncomingMessage];
  return response.resume();
}

test("gRPC, HTTP and metrics each on a port of their own, for the hosts and origins named", () =>
  withTempDir(async (dir) => {
    const [grpc, plain, metrics] = (await freePorts(3)) as [number, number, number];
    const server = await ServerProcess.start(dir, grpc, [
      `--listen-client-http-urls=http://127.0.0.1:${plain}`,
      `--listen-metrics-urls=http://127.0.0.1:${metrics}`,
      "--host-whitelist=127.0.0.1",
      "--cors=http://a.example",
    ]);
    const client = new Client({ endpoints: [server.endpoint] });
    const statusOf = async (...args: Parameters<typeof get>) => (await get(...args)).statusCode;
    const allowed = async (origin: string) =>
      (await get(plain, "/version", { origin })).headers["access-control-allow-origin"];
    try {
      await client.kv.put("key", "value");
      await assert.rejects(get(grpc, "/version"));
      assert.equal(await statusOf(plain, "/version"), 200);
      assert.equal(await statusOf(plain, "/version", { host: "b.example" }), 421);
      assert.equal(await allowed("http://a.example"), "http://a.example");
      assert.equal(await allowed("http://b.example"), undefined);
      // The probes of Kubernetes come by any name.
      for (const path of ["/metrics", "/health", "/livez", "/readyz"]) {
        assert.equal(await statusOf(metrics, path, { host: "b.example" }), 200, path);
      }
      assert.equal(await statusOf(metrics, "/version"), 404);
    } finally {
      client.close();
      await server.end("SIGKILL");
    }
  }));

test("the peer port tells an etcd that joins the members, the versions, and of no downgrade", () =>
  withTempDir(async (dir) => {
    const [grpc, peer, other] = (await freePorts(3)) as [number, number, number];
    const url = `http://127.0.0.1:${peer}`;
    const server = await ServerProcess.start(dir, grpc, [`--listen-peer-urls=${url}`]);
    const textOf = async (path: string) => (await fetch(url + path)).text();
    const client = new Client({ endpoints: [server.endpoint] });
    try {
      // A member that is alone keeps the port closed.
      await client.cluster.memberAdd([`http://127.0.0.1:${other}`], { isLearner: true });
      assert.match(await textOf("/members"), /^\[\{"id":\d+,"peerURLs":/);
      assert.match(await textOf("/version"), /^\{"etcdserver":"3\.7\.5","etcdcluster":/);
      assert.equal(await textOf("/downgrade/enabled"), "false");
      const { headers } = await fetch(`${url}/downgrade/enabled`);
      const { header } = await client.maintenance.status();
      assert.equal(headers.get("x-etcd-cluster-id"), header.clusterId.toString(16));
      assert.equal((await fetch(`${url}/downgrade/enabled`, { method: "POST" })).status, 405);
      assert.equal((await fetch(`${url}/version`, { method: "POST" })).status, 405);
      assert.equal((await fetch(`${url}/leases`)).status, 405);
    } finally {
      client.close();
      await server.end("SIGKILL");
    }
  }));
