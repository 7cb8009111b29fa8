import { Client } from "skeindb/client";

const client = new Client();
// Closing the client ends the loop below.
process.once("SIGINT", () => client.close());

const { header } = await client.kv.put("lights/hall", "on");
await client.kv.delete("lights/hall");

const options = { prefix: true, startRevision: header.revision };
for await (const { events } of client.watch("lights/", options)) {
  for (const { type, kv } of events) console.log(type, kv.keyText(), kv.text());
}
console.log("stopped");
