import { Client, Mutex, ops, Session } from "skein/client";

const client = new Client({ endpoints: ["127.0.0.1:2379"] });
const session = await Session.open(client, { ttl: 10 });
{
  await using lock = await new Mutex(session, "locks/report").lock();
  // The transaction fails if the lock was lost.
  const report = client.kv.txn().if(lock.isOwner()).then(ops.put("report", "done"));
  console.log("written:", (await report.commit()).succeeded);
}
await session.close();
client.close();
