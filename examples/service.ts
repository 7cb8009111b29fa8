import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, Config, Election, type Leadership, ops, Registry } from "skeindb/client";

const stop = new AbortController();
for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stop.abort());

const client = new Client();
const config = await Config.open(client, "config/shop/", { defaults: { greeting: "hello" } });

// Every instance serves requests.
const server = createServer((_request, response) => response.end(config.value.greeting));
await once(server.listen(0, "127.0.0.1"), "listening");
const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
const registration = await new Registry(client).register("shop", { address });

// Only the leader writes the report. The condition refuses a write of a former leader.
async function writeReports(leadership: Leadership): Promise<void> {
  const { signal } = leadership;
  console.log("leading");
  for (;;) {
    const report = ops.put("reports/shop", new Date().toISOString());
    await client.kv.txn().if(leadership.isLeader()).then(report).commit({ signal });
    await sleep(5000, undefined, { signal });
  }
}
const election = new Election(client, "leader/shop");
await election.run(address, writeReports, { ttl: 10, signal: stop.signal });

// Leave the registry first, so that callers stop sending requests.
await registration.close().catch(console.error);
await once(server.close(), "close");
client.close();
console.log("stopped");
