import { Client, Mutex, ops } from "skeindb/client";

const client = new Client();

await new Mutex(client, "locks/report", { ttl: 10 }).run(async (lock) => {
  // The transaction fails if the lock was lost.
  const report = client.kv.txn().if(lock.isOwner()).then(ops.put("report", "done"));
  console.log("written:", (await report.commit()).succeeded);
});
client.close();
