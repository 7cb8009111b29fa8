import { Client } from "skein/client";

const client = new Client({ endpoints: ["127.0.0.1:2379"] });
await client.kv.put("config/level", "info");

// Read the current keys, then watch from the next revision, so that no change is missed.
const text = new TextDecoder();
const { header, kvs } = await client.kv.range("config/", { prefix: true });
const config = new Map(kvs.map(({ key, value }) => [text.decode(key), text.decode(value)]));
console.log("level:", config.get("config/level"));

await client.kv.put("config/level", "debug");
const startRevision = header.revision + 1;
for await (const { events } of client.watch("config/", { prefix: true, startRevision })) {
  for (const { type, kv } of events) {
    if (type === "put") config.set(text.decode(kv.key), text.decode(kv.value));
    else config.delete(text.decode(kv.key));
  }
  console.log("level:", config.get("config/level"));
  break;
}
client.close();
