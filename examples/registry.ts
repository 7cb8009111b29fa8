import { Client } from "skein/client";

const client = new Client({ endpoints: ["127.0.0.1:2379"] });
const services = client.namespace("services/");

// The entry expires at most ten seconds after this process dies.
const lease = await client.lease.keep(10);
lease.on("lost", () => process.exit(1));
await services.kv.put("web/1", "http://10.0.0.1:8080", { lease: lease.id });

for (const { key, value } of await services.kv.getAll("web/")) {
  console.log(new TextDecoder().decode(key), new TextDecoder().decode(value));
}
await lease.revoke();
client.close();
