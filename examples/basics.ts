import { Client, compare, ops } from "skeindb/client";

const client = new Client(); // 127.0.0.1:2379

await client.kv.put("app/greeting", "hello");
await client.kv.put("app/retries", 3);
await client.kv.putJson("app/owner", { name: "Ann" });

console.log(await client.kv.getText("app/greeting")); // hello
console.log(await client.kv.getNumber("app/retries")); // 3
console.log(await client.kv.getJson("app/owner")); // { name: 'Ann' }
console.log(await client.kv.keys("app/")); // [ 'app/greeting', 'app/owner', 'app/retries' ]

// Change a key only if it still has the expected value.
const { succeeded } = await client.kv
  .txn()
  .if(compare.value("app/greeting", "=", "hello"))
  .then(ops.put("app/greeting", "hello again"))
  .commit();
console.log(succeeded); // true

await client.kv.delete("app/", { prefix: true });
client.close();
