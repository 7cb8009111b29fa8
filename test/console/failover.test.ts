import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders } from "node:http2";
import { test } from "node:test";
import { testCluster } from "../../src/embed/testing.ts";
import { eventually } from "../until.ts";
import { startConsole } from "./skeinctl.ts";

/** A gRPC message that has only a header, with the cluster id 7. */
const FOREIGN_RESPONSE = Buffer.from([0, 0, 0, 0, 4, 0x0a, 2, 0x08, 7]);

/** Stands for another cluster at `url`, and records the headers of the calls that it gets. */
async function foreignCluster(url: URL) {
  const calls: IncomingHttpHeaders[] = [];
  const server = createServer((request, response) => {
    calls.push(request.headers);
    response.writeHead(200, { "content-type": "application/grpc" });
    response.addTrailers({ "grpc-status": "0" });
    response.end(FOREIGN_RESPONSE);
  });
  await once(server.listen(Number(url.port), url.hostname), "listening");
  return { calls, [Symbol.dispose]: () => void server.close() };
}

test("skeinctl console fails over to a member, and sends no token to another cluster", async () => {
  await using cluster = await testCluster({ size: 3, flags: { "bcrypt-cost": 4 } });
  const { auth } = cluster.client;
  await auth.userAdd("root", "hunter2");
  await auth.userGrantRole("root", "root");
  await auth.enable();
  const [given, replaced, survivor] = cluster.endpoints.map((each) => new URL(each));
  await using running = await startConsole(`--endpoints=${given!.origin}`, "--user=root:hunter2");
  const status = async (endpoint?: URL): Promise<string> => {
    const headers = endpoint ? { "Grpc-Metadata-Endpoint": endpoint.host } : {};
    const url = `${running.base}/v3/maintenance/status`;
    const reply = await fetch(url, { method: "POST", headers });
    const { header, message } = (await reply.json()) as Record<string, { member_id: string }>;
    return header?.member_id ?? JSON.stringify(message);
  };
  const givenId = await status();
  const survivorId = await eventually(async () => {
    const id = await status(survivor);
    assert.match(id, /^\d+$/);
    assert.notEqual(id, givenId);
    return id;
  });

  await cluster.members[1]!.stop();
  using foreign = await foreignCluster(replaced!);
  await eventually(() => assert.ok(foreign.calls.length > 0));
  assert.match(await status(replaced), /cannot reach/);
  await cluster.members[0]!.stop();
  await eventually(async () => assert.equal(await status(), survivorId));
  await cluster.members[2]!.stop();
  await eventually(async () => assert.match(await status(), /cannot reach/));
  for (const headers of foreign.calls) {
    assert.equal(headers[":path"], "/etcdserverpb.Maintenance/Status");
    assert.equal(headers["token"], undefined);
  }
});
