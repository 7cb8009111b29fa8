import { children, Client, watchChildren } from "skeindb/client";

const client = new Client();
await client.kv.put("sites/berlin/rack-1/host-1", "up");
await client.kv.put("sites/tokyo/rack-1/host-1", "up");
console.log(await children(client, "sites/berlin")); // [ 'rack-1' ]

for await (const names of watchChildren(client, "sites")) {
  console.log(names); // [ 'berlin', 'tokyo' ], then [ 'tokyo' ], then []
  if (names.length === 0) break;
  await client.kv.delete(`sites/${names[0]}/`, { prefix: true });
}
client.close();
