import { Client, LiveMap } from "skeindb/client";
import { z } from "zod";

const client = new Client();
const users = await LiveMap.open(client, "users/", { schema: z.object({ name: z.string() }) });
users.on("change", (changes) => {
  for (const { key, value } of changes) console.log(key, value ? "was stored" : "was deleted");
});

// To read your own write, wait until the map has its revision.
const { header } = await client.kv.put("users/ann", JSON.stringify({ name: "Ann" }));
await users.waitFor(header.revision, { timeoutMs: 5000 });
console.log(users.get("ann")?.name, users.isCurrent);

users.close();
await client.kv.delete("users/ann");
client.close();
