import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { Cron } from "croner";
import { Client, Config, Election, LiveMap, Queue, Registry, transact } from "skeindb/client";
import type { Leadership, Transaction } from "skeindb/client";

const stop = new AbortController();
for (const name of ["SIGINT", "SIGTERM"]) process.once(name, () => stop.abort());

const client = new Client();
const config = await Config.open(client, "config/shop/", { defaults: { greeting: "hello" } });
const reports = await LiveMap.open<{ tick: number }>(client, "reports/shop/");
const queue = new Queue<{ tick: number }>(client, "queues/reports", { ttl: 10 });

// Every instance serves requests from its cache.
const server = createServer((request, response) => {
  if (request.url === "/ready" && !reports.isCurrent) response.statusCode = 503;
  response.end(`${config.value.greeting}, there are ${reports.size} reports`);
});
await once(server.listen(0, "127.0.0.1"), "listening");
const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
const registration = await new Registry(client).register("shop", { address });

// Every instance is a worker. A report commits together with the acknowledgement of its job.
async function work(): Promise<void> {
  for await (const job of queue.jobs({ signal: stop.signal })) {
    const { tick } = job.value;
    await transact(client, async (txn) => {
      txn.putJson(`reports/shop/${tick}`, { tick });
      txn.add(job.ackOp());
    }).catch(console.error);
  }
}

// A tick is stored together with its job, so the next leader neither skips nor repeats it.
const everyFiveSeconds = new Cron("*/5 * * * * *");
async function enqueueIfDue(txn: Transaction): Promise<number> {
  const last = await txn.getNumber("cron/reports");
  const tick = everyFiveSeconds.nextRun(new Date(last ?? Date.now() - 5000))!.getTime();
  if (tick <= Date.now()) {
    txn.put("cron/reports", tick);
    txn.add(await queue.pushOp({ tick }));
  }
  return tick;
}

// Only the leader enqueues. The condition refuses the commit of a former leader.
async function schedule(leadership: Leadership): Promise<void> {
  const { signal } = leadership;
  console.log("leading");
  for (;;) {
    const options = { if: [leadership.isLeader()], signal };
    const { value: tick } = await transact(client, enqueueIfDue, options);
    await sleep(Math.max(tick - Date.now(), 0), undefined, { signal });
  }
}

const election = new Election(client, "leader/shop");
await Promise.all([work(), election.run(address, schedule, { ttl: 10, signal: stop.signal })]);

// Leave the registry first, so that callers stop sending requests.
await registration.close().catch(console.error);
await once(server.close(), "close");
client.close();
console.log("stopped");
