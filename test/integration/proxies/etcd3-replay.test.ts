// npm's `etcd3` resumes a watcher after the header of its last response, and accepts only 4 MiB.

import assert from "node:assert/strict";
import { once } from "node:events";
import net, { type AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { Etcd3 } from "etcd3";
import type { Client } from "../../../src/client/index.ts";
import { until } from "../../until.ts";
import { proxied } from "./rig.ts";

/** Forwards to `endpoint`. Each of `quotas` cuts one connection after so many response bytes. */
async function unreliableRelay(
  t: TestContext,
  endpoint: string,
  quotas: number[],
): Promise<string> {
  const { hostname, port } = new URL(`http://${endpoint}`);
  const relay = net.createServer((client) => {
    const server = net.connect(Number(port), hostname);
    let leftBytes = quotas[0] ?? Infinity;
    client.pipe(server);
    client.on("error", () => {}).on("close", () => server.destroy());
    server.on("error", () => {}).on("close", () => client.end());
    server.on("data", (bytes: Buffer) => {
      client.write(bytes.subarray(0, leftBytes));
      leftBytes -= bytes.length;
      if (leftBytes > 0) return;
      quotas.shift();
      server.destroy();
    });
  });
  t.after(() => relay.close());
  await once(relay.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${(relay.address() as AddressInfo).port}`;
}

/** Returns the revisions of the puts, in order. */
async function putMany(
  client: Client,
  key: string,
  count: number,
  bytes: number,
): Promise<number[]> {
  const puts = Array.from({ length: count }, () => client.kv.put(key, "v".repeat(bytes)));
  return (await Promise.all(puts)).map(({ header }) => header!.revision).toSorted((a, b) => a - b);
}

const REPLAYS = [
  // The first cut comes after the `created` response, and the second after one batch.
  { key: "large", count: 1500, valueBytes: 5000, quotas: [10_000, 5_000_000] },
  { key: "small", count: 3000, valueBytes: 20, quotas: [10_000, 70_000] },
];

for (const flags of [[], ["--shards=2"]]) {
  test(`etcd3 gets a whole replay across reconnects ${flags.join()}`, async (t) => {
    const { server, proxy, direct } = await proxied(t, [], flags);
    for (const { key, count, valueBytes, quotas } of REPLAYS) {
      const written = await putMany(direct, key, count, valueBytes);
      for (const [name, { endpoint }] of Object.entries({ member: server, proxy })) {
        await t.test(`${count} values of ${valueBytes} bytes from the ${name}`, async (sub) => {
          const cuts = [...quotas];
          const etcd = new Etcd3({ hosts: await unreliableRelay(sub, endpoint, cuts) });
          const watcher = etcd.watch().key(key).startRevision(`${written[0]}`).watcher();
          const received: number[] = [];
          watcher.on("put", (kv) => received.push(Number(kv.mod_revision)));
          try {
            await until(() => Number(watcher.lastRevision()) > written.at(-1)!);
            assert.equal(received.length, count);
            assert.deepEqual(received, written);
            assert.deepEqual(cuts, [], "both connections were cut");
          } finally {
            await watcher.cancel();
            etcd.close();
          }
        });
      }
    }
  });
}
