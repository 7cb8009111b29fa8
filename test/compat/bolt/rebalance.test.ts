import assert from "node:assert/strict";
import path from "node:path";
import { test } from "node:test";
import { Client } from "../../../src/client/index.ts";
import { withTempDir } from "../../integration/program.ts";
import { type ServerProgram, startServer } from "../ctl/servers.ts";
import { needOracle } from "../oracles/oracles.ts";
import { SKEIN, skeinutl } from "../utl/tools.ts";

/** Two of these values fill a leaf, and 123 leaves a branch: the puts need one leaf more. */
const VALUE = "v".repeat(1500);
const PUTS = 2 * 124;

async function withClient(
  program: ServerProgram,
  dataDir: string,
  use: (client: Client) => Promise<void>,
): Promise<void> {
  const server = await startServer(program, [], dataDir);
  const client = new Client({ endpoints: [server.endpoint], timeoutMs: 20_000 });
  try {
    await use(client);
  } finally {
    client.close();
    await server.stop();
  }
}

// bbolt's check accepts a branch with one child, but a deletion below it makes bbolt panic.
for (const writer of ["skein", "skeinutl defrag"]) {
  test(`etcd compacts the leaf that began a new branch in a file of ${writer}`, async (t) => {
    const command = needOracle(t, "etcd", "3.7");
    if (command === undefined) return;
    await withTempDir(async (dir) => {
      const dataDir = path.join(dir, "data");
      await withClient(SKEIN, dataDir, async ({ kv }) => {
        // The last put replaces the one before it, in the same leaf.
        for (let n = 1; n <= PUTS; n++) await kv.put(`key ${Math.min(n, PUTS - 1)}`, VALUE);
      });
      if (writer !== "skein") {
        assert.equal((await skeinutl()(["defrag", "--data-dir", dataDir])).exitCode, 0);
      }
      await withClient({ label: "etcd", command, prefix: [] }, dataDir, async ({ kv }) => {
        await kv.compact(PUTS + 1, { physical: true });
        const { count } = await kv.range("key", { rangeEnd: "kez", countOnly: true });
        assert.equal(count, PUTS - 1);
      });
    });
  });
}
