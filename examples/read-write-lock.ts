import { Client, ReadWriteLock } from "skeindb/client";

const client = new Client();
const catalog = new ReadWriteLock(client, "locks/catalog");
{
  await using _first = await catalog.readLock();
  await using _second = await catalog.readLock();
  console.log("writer beside two readers:", await catalog.tryWriteLock()); // null
}
const writer = await catalog.writeLock();
console.log("reader beside a writer:", await catalog.tryReadLock()); // null
await writer.unlock();
client.close();
