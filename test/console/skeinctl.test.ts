import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { fc } from "../../src/base/testing/fast-check.ts";
import { testCluster } from "../../src/embed/testing.ts";
import { summarizeRequest } from "../../src/rpc/audit/summaries.ts";
import { METHODS } from "../../src/rpc/methods.ts";
import { startConsole } from "./skeinctl.ts";

const KEY = { key: btoa("k") };
const READ_ONLY = /^403 .*read-only/;

/** Returns "STATUS BODY". Unlike `fetch`, it sends the path and all headers as they are given. */
async function post(url: string, body: object | string = {}, headers = {}): Promise<string> {
  const { origin } = new URL(url);
  const sent = request(origin, { path: url.slice(origin.length), method: "POST", headers });
  sent.end(typeof body === "string" ? body : JSON.stringify(body));
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  assert.equal(response.headers["set-cookie"], undefined);
  assert.equal(response.headers["access-control-allow-origin"], undefined);
  return `${response.statusCode} ${await text(response)}`;
}

async function onlyWithTheSecret(base: string): Promise<void> {
  const { origin, port } = new URL(base);
  const paths = ["/", "/metrics", "/v3/kv/range", "/console/", "/console/server", "/console/login"];
  const foreign = [
    ...["null", "http://127.0.0.1:1", "https://evil.example"].map((each) => ({ origin: each })),
    { host: `evil.example:${port}` },
  ];
  for (const path of paths) {
    for (const wrong of [origin, base.slice(0, -1), `${base.slice(0, -1)}x`, `${base}0`]) {
      assert.match(await post(wrong + path, KEY), /^403 Open the address/);
    }
    for (const headers of foreign) assert.match(await post(base + path, KEY, headers), /^403/);
  }
  assert.match(await post(`${base}/v3/kv/range`, KEY, { origin }), /^200/);
}

/** The audit log has its own table of the methods that write. */
async function noMethodWrites(base: string): Promise<void> {
  const writes = METHODS.filter((each) => summarizeRequest(each, new Uint8Array(), 0, 0).isWrite);
  const paths = writes.flatMap((method) => method.paths);
  assert.ok(paths.length > 30);
  for (const path of [...paths, "/v3/lease/keepalive", "/v3/maintenance/alarm"]) {
    assert.match(await post(base + path), READ_ONLY, path);
  }
}

async function noTransactionWrites(base: string): Promise<void> {
  const { txn } = fc.letrec<{ txn: object; op: object }>((tie) => ({
    txn: fc.record({
      success: fc.array(tie("op"), { maxLength: 2 }),
      failure: fc.array(tie("op"), { maxLength: 2 }),
    }),
    op: fc.oneof(
      { maxDepth: 4 },
      { weight: 4, arbitrary: fc.constant({ request_range: KEY }) },
      { weight: 4, arbitrary: fc.record({ request_txn: tie("txn") }) },
      { weight: 1, arbitrary: fc.constantFrom({ requestPut: KEY }, { request_delete_range: KEY }) },
    ),
  }));
  await fc.assert(
    fc.property(txn, async (each) => {
      const expected = /Put|delete/.test(JSON.stringify(each)) ? READ_ONLY : /^200/;
      assert.match(await post(`${base}/v3/kv/txn`, each), expected);
    }),
  );
  const long = {
    compare: Array.from({ length: 20_000 }, () => ({})),
    success: [{ requestPut: KEY }],
  };
  assert.match(await post(`${base}/v3/kv/txn`, long), /too many operations/, "it is not decoded");
  // Whichever of two alternatives counts, the caller checks that nothing was written.
  await post(`${base}/v3/kv/txn`, { success: [{ request_put: KEY, request_range: KEY }] });
  await post(`${base}/v3/kv/txn`, `{"success":[{"request_put":{"key":"aw=="}}],"success":[]}`);
}

test("skeinctl console --read-only, as root", async (t) => {
  await using cluster = await testCluster({ size: 1, flags: { "bcrypt-cost": 4 } });
  const { auth } = cluster.client;
  await auth.userAdd("root", "hunter2");
  await auth.userGrantRole("root", "root");
  await auth.enable();
  const flags = [`--endpoints=${cluster.endpoints[0]}`, "--user=root:hunter2", "--read-only"];
  await using running = await startConsole(...flags);
  const { base, program } = running;
  await t.test("serves only its own page with the secret", () => onlyWithTheSecret(base));
  await t.test("refuses every method that writes", () => noMethodWrites(base));
  await t.test("refuses a write at any depth of a transaction", () => noTransactionWrites(base));
  assert.match(await post(`${base}/v3/kv/range`, KEY), /"revision":"1"/);
  await t.test("keeps the password and the token to itself", async () => {
    assert.equal(await post(`${base}/console/login`), "200 {}");
    assert.doesNotMatch(await post(`${base}/console/server`), /hunter2/);
    if (process.platform !== "linux") return;
    assert.doesNotMatch(readFileSync(`/proc/${program.child.pid}/cmdline`, "utf8"), /hunter2/);
  });
});
