import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Client } from "../../src/client/index.ts";
import { withTempDir } from "./program.ts";
import { freePort, ServerProcess } from "./server-process.ts";

function withServer(
  flag: string,
  use: (client: Client, server: ServerProcess) => Promise<void>,
): Promise<void> {
  return withTempDir(async (dir) => {
    const server = await ServerProcess.start(dir, await freePort(), [flag, "--io-threads=0"]);
    const client = new Client({ endpoints: [server.endpoint], maxSendBytes: 2 ** 26 });
    try {
      await use(client, server);
    } finally {
      client.close();
      await server.end("SIGKILL");
    }
  });
}

test("the example of docs/guides/tuning.md serves 32 concurrent puts of 1.4 MB", async () => {
  const page = readFileSync(new URL("../../docs/guides/tuning.md", import.meta.url), "utf8");
  await withServer(/^skein (--memory-limit\S+)/m.exec(page)![1]!, async (client, server) => {
    const metrics = await (await fetch(`http://${server.endpoint}/metrics`)).text();
    for (const line of page.match(/^skein_memory.*\n/gm)!) assert.ok(metrics.includes(line), line);
    const value = new Uint8Array(1_400_000);
    await Promise.all(Array.from({ length: 32 }, (_, i) => client.kv.put(`key${i}`, value)));
  });
});

test("a put of the allowed size succeeds even if it exceeds the connection's share", async () => {
  await withServer(`--max-request-bytes=${2 ** 26}`, async (client) => {
    const { header } = await client.kv.put("large", new Uint8Array(40_000_000));
    assert.equal(header.revision, 2);
  });
});
